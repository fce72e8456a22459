//! Who may commit and fetch a streams group's offsets.

use stream_codec::Str;
use stream_types::{ErrorCode, WallMillis};

use super::{Role, StreamsGroup};
use crate::group::Groups;
use crate::{CommitOffsets, FetchOffsets};

impl StreamsGroup {
    /// When its members last changed.
    pub(in crate::group) fn last_assigned(&self) -> Option<WallMillis> {
        self.durable.target_epoch.as_ref().map(|target| WallMillis(target.assignment_timestamp))
    }

    /// Validates a commit, transactional or not. An older member epoch is valid for the tasks that have been active on the member
    /// since that epoch, so that a rebalance does not abort the transactions of tasks that it does not move.
    pub(in crate::group) fn check_commit(&self, commit: &CommitOffsets) -> Result<(), ErrorCode> {
        let epoch = commit.generation_id_or_member_epoch;
        let is_anonymous = epoch == -1 && commit.member_id.is_empty() && commit.group_instance_id.is_none();
        if epoch < 0 && !self.has_members() || is_anonymous && commit.transaction.is_some() {
            return Ok(());
        }
        let assignment = self.durable.assignments.get(&commit.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if !commit.supports_member_epoch {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let held_since = |topic: &Str, partition: i32| {
            let task = (Role::Active, (self.soft.layout.readers.get(topic)?.clone(), partition));
            assignment.assigned.get(&task).or_else(|| assignment.revoking.get(&task)).copied()
        };
        let mut partitions = commit
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|one| (&topic.name, one.partition.get())));
        let is_valid = epoch == assignment.epoch
            || epoch < assignment.epoch
                && partitions
                    .all(|(topic, partition)| held_since(topic, partition).is_some_and(|since| since <= epoch));
        if is_valid { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }
}

impl<Token> Groups<Token> {
    /// A fetch that names a member of a streams group must have its current epoch.
    pub(in crate::group) fn check_streams_fetch(&self, fetch: &FetchOffsets) -> Result<(), ErrorCode> {
        let Some(group) = self.streams_group(&fetch.group_id) else { return Ok(()) };
        let member_id = fetch.member_id.as_deref().unwrap_or_default();
        if member_id.is_empty() && fetch.member_epoch <= 0 {
            return Ok(());
        }
        let assignment = group.durable.assignments.get(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if fetch.member_epoch == assignment.epoch { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }
}
