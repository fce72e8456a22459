//! What a replica is to its partition: the newest metadata image assigns it, and an open log takes it up.
//!
//! A log that has been opened takes part only in a role. Roles change while the *log* is held, so a write
//! never spans two roles.

use std::sync::atomic::Ordering as Memory;

use stream_log::{LogReader, RemoteRange};
use stream_replication::{EpochEnd, FlushPolicy, Follower, Leader, RecoveryState, SyncNeed};
use stream_types::mirror::MirrorRole;
use stream_types::recovery::{AcceptedLoss, Election, RestorePoint, TruncationCauses};
use stream_types::{LeaderEpoch, Monotonic, NodeId, Offset, PartitionEpoch};

use crate::append::{PendingAppend, Refusal};
use crate::gap::Gaps;
use crate::replica::{Effects, Replica, Writer, refuse};

/// A partition's replicas and leader, from a metadata image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// Grows with every election.
    pub leader_epoch: LeaderEpoch,
    /// Grows with every change.
    pub partition_epoch: PartitionEpoch,
    /// The brokers that hold the partition.
    pub replicas: Vec<NodeId>,
    /// Those of them that are in sync.
    pub isr: Vec<NodeId>,
    /// Those of them that a reassignment is adding.
    pub adding: Vec<NodeId>,
    /// How many of those do not count for `min.insync.replicas` yet.
    pub unproven: usize,
    /// The ELR and the last known ELR (KIP-966). Nothing more is committed while there are any.
    pub eligible: Vec<NodeId>,
    /// The last election by log comparison.
    pub election: Option<Election>,
    /// `None` for an ordinary topic.
    pub mirror: Option<MirrorRole>,
    /// `None` if the partition was never restored.
    pub restore_point: Option<RestorePoint>,
    /// Why this replica may truncate committed records.
    pub truncation: TruncationCauses,
}

impl Assignment {
    /// A partition that `node` alone holds, and leads.
    pub fn alone(node: NodeId, leader_epoch: LeaderEpoch) -> Assignment {
        let partition_epoch = PartitionEpoch(0);
        Assignment {
            leader: Some(node),
            leader_epoch,
            partition_epoch,
            replicas: vec![node],
            isr: vec![node],
            adding: Vec::new(),
            unproven: 0,
            eligible: Vec::new(),
            election: None,
            mirror: None,
            restore_point: None,
            truncation: TruncationCauses::default(),
        }
    }
}

/// What a replica does.
#[derive(Debug)]
pub(crate) enum Role<Token> {
    /// Nothing: its log is not open, or the partition has no leader.
    Idle,
    Leading(Leader<PendingAppend<Token>>),
    Following(Follower),
}

/// What every role of a replica needs to know, since its log is open.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplicaConfig {
    pub(crate) node: NodeId,
    pub(crate) flush_policy: FlushPolicy,
    /// `flush.messages`.
    pub(crate) flush_messages: i64,
}

/// What a replica is assigned, and what it makes of it.
#[derive(Debug)]
pub(crate) struct ReplicaState<Token> {
    pub(crate) assignment: Assignment,
    /// `min.insync.replicas`.
    min_insync_replicas: usize,
    replica_config: Option<ReplicaConfig>,
    pub(crate) role: Role<Token>,
    /// The committed remote range, once it is known.
    pub(crate) remote: Option<Option<RemoteRange>>,
    /// It has no role until `Writer::truncate_mirror` has run.
    pub(crate) awaits_truncation: bool,
    /// A reset of the log has begun, and has not succeeded yet (see `reset`). It outlasts changes of the role.
    pub(crate) is_resetting: bool,
    pub(crate) recovery: RecoveryState,
    /// The last accepted loss for which this process has truncated the log.
    pub(crate) applied_loss: Option<AcceptedLoss>,
    /// The partition's newest leader epoch when the broker registered, if the log was not open by then.
    pub(crate) issued_epoch: Option<LeaderEpoch>,
}

impl<Token> ReplicaState<Token> {
    pub(crate) fn new(assignment: Assignment) -> ReplicaState<Token> {
        ReplicaState {
            assignment,
            min_insync_replicas: 1,
            replica_config: None,
            role: Role::Idle,
            remote: None,
            awaits_truncation: false,
            is_resetting: false,
            recovery: RecoveryState::default(),
            applied_loss: None,
            issued_epoch: None,
        }
    }

    pub(crate) fn is_in_sync(&self, node: NodeId) -> bool {
        self.assignment.isr.contains(&node)
    }

    /// Whether the controller counts on this replica's log.
    pub(crate) fn is_electable(&self) -> bool {
        self.replica_config.is_some_and(|replica_config| {
            self.is_in_sync(replica_config.node) || self.assignment.eligible.contains(&replica_config.node)
        })
    }

