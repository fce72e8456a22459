//! OffsetCommit 2 to 10 and TxnOffsetCommit 0 to 6: the group goes on from here.
//!
//! - A member commits in its generation, also while the others join again, but not between JoinGroup and SyncGroup.
//! - Without a generation anybody may commit for a group that has no members; the group is made if it is not there.
//! - A generation of a group that is not there is ILLEGAL_GENERATION at every version: Kafka answers
//!   GROUP_ID_NOT_FOUND from version 9, which ends some clients of classic groups.
//! - Of several offsets for one partition the last is stored; each is answered.
//! - The offsets of one request are stored in one batch. If they do not fit, all get INVALID_COMMIT_OFFSET_SIZE.
//! - A transactional commit needs a valid guard. It may name no member, may come during a rebalance, and renews no session. Only
//!   accepted offsets become pending (KAFKA-16371).
//! - Versions: 2 to 4 say how long to keep the offsets, 6 leader epochs (KIP-320), 7 static members, 10 topic ids.

use std::collections::BTreeMap;

use stream_codec::Str;
use stream_codec::stored::offset_commit::OffsetCommitKey;
use stream_types::{ErrorCode, LeaderEpoch, Now, Uuid, WallMillis};

use super::offsets::CommittedOffset;
use super::reply::{CommitReply, CommittedTopic, GroupReply, PartitionResult};
use super::{ClassicGroup, Group, GroupState, Groups};
use crate::record::{self, TEXT_BYTES_MAX};
use crate::{CommitOffsets, CommitPartition, CommitTopic, Step, StepKind};

/// What a committed offset takes beside its texts, at most.
const OFFSET_BYTES: usize = 96;
/// The records of one commit (bytes). Followers and the cleaner hold a whole batch in memory.
const COMMIT_BYTES_MAX: usize = 32 * 1024 * 1024;

impl<Token> Groups<Token> {
    pub(super) fn commit_offsets(&mut self, now: Now, commit: CommitOffsets, token: Token, step: &mut Step<Token>) {
        let allowed = self.check_eviction(now, &commit).and_then(|()| self.check_commit(&commit));
        let mut topics = Vec::with_capacity(commit.topics.len());
        if allowed.is_ok() {
            self.group_or_new(now, &commit.group_id);
            self.with_group(&commit.group_id, now, step, |group, context| {
                let is_active = matches!(group.state, GroupState::Stable | GroupState::PreparingRebalance);
                if is_active && commit.transaction.is_none() {
                    group.renew_session(context, &commit.member_id);
                }
            });
        }
        let mut accepted: Vec<(&CommitTopic, &CommitPartition)> = Vec::new();
        let mut places: BTreeMap<(&Str, i32), usize> = BTreeMap::new();
        for topic in &commit.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let checked = allowed.and_then(|()| self.check_offset(&commit.group_id, topic, partition));
                if checked.is_ok() {
                    let place = *places.entry((&topic.name, partition.partition.get())).or_insert(accepted.len());
                    match accepted.get_mut(place) {
                        Some(earlier) => *earlier = (topic, partition),
                        None => accepted.push((topic, partition)),
                    }
                }
                let error = checked.err().unwrap_or_default();
                partitions.push(PartitionResult { partition: partition.partition, error });
            }
            topics.push(CommittedTopic { name: topic.name.detached(), topic_id: topic.topic_id, partitions });
        }
        let bytes: usize =
            accepted.iter().map(|(topic, partition)| record_bytes(&commit.group_id, topic, partition)).sum();
        if bytes > self.record_bytes_max.min(COMMIT_BYTES_MAX) {
            accepted.clear();
            for result in
                topics.iter_mut().flat_map(|topic| &mut topic.partitions).filter(|result| result.error.is_none())
            {
                result.error = ErrorCode::InvalidCommitOffsetSize;
            }
        }
        let expire_timestamp = expire_timestamp(now.wall, commit.retention_time_ms);
        for (topic, partition) in accepted {
            let timestamp = self.commit_timestamp(now, topic.topic_id, partition.partition);
            let committed = committed_offset(timestamp, expire_timestamp, topic, partition);
            let (group, name) = (&commit.group_id, &topic.name);
            let Some(guard) = &commit.transaction else {
                step.records.push(self.offsets.propose(group, name, partition.partition, Some(committed)));
                continue;
            };
            let key = OffsetCommitKey { group: group.clone(), topic: name.clone(), partition: partition.partition.0 };
            step.records.push(record::offset_commit(&key, &committed.to_record()));
            step.kind = StepKind::Transactional(guard.producer);
        }
        step.replies.push((token, GroupReply::CommitOffsets(CommitReply { topics })));
    }

    fn check_eviction(&mut self, now: Now, commit: &CommitOffsets) -> Result<(), ErrorCode> {
        let Some(Group::Classic(group)) = self.groups.get_mut(&commit.group_id) else { return Ok(()) };
        let Some(eviction) = group.eviction.as_mut().filter(|_| commit.transaction.is_none()) else { return Ok(()) };
        if commit.generation_id_or_member_epoch >= 0 {
            eviction.note_former_member(now.monotonic);
        }
        if eviction.refuses_commits_without_member(now.monotonic) { Err(ErrorCode::UnknownMemberId) } else { Ok(()) }
    }

    fn check_commit(&self, commit: &CommitOffsets) -> Result<(), ErrorCode> {
        if commit.group_id.len() > TEXT_BYTES_MAX {
            return Err(ErrorCode::InvalidGroupId);
        }
        if let Some(guard) = &commit.transaction {
            self.producers.check_guard(guard)?;
        }
        match self.groups.get(&commit.group_id) {
            Some(Group::Classic(group)) => group.check_commit(commit),
            Some(Group::Consumer(group)) => group.check_commit(commit),
            Some(Group::Streams(group)) => group.check_commit(commit),
            Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            None if commit.generation_id_or_member_epoch < 0 => Ok(()),
            None if commit.transaction.is_some() => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        }
    }

    fn check_offset(&self, group_id: &str, topic: &CommitTopic, partition: &CommitPartition) -> Result<(), ErrorCode> {
        if topic.name.len() > TEXT_BYTES_MAX {
            return Err(ErrorCode::InvalidTopicException);
        }
        if record_bytes(group_id, topic, partition) > self.record_bytes_max {
            return Err(ErrorCode::UnknownServerError);
        }
        let Some(metadata) = &partition.metadata else { return Ok(()) };
        // Kafka counts UTF-16 code units, of which there are never more than bytes.
        let length_max = self.config.offset_metadata_bytes_max;
        let is_too_long = metadata.len() > length_max && metadata.encode_utf16().count() > length_max;
        if is_too_long || metadata.len() > TEXT_BYTES_MAX {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        Ok(())
    }
}

