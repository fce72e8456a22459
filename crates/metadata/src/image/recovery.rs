//! What the controller knows about replicas outside the ISR, for an election by log comparison.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use stream_codec::stored::metadata::{PartitionRecoveryRecord, RecoveryReplica};
use stream_types::recovery::{AcceptedLoss, Election, LogPosition, RestorePoint, TruncationCauses};
use stream_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid, WallMillis};

use super::{ArchiveGap, MetadataImage, PartitionImage, TopicImage};
use crate::error::MetadataError;
use crate::restore::end_of_earlier_history;

/// The recovery state of one partition. It is empty while all replicas are in sync, and their logs were never compared
/// or restored.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionRecovery {
    /// Holds no default values.
    replicas: BTreeMap<NodeId, ReplicaEvidence>,
    /// The last election that may have lost committed records.
    pub loss: Option<RecordLoss>,
    /// The last election by comparison of several logs.
    pub election: Option<Election>,
    /// Archived offsets that elections have assigned again.
    pub archive_gap: Option<ArchiveGap>,
    /// Offsets that the log start has passed because they were lost, and not deleted. A standby keeps them.
    pub lost_beginning: Option<Range<Offset>>,
    /// The latest that a replica has reported.
    pub restore_point: Option<RestorePoint>,
}

/// What is known about the log of one replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReplicaEvidence {
    /// The state of its disk when a restart removed it from the ISR or the ELR.
    pub disk: DiskState,
    /// The leader's log end after this replica went offline: it holds no committed record beyond that.
    pub bound: Option<LogPosition>,
    /// Whether it has reported since the partition lost its leader.
    pub has_reported: bool,
    /// What it reported; `None` also if it cannot read its log.
    pub position: Option<LogPosition>,
    /// Its log may have records that the leader has given up.
    pub accepted_loss: Option<AcceptedLoss>,
}

/// How far the disk of a restarted replica is trusted, least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum DiskState {
    /// The log is gone, or comes from a backup.
    Stale,
    /// The log may lack its latest records.
    #[default]
    Unverified,
    /// The log has what it had synced under `auto`, unless the disk is a snapshot of the running broker. Of two such members of an
    /// ISR, one has every committed record.
    Synced,
    /// The log lost nothing, unless the disk is a snapshot of the running broker.
    Intact,
    /// The log is as the broker's previous process closed it.
    Current,
}

impl DiskState {
    const STORED: [(DiskState, i8); 5] = [
        (DiskState::Stale, -1),
        (DiskState::Unverified, 0),
        (DiskState::Intact, 1),
        (DiskState::Current, 2),
        // From `hanzo.version` 7.
        (DiskState::Synced, 3),
    ];

    fn to_stored(self) -> i8 {
        let found = DiskState::STORED.into_iter().find(|(state, _)| *state == self);
        found.expect("every state is listed").1
    }

    fn from_stored(stored: i8) -> Result<DiskState, MetadataError> {
        let found = DiskState::STORED.into_iter().find(|(_, number)| *number == stored);
        let error = MetadataError::BadField { record: "PartitionRecovery", field: "disk_state", value: stored.into() };
        found.map(|(state, _)| state).ok_or(error)
    }
}

/// An election of a replica that may lack committed records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordLoss {
    /// The epoch that began with the election.
    pub leader_epoch: LeaderEpoch,
    /// The elected log's end offset. Offsets from here on are assigned again.
    pub end_offset: Offset,
    /// The time of the election.
    pub timestamp: WallMillis,
}

impl RecordLoss {
    /// A new loss. Coordinators date commits just after the `previous` one if its timestamp is in the future. This loss
    /// is not earlier than those, or it would not move them back.
    pub(crate) fn after(
        previous: Option<RecordLoss>,
        leader_epoch: LeaderEpoch,
        end_offset: Offset,
        now: WallMillis,
    ) -> RecordLoss {
        let timestamp = previous.map_or(now, |previous| now.max(WallMillis(previous.timestamp.0.saturating_add(1))));
        RecordLoss { leader_epoch, end_offset, timestamp }
    }
}