    /// Whether this replica is outside the ISR and may hold records that the leader has deleted.
    pub(crate) fn may_be_stale(&self) -> bool {
        matches!(&self.role, Role::Following(follower) if !follower.has_matched_leader())
            && self.replica_config.is_some_and(|replica_config| !self.is_in_sync(replica_config.node))
    }

    pub(crate) fn leader(&mut self) -> Option<&mut Leader<PendingAppend<Token>>> {
        match &mut self.role {
            Role::Leading(leader) => Some(leader),
            Role::Idle | Role::Following(_) => None,
        }
    }

    /// When what is written is to be synced.
    pub(crate) fn sync_need(&self) -> SyncNeed {
        match (&self.role, self.replica_config.map(|replica_config| replica_config.flush_policy)) {
            (Role::Leading(leader), _) => leader.sync_need(),
            (Role::Following(follower), _) if follower.syncs_before_fetch() => SyncNeed::Now,
            (Role::Idle | Role::Following(_), Some(FlushPolicy::Always)) => SyncNeed::Now,
            (Role::Idle | Role::Following(_), Some(FlushPolicy::Auto)) => SyncNeed::Soon,
            (Role::Idle | Role::Following(_), Some(FlushPolicy::Never) | None) => SyncNeed::Never,
        }
    }

    /// Everything below `offset` is durable here; those whose append is committed by that.
    pub(crate) fn synced(&mut self, offset: Offset) -> Vec<PendingAppend<Token>> {
        match &mut self.role {
            Role::Leading(leader) => leader.synced(offset),
            Role::Following(follower) => {
                follower.synced(offset);
                Vec::new()
            }
            Role::Idle => Vec::new(),
        }
    }

    pub(crate) fn set_flush_messages(&mut self, flush_messages: i64) -> Vec<PendingAppend<Token>> {
        if let Some(replica_config) = &mut self.replica_config {
            replica_config.flush_messages = flush_messages;
        }
        self.leader().map(|leader| leader.set_flush_messages(flush_messages)).unwrap_or_default()
    }

    pub(crate) fn set_min_insync_replicas(&mut self, min_insync_replicas: usize) {
        self.min_insync_replicas = min_insync_replicas;
        if let Some(leader) = self.leader() {
            leader.set_min_insync_replicas(min_insync_replicas);
        }
    }

    /// Takes part with an open log that is durable up to `synced`.
    pub(crate) fn open(&mut self, now: Monotonic, replica_config: ReplicaConfig, reader: &LogReader, synced: Offset) {
        self.replica_config = Some(replica_config);
        // No append is waiting yet.
        let effects = self.apply_role(now, reader, synced, &mut Gaps::default());
        assert!(effects.replies.is_empty(), "nobody waits for a log that is not open");
    }

    /// Applies the assigned role. `gaps` learns what may be truncated now.
    fn apply_role(&mut self, now: Monotonic, reader: &LogReader, synced: Offset, gaps: &mut Gaps) -> Effects<Token> {
        let Some(ReplicaConfig { node, flush_policy, flush_messages }) = self.replica_config else {
            return Effects::default();
        };
        self.awaits_truncation |= self.due_truncation(reader).is_some();
        let is_delayed = self.recovery.phase().delays_leadership();
        let Assignment { leader, leader_epoch, partition_epoch, replicas, isr, eligible, .. } = &self.assignment;
        let (epoch, partition_epoch) = (*leader_epoch, *partition_epoch);
        if *leader != Some(node) {
            reader.stop_leading();
        }

        let mut committed = Vec::new();
        let mut not_leader = Vec::new();
        let mut under_min_isr = Vec::new();
        match (&leader.filter(|leader| !(self.awaits_truncation || is_delayed && *leader == node)), &mut self.role) {
            (Some(leader), Role::Leading(leading)) if *leader == node => {
                if epoch > leading.epoch() {
                    leading.begin_epoch(epoch);
                }
                leading.set_eligible(!eligible.is_empty());
                leading.set_unproven(self.assignment.unproven);
                committed = leading.assigned(now, replicas, isr, partition_epoch);
                if !leading.has_enough_replicas() {
                    // The ISR may stay too small for long. An idempotent producer retries, and then gets the offset of this append.
                    under_min_isr = leading.drain_waiting();
                }
            }
            (Some(leader), role) if *leader == node => {
                let log_end = reader.log_end();
                let synced = synced.min(log_end);
                let leading = Leader::new(node, epoch, isr.clone(), log_end, synced, flush_policy);
                let leading = leading.with_high_watermark(reader.high_watermark());
                let mut leading = leading.with_flush_messages(flush_messages);
                leading.set_min_insync_replicas(self.min_insync_replicas);
                leading.set_eligible(!eligible.is_empty());
                leading.set_unproven(self.assignment.unproven);
                // No append is waiting yet.
                leading.assigned(now, replicas, isr, partition_epoch);
                *role = Role::Leading(leading);
            }
            (Some(leader), Role::Following(following)) => following.follow(*leader, epoch),
            (leader, role) => {
                let following = leader.map(|leader| {
                    let (end, high_watermark) = (end_of(reader), reader.high_watermark());
                    let synced = synced.min(end.end_offset);
                    Follower::new(leader, epoch, end, synced, high_watermark, flush_policy)
                });
                let before = std::mem::replace(role, following.map_or(Role::Idle, Role::Following));
                if let Role::Leading(leading) = before {
                    not_leader = leading.into_waiting();
                }
            }
        }
        not_leader.iter().for_each(|waiting| gaps.note(now, &waiting.header, &Refusal::NotLeader));
        under_min_isr
            .iter()
            .for_each(|waiting| gaps.note(now, &waiting.header, &Refusal::NotEnoughReplicasAfterAppend));
        let mut effects = refuse(not_leader, &Refusal::NotLeader);
        effects.replies.extend(refuse(under_min_isr, &Refusal::NotEnoughReplicasAfterAppend).replies);
        effects.replies.extend(acknowledgements(committed));
        match &mut self.role {
            Role::Leading(leader) => _ = reader.set_high_watermark(leader.high_watermark()),
            Role::Following(follower) => {
                let is_adding = self.assignment.adding.contains(&node);
                follower.set_adding(is_adding);
                // It may have written records before it knew.
                effects.syncs_soon = is_adding && follower.next_fetch().is_none();
            }
            Role::Idle => {}
        }
        effects
    }

