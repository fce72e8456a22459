//! Who may commit and fetch a consumer group's offsets.

use stream_types::{ErrorCode, WallMillis};

use super::{ConsumerGroup, Member};
use crate::group::Groups;
use crate::{CommitOffsets, FetchOffsets};

impl ConsumerGroup {
    /// When its members last changed.
    pub(in crate::group) fn last_assigned(&self) -> Option<WallMillis> {
        self.durable.target_epoch.map(|target| target.timestamp)
    }

    /// Validates a commit, transactional or not.
    ///
    /// An older member epoch is valid for the partitions that the member has held since that epoch (KIP-1251), so that a rebalance
    /// does not fail the commits of partitions that it does not move. One invalid partition fails the whole commit.
    pub(in crate::group) fn check_commit(&self, commit: &CommitOffsets) -> Result<(), ErrorCode> {
        let group = &self.durable;
        let epoch = commit.generation_id_or_member_epoch;
        let is_anonymous = epoch == -1 && commit.member_id.is_empty() && commit.group_instance_id.is_none();
        if epoch < 0 && group.members.is_empty() || is_anonymous && commit.transaction.is_some() {
            return Ok(());
        }
        let member = group.members.get(&commit.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if member.classic.is_none() && !commit.supports_member_epoch {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let assignment = group.assignment(&commit.member_id);
        let has_held = |partition| {
            let since = assignment.assigned.get(&partition).or_else(|| assignment.revoking.get(&partition));
            since.is_some_and(|since| *since <= epoch)
        };
        let has_held_all = || {
            commit
                .topics
                .iter()
                .all(|topic| topic.partitions.iter().all(|one| has_held((topic.topic_id, one.partition.get()))))
        };
        let is_valid = epoch == assignment.epoch || epoch < assignment.epoch && has_held_all();
        if is_valid { Ok(()) } else { Err(member.stale_epoch_error()) }
    }
}

impl<Token> Groups<Token> {
    /// A fetch that names a member of a consumer group must have its current epoch.
    pub(in crate::group) fn check_consumer_fetch(&self, fetch: &FetchOffsets) -> Result<(), ErrorCode> {
        let Some(group) = self.consumer_group(&fetch.group_id) else { return Ok(()) };
        let member_id = fetch.member_id.as_deref().unwrap_or_default();
        if member_id.is_empty() && fetch.member_epoch <= 0 {
            return Ok(());
        }
        let member = group.durable.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if fetch.member_epoch == group.durable.assignment(member_id).epoch {
            Ok(())
        } else {
            Err(member.stale_epoch_error())
        }
    }
}

impl Member {
    fn stale_epoch_error(&self) -> ErrorCode {
        if self.classic.is_some() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
    }
}