impl ReplicaEvidence {
    /// Whether an election may rely on this log to show where the committed records ended.
    pub fn is_witness(self) -> bool {
        self.disk >= DiskState::Synced
    }

    /// The log may lack committed records, by more than its disk's state says.
    pub(crate) fn end_witness(&mut self) {
        self.disk = self.disk.min(DiskState::Unverified);
    }

    /// An earlier loss may not have reached the replica yet, so the lower offset counts.
    pub(crate) fn accept_loss(&mut self, loss: AcceptedLoss) {
        let offset = self.accepted_loss.map_or(loss.offset, |earlier| earlier.offset.min(loss.offset));
        self.accepted_loss = Some(AcceptedLoss { offset, ..loss });
    }
}

impl PartitionRecovery {
    /// What is known about this replica.
    pub fn of(&self, replica: NodeId) -> ReplicaEvidence {
        self.replicas.get(&replica).copied().unwrap_or_default()
    }

    pub(crate) fn update(&mut self, replica: NodeId, change: impl FnOnce(&mut ReplicaEvidence)) {
        let mut evidence = self.of(replica);
        change(&mut evidence);
        if evidence == ReplicaEvidence::default() {
            self.replicas.remove(&replica);
        } else {
            self.replicas.insert(replica, evidence);
        }
    }

    /// This state without witnesses, if it has any. A replica that joins the ISR may lack what was committed since they left.
    pub(crate) fn without_witnesses(&self) -> Option<PartitionRecovery> {
        let mut recovery = self.clone();
        for replica in self.replicas.keys() {
            recovery.update(*replica, ReplicaEvidence::end_witness);
        }
        (recovery != *self).then_some(recovery)
    }

    /// Adds the offsets that the log start is about to pass. If they follow an earlier loss, nothing was deleted in between.
    pub(crate) fn lose_beginning(&mut self, offsets: Range<Offset>) {
        let earlier = self.lost_beginning.take().filter(|earlier| offsets.start <= earlier.end);
        self.lost_beginning = Some(earlier.map_or(offsets.clone(), |it| it.start..it.end.max(offsets.end)));
    }

    /// The records below `offset` are deleted on purpose, whether or not they were lost before.
    pub(crate) fn delete_below(&mut self, offset: Offset) {
        let rest = self.lost_beginning.take().map(|lost| lost.start.max(offset)..lost.end);
        self.lost_beginning = rest.filter(|rest| !rest.is_empty());
    }

    pub(crate) fn to_record(&self, topic_id: Uuid, index: PartitionIndex) -> PartitionRecoveryRecord {
        let replicas = self.replicas.iter().map(|(replica, evidence)| RecoveryReplica {
            broker_id: replica.get(),
            disk_state: evidence.disk.to_stored(),
            bound_epoch: evidence.bound.map_or(-1, |bound| bound.last_epoch.get()),
            bound_offset: evidence.bound.map_or(-1, |bound| bound.end_offset.get()),
            has_reported: evidence.has_reported,
            last_epoch: evidence.position.map_or(-1, |position| position.last_epoch.get()),
            start_offset: evidence.position.map_or(-1, |position| position.start_offset.get()),
            end_offset: evidence.position.map_or(-1, |position| position.end_offset.get()),
            last_epoch_start: evidence.position.and_then(|position| position.last_epoch_start).map_or(-1, Offset::get),
            accepted_loss_leader_epoch: evidence.accepted_loss.map_or(-1, |loss| loss.leader_epoch.get()),
            accepted_loss_offset: evidence.accepted_loss.map_or(-1, |loss| loss.offset.get()),
        });
        PartitionRecoveryRecord {
            topic_id,
            partition_id: index.get(),
            replicas: replicas.collect(),
            loss_leader_epoch: self.loss.map_or(-1, |loss| loss.leader_epoch.get()),
            loss_end_offset: self.loss.map_or(-1, |loss| loss.end_offset.get()),
            loss_timestamp: self.loss.map_or(-1, |loss| loss.timestamp.0),
            election_leader_epoch: self.election.map_or(-1, |election| election.leader_epoch.get()),
            election_log_start: self.election.map_or(-1, |election| election.log_start.get()),
            archive_gap_start: self.archive_gap.map_or(-1, |gap| gap.start.get()),
            archive_gap_end: self.archive_gap.map_or(-1, |gap| gap.end.get()),
            archive_gap_timestamp: self.archive_gap.map_or(-1, |gap| gap.timestamp.0),
            lost_beginning_start: self.lost_beginning.as_ref().map_or(-1, |lost| lost.start.get()),
            lost_beginning_end: self.lost_beginning.as_ref().map_or(-1, |lost| lost.end.get()),
            restore_last_epoch: self.restore_point.map_or(-1, |point| point.last_epoch.get()),
            restore_offset: self.restore_point.map_or(-1, |point| point.offset.get()),
        }
    }