    fn leading_epoch(&self) -> LeaderEpoch {
        match &self.role {
            Role::Leading(leader) => leader.epoch(),
            Role::Idle | Role::Following(_) => LeaderEpoch::NONE,
        }
    }
}

/// The responses to committed appends.
pub(crate) fn acknowledgements<Token>(
    committed: Vec<PendingAppend<Token>>,
) -> impl Iterator<Item = (Token, crate::Outcome)> {
    committed.into_iter().map(|waiting| (waiting.token, Ok(waiting.appended)))
}

/// Where a log ends, and the epoch of its last record.
pub(crate) fn end_of(reader: &LogReader) -> EpochEnd {
    EpochEnd { epoch: reader.latest_epoch().unwrap_or(LeaderEpoch::NONE), end_offset: reader.log_end() }
}

impl<Token> Writer<'_, Token> {
    /// Takes over what a newer metadata image assigns. While the log is not open it is only noted, and the log will take it up.
    pub fn assign(&mut self, now: Monotonic, assignment: Assignment) -> Effects<Token> {
        let mut state = self.replica.state.lock();
        // Of two that were on their way, the newer one may have been faster.
        if assignment.partition_epoch < state.assignment.partition_epoch {
            return Effects::default();
        }
        state.assignment = assignment;
        state.end_outdated_divergence();
        let Some(log) = self.log.as_mut() else { return Effects::default() };
        if let Some(replica_config) = state.replica_config {
            state.resume_after_remote(replica_config.node, log);
            state.apply_missed_deletion(replica_config.node, log);
        }
        log.set_promotion_offset(state.assignment.promotion_offset());
        log.set_restore_point(state.assignment.restore_point);
        let reader = log.reader();
        let synced = reader.batches_synced_offset();
        let effects = state.apply_role(now, &reader, synced, &mut self.replica.gaps.lock());
        self.replica.note_role(&state);
        effects
    }
}

impl<Token> Replica<Token> {
    /// Whether `assignment` is what this replica knows already.
    pub fn is_assigned(&self, assignment: &Assignment) -> bool {
        self.state.lock().assignment == *assignment
    }

    /// Whether this is a follower that `min.insync.replicas` may need to commit the marker of an open transaction.
    /// In-sync followers cannot count on each other: they may all leave at the same time.
    pub fn is_needed_for_markers(&self) -> bool {
        if !self.is_following() || !self.reader().is_some_and(|reader| reader.has_unstable_transaction()) {
            return false;
        }

        let state = self.state.lock();
        let is_in_sync = state.replica_config.is_some_and(|config| state.is_in_sync(config.node));
        let must_rejoin = state.assignment.isr.len() < state.min_insync_replicas;
        state.min_insync_replicas > 1 && (is_in_sync || must_rejoin)
    }

    /// Whether this broker leads, and the partition would be under min ISR without it.
    pub fn leads_at_min_isr(&self) -> bool {
        let mut state = self.state.lock();
        state.leader().is_some() && state.assignment.isr.len() <= state.min_insync_replicas
    }

    pub(crate) fn note_role(&self, state: &ReplicaState<Token>) {
        self.mirror_state.store(state.assignment.mirror.map_or(-1, |mirror| mirror.state as i8), Memory::Release);
        let epoch = state.leading_epoch();
        self.leading_epoch.store(epoch.get(), Memory::Release);
        if epoch == LeaderEpoch::NONE {
            // What was acknowledged is for the next leader to show.
            self.forget_acknowledged();
        }
    }
}
