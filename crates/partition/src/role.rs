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
    /// The members of the ISR that stay, if a reassignment waits only for their syncs.
    pub remaining: Vec<NodeId>,
    /// Whether that reassignment keeps a single replica, which has to verify its log too.
    pub needs_verification: bool,
    /// `min.insync.replicas`, unless that is configured.
    pub default_min_insync_replicas: usize,
    /// Whether followers report their syncs: the cluster has `hanzo.version` 7.
    pub has_sync_reports: bool,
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
            remaining: Vec::new(),
            needs_verification: false,
            default_min_insync_replicas: 1,
            has_sync_reports: true,
            eligible: Vec::new(),
            election: None,
            mirror: None,
            restore_point: None,
            truncation: TruncationCauses::default(),
        }
    }

    /// Returns the appends that this commits.
    fn apply_to<Token>(&self, leader: &mut Leader<Token>, now: Monotonic, min_insync_replicas: usize) -> Vec<Token> {
        // These come first, because each of them may hold back what the new ISR would commit.
        if self.has_sync_reports {
            leader.expect_sync_reports();
        }
        leader.set_min_insync_replicas(min_insync_replicas);
        leader.set_eligible(!self.eligible.is_empty());
        leader.set_unproven(self.unproven);
        leader.set_remaining_replicas(&self.remaining, self.needs_verification);

        leader.assigned(now, &self.replicas, &self.isr, self.partition_epoch)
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
    /// `min.insync.replicas`, if it is configured.
    configured_min_insync_replicas: Option<usize>,
    /// The count with which the next follower of this log begins: see [`stream_replication::SyncReport::truncations`].
    truncations: u32,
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
            configured_min_insync_replicas: None,
            truncations: 0,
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
            (Role::Following(follower), _) => follower.sync_need(),
            (Role::Idle, Some(FlushPolicy::Always)) => SyncNeed::Now,
            (Role::Idle, Some(FlushPolicy::Auto)) => SyncNeed::Soon,
            (Role::Idle, Some(FlushPolicy::Never) | None) => SyncNeed::Never,
        }
    }

    /// Whether a commit may wait for a sync of records that are written already.
    pub(crate) fn is_sync_due(&self) -> bool {
        let has_unsynced = match &self.role {
            Role::Leading(leader) => leader.has_unsynced(),
            Role::Following(follower) => follower.has_unsynced(),
            Role::Idle => false,
        };
        has_unsynced && self.sync_need() == SyncNeed::Now
    }

    fn min_insync_replicas(&self) -> usize {
        self.configured_min_insync_replicas.unwrap_or(self.assignment.default_min_insync_replicas)
    }

    pub(crate) fn set_flush_messages(&mut self, flush_messages: i64) -> Vec<PendingAppend<Token>> {
        if let Some(replica_config) = &mut self.replica_config {
            replica_config.flush_messages = flush_messages;
        }
        self.leader().map(|leader| leader.set_flush_messages(flush_messages)).unwrap_or_default()
    }

    pub(crate) fn set_min_insync_replicas(&mut self, configured: Option<usize>) {
        self.configured_min_insync_replicas = configured;
        let min_insync_replicas = self.min_insync_replicas();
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
        let Some(config) = self.replica_config else { return Effects::default() };
        self.awaits_truncation |= self.due_truncation(reader).is_some();
        if self.assignment.leader != Some(config.node) {
            reader.stop_leading();
        }

        let is_delayed = self.recovery.phase().delays_leadership();
        let may_act = |leader: &NodeId| !(self.awaits_truncation || is_delayed && *leader == config.node);
        let leader = self.assignment.leader.filter(may_act);
        let not_leader = self.change_role(leader, config, reader, synced);
        let mut effects = reject(now, gaps, not_leader, &Refusal::NotLeader);

        let min_insync_replicas = self.min_insync_replicas();
        match &mut self.role {
            Role::Leading(leader) => {
                let committed = self.assignment.apply_to(leader, now, min_insync_replicas);
                if !leader.has_enough_replicas() {
                    // The ISR may stay too small for long. An idempotent producer retries, and then gets the offset of this append.
                    let refusal = Refusal::NotEnoughReplicasAfterAppend;
                    effects.replies.extend(reject(now, gaps, leader.drain_waiting(), &refusal).replies);
                }
                effects.replies.extend(acknowledgements(committed));
                reader.set_high_watermark(leader.high_watermark());
            }
            Role::Following(follower) => {
                follower.set_adding(self.assignment.adding.contains(&config.node));
                effects.has_sync_report = self.assignment.has_sync_reports && follower.report_syncs();
            }
            Role::Idle => {}
        }

        // It may have written records before it knew that a commit waits for them.
        effects.syncs_at_once = self.is_sync_due();
        effects
    }

    /// Leads, follows `leader`, or does nothing. Returns the appends that waited, if a leadership ends.
    fn change_role(
        &mut self,
        leader: Option<NodeId>,
        ReplicaConfig { node, flush_policy, flush_messages }: ReplicaConfig,
        reader: &LogReader,
        synced: Offset,
    ) -> Vec<PendingAppend<Token>> {
        let epoch = self.assignment.leader_epoch;
        let synced = synced.min(reader.log_end());

        let next = match (leader, &mut self.role) {
            (Some(leader), Role::Leading(leading)) if leader == node => {
                if epoch > leading.epoch() {
                    leading.begin_epoch(epoch);
                }
                return Vec::new();
            }
            (Some(leader), _) if leader == node => {
                let leading =
                    Leader::new(node, epoch, self.assignment.isr.clone(), reader.log_end(), synced, flush_policy);
                Role::Leading(leading.with_high_watermark(reader.high_watermark()).with_flush_messages(flush_messages))
            }
            (Some(leader), Role::Following(following)) => {
                following.follow(leader, epoch);
                return Vec::new();
            }
            (Some(leader), _) => {
                let following =
                    Follower::new(leader, epoch, end_of(reader), synced, reader.high_watermark(), flush_policy);
                Role::Following(following.with_truncations(self.truncations))
            }
            (None, _) => Role::Idle,
        };

        match std::mem::replace(&mut self.role, next) {
            Role::Leading(leading) => return leading.into_waiting(),
            // A mirror truncates its log without a role, and may then follow in the same leader epoch.
            Role::Following(following) => self.truncations = following.truncations() + 1,
            Role::Idle => {}
        }
        Vec::new()
    }

    fn leading_epoch(&self) -> LeaderEpoch {
        match &self.role {
            Role::Leading(leader) => leader.epoch(),
            Role::Idle | Role::Following(_) => LeaderEpoch::NONE,
        }
    }
}

/// Rejects appends that were waiting. `gaps` learns of them, because their producers will retry.
fn reject<Token>(
    now: Monotonic,
    gaps: &mut Gaps,
    waiting: Vec<PendingAppend<Token>>,
    refusal: &Refusal,
) -> Effects<Token> {
    for append in &waiting {
        gaps.note(now, &append.header, refusal);
    }
    refuse(waiting, refusal)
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
        let must_rejoin = state.assignment.isr.len() < state.min_insync_replicas();
        state.min_insync_replicas() > 1 && (is_in_sync || must_rejoin)
    }

    /// Whether this broker leads, and the partition would be under min ISR without it.
    pub fn leads_at_min_isr(&self) -> bool {
        let mut state = self.state.lock();
        state.leader().is_some() && state.assignment.isr.len() <= state.min_insync_replicas()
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