    fn from_record(record: &PartitionRecoveryRecord) -> Result<PartitionRecovery, MetadataError> {
        let position = |epoch: i32, start: i64, end: i64, epoch_start: i64| {
            let last_epoch_start = (epoch_start >= 0).then_some(Offset(epoch_start));
            let (last_epoch, start_offset, end_offset) = (LeaderEpoch(epoch), Offset(start), Offset(end));
            (end >= 0).then_some(LogPosition { last_epoch, end_offset, start_offset, last_epoch_start })
        };
        let mut recovery = PartitionRecovery::default();
        for replica in &record.replicas {
            let stored = ReplicaEvidence {
                disk: DiskState::from_stored(replica.disk_state)?,
                bound: position(replica.bound_epoch, 0, replica.bound_offset, -1),
                has_reported: replica.has_reported,
                position: position(
                    replica.last_epoch,
                    replica.start_offset,
                    replica.end_offset,
                    replica.last_epoch_start,
                ),
                accepted_loss: (replica.accepted_loss_offset >= 0).then_some(AcceptedLoss {
                    leader_epoch: LeaderEpoch(replica.accepted_loss_leader_epoch),
                    offset: Offset(replica.accepted_loss_offset),
                }),
            };
            recovery.update(NodeId(replica.broker_id), |evidence| *evidence = stored);
        }
        recovery.loss = (record.loss_end_offset >= 0).then_some(RecordLoss {
            leader_epoch: LeaderEpoch(record.loss_leader_epoch),
            end_offset: Offset(record.loss_end_offset),
            timestamp: WallMillis(record.loss_timestamp),
        });
        recovery.election = (record.election_log_start >= 0).then_some(Election {
            leader_epoch: LeaderEpoch(record.election_leader_epoch),
            log_start: Offset(record.election_log_start),
        });
        recovery.archive_gap = (record.archive_gap_start >= 0).then_some(ArchiveGap {
            start: Offset(record.archive_gap_start),
            end: Offset(record.archive_gap_end),
            timestamp: WallMillis(record.archive_gap_timestamp),
        });
        recovery.lost_beginning = (record.lost_beginning_start >= 0)
            .then_some(Offset(record.lost_beginning_start)..Offset(record.lost_beginning_end));
        recovery.restore_point = (record.restore_offset >= 0).then_some(RestorePoint {
            last_epoch: LeaderEpoch(record.restore_last_epoch),
            offset: Offset(record.restore_offset),
        });
        Ok(recovery)
    }
}

impl TopicImage {
    /// The [`PartitionRecovery::lost_beginning`] of each partition that has one.
    pub fn lost_beginnings(&self) -> impl Iterator<Item = (Uuid, PartitionIndex, Range<Offset>)> {
        self.partitions.iter().filter_map(|(index, it)| Some((self.id, *index, it.recovery.lost_beginning.clone()?)))
    }
}

impl PartitionImage {
    /// The leader as `broker` has to see it. Until its registration, an image that names it as leader means its previous process, whose
    /// log it may not have: records written in that epoch would win a log comparison.
    pub fn leader_for(&self, broker: NodeId, is_registered: bool) -> Option<NodeId> {
        self.leader.filter(|leader| is_registered || *leader != broker || self.replicas.len() == 1)
    }

    /// Whether the controller relies on the high watermark standing still, because the ISR is below `min.insync.replicas`.
    pub fn blocks_commits(&self) -> bool {
        !self.eligible_leader_replicas.is_empty() || !self.last_known_elr.is_empty()
    }