/// What the record of one offset takes in a batch, at most.
fn record_bytes(group_id: &str, topic: &CommitTopic, partition: &CommitPartition) -> usize {
    group_id.len() + topic.name.len() + partition.metadata.as_ref().map_or(0, |metadata| metadata.len()) + OFFSET_BYTES
}

/// When the offset may be forgotten, if the client says. -1 stands for no time in the record.
fn expire_timestamp(now: WallMillis, retention_time_ms: i64) -> Option<WallMillis> {
    (retention_time_ms != -1).then(|| WallMillis(now.0.saturating_add(retention_time_ms).max(0)))
}

fn committed_offset(
    commit_timestamp: WallMillis,
    expire_timestamp: Option<WallMillis>,
    topic: &CommitTopic,
    partition: &CommitPartition,
) -> CommittedOffset {
    // The record that has room for an expiry time has none for these.
    let (leader_epoch, topic_id) = match expire_timestamp {
        Some(_) => (LeaderEpoch::NONE, Uuid::ZERO),
        None => (partition.leader_epoch, topic.topic_id),
    };
    CommittedOffset {
        offset: partition.offset,
        leader_epoch,
        metadata: partition.metadata.as_ref().map(Str::detached).unwrap_or_default(),
        commit_timestamp,
        expire_timestamp,
        topic_id,
        is_copied: false,
    }
}

impl<Token> ClassicGroup<Token> {
    fn check_commit(&self, commit: &CommitOffsets) -> Result<(), ErrorCode> {
        let generation = commit.generation_id_or_member_epoch;
        if generation < 0 && self.state == GroupState::Empty {
            return Ok(());
        }
        if generation < 0 && commit.member_id.is_empty() && commit.group_instance_id.is_none() {
            return if commit.transaction.is_some() { Ok(()) } else { Err(ErrorCode::UnknownMemberId) };
        }
        self.check_member(&commit.member_id, commit.group_instance_id.as_ref())?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if self.state == GroupState::CompletingRebalance && commit.transaction.is_none() {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }
}