    /// Whether this is the only replica, and has lost its disk: it leads once it has reported its log.
    pub fn awaits_sole_replica(&self, replica: NodeId) -> bool {
        self.leader.is_none() && self.replicas == [replica] && !self.has_all(replica)
    }

    /// The ELR and the last known ELR.
    pub fn eligible_or_last_known(&self) -> Vec<NodeId> {
        [&self.eligible_leader_replicas[..], &self.last_known_elr].concat()
    }
}

impl MetadataImage {
    /// Whether the leader may send records that it has read to this follower. An offline replica must not outgrow its bound.
    pub fn may_replicate_to(&self, partition: &PartitionImage, follower: NodeId) -> bool {
        partition.isr.contains(&follower) || self.offline_replicas(partition).all(|offline| offline != follower)
    }

    /// Whether the partition's metadata has to take over a replica's restore point. Without an epoch, other replicas
    /// could not tell whether it belongs to their history. An epoch that was never issued is damaged, and would outrank
    /// every later restore.
    pub(crate) fn is_new_restore_point(&self, partition: &PartitionImage, point: RestorePoint) -> bool {
        let is_usable =
            (0..=partition.leader_epoch.get()).contains(&point.last_epoch.get()) && point.offset > Offset::ZERO;
        is_usable && Some(point) > partition.recovery.restore_point
    }

    /// Why `replica` may truncate committed records.
    pub fn truncation_causes(&self, topic: &TopicImage, index: PartitionIndex, replica: NodeId) -> TruncationCauses {
        let Some(PartitionImage { recovery, leader_epoch, .. }) = topic.partition(index).map(|it| &**it) else {
            return TruncationCauses::default();
        };
        let (evidence, mirror) = (recovery.of(replica), self.mirror_role(topic.id, index));
        let rejoin = mirror.and_then(|mirror| mirror.truncation).map(|truncation| truncation.leader_epoch);
        let restore = Some(end_of_earlier_history(*leader_epoch));
        let accepted_before = recovery.loss.map(|loss| loss.leader_epoch).max(rejoin).max(restore);
        // The epochs of a backup or of a mirror are not those that this cluster's elections have issued.
        let is_foreign = evidence.disk == DiskState::Stale || mirror.is_some_and(|mirror| mirror.state.is_mirror());
        let permitted_before = accepted_before.max(recovery.election.map(|election| election.leader_epoch));
        TruncationCauses {
            permitted_before: permitted_before.filter(|_| !is_foreign),
            accepted_before,
            accepted_loss: evidence.accepted_loss,
        }
    }

    pub(super) fn replay_partition_recovery(&mut self, record: &PartitionRecoveryRecord) -> Result<(), MetadataError> {
        let (topic_id, index) = (record.topic_id, PartitionIndex(record.partition_id));
        let topic = self.topics.by_id(topic_id).ok_or(MetadataError::UnknownTopicId { topic_id })?;
        let before = topic
            .partition(index)
            .ok_or_else(|| MetadataError::UnknownPartition { topic: topic.name.to_string(), partition: index })?;
        let after =
            PartitionImage { recovery: PartitionRecovery::from_record(record)?, ..PartitionImage::clone(before) };
        Arc::make_mut(&mut self.topics).set_partition(topic_id, index, after);
        Ok(())
    }

    /// Drops the evidence that a change of the partition has outdated: under a leader, the logs of online replicas grow.
    pub(crate) fn expire_evidence(&self, partition: &mut PartitionImage) {
        for (replica, mut evidence) in std::mem::take(&mut partition.recovery.replicas) {
            if !partition.replicas.contains(&replica) {
                continue;
            }
            if partition.leader.is_some() {
                if partition.isr.contains(&replica) {
                    continue;
                }
                let is_offline = self.offline_replicas(partition).any(|offline| offline == replica);
                let bound = evidence.bound.filter(|_| is_offline);
                evidence = ReplicaEvidence { bound, has_reported: false, position: None, ..evidence };
            }
            partition.recovery.update(replica, |kept| *kept = evidence);
        }
    }
}
