//! Offsets that a mirror copies from another cluster.
//!
//! A copy is marked in its record. It is refused once the group has had a member or a commit here, in the same step that would write
//! it, so no race lets a copy replace the group's own progress.

use stream_codec::Str;
use stream_types::mirror::{GroupOffset, GroupScope, LocalGroup, OffsetChange, OffsetCopy};
use stream_types::{LeaderEpoch, Now, TopicPartition, WallMillis};

use super::Groups;
use super::any_group::Group;
use super::offsets::CommittedOffset;
use crate::record::TEXT_BYTES_MAX;
use crate::{GroupType, Step};

impl<Token> Groups<Token> {
    /// Share groups come without their offsets, which the share coordinator has.
    pub(super) fn mirrored_groups(&self, scope: &GroupScope) -> Vec<LocalGroup> {
        let describe = |id: &Str| {
            let offsets = self.offsets.of_group(id).filter(|(topic, _, committed)| is_in(scope, topic, committed));
            let offsets = offsets.map(|(topic, index, committed)| {
                let offset = GroupOffset { offset: committed.offset, metadata: committed.metadata.to_string() };
                (TopicPartition::new(topic.as_str(), index), offset)
            });
            let (is_active, has_moved) = (self.is_active(id), self.has_moved(id, scope));
            LocalGroup {
                id: id.to_string(),
                is_share: self.type_of(id) == Some(GroupType::Share),
                is_active,
                has_moved,
                offsets: offsets.collect(),
            }
        };
        self.groups
            .keys()
            .map(describe)
            .filter(|group| group.is_share || group.has_moved || !group.offsets.is_empty())
            .collect()
    }

    /// Writes all of the changes, or none; whether it did.
    pub(super) fn copy_offsets(
        &mut self,
        now: Now,
        scope: &GroupScope,
        copy: &OffsetCopy,
        step: &mut Step<Token>,
    ) -> bool {
        let is_valid = |OffsetChange { partition: id, expected, new }: &OffsetChange| {
            let current =
                self.offsets.get(&copy.group, &id.topic, id.partition).filter(|it| is_in(scope, &id.topic, it));
            let longest = copy.group.len().max(id.topic.len()).max(new.as_ref().map_or(0, |new| new.metadata.len()));
            scope.topics.contains_key(&id.topic)
                && current.map(|it| it.offset) == *expected
                && longest <= TEXT_BYTES_MAX
        };
        let is_share = self.type_of(&copy.group) == Some(GroupType::Share);
        if is_share || (!copy.is_rejoin && self.has_moved(&copy.group, scope)) || !copy.changes.iter().all(is_valid) {
            return false;
        }
        let group_id = Str::from(&copy.group);
        for OffsetChange { partition: id, new, .. } in &copy.changes {
            self.group_or_new(now, &group_id);
            let value = new.as_ref().map(|new| CommittedOffset {
                offset: new.offset,
                leader_epoch: LeaderEpoch::NONE,
                metadata: Str::from(&new.metadata),
                commit_timestamp: self.commit_timestamp(now, scope.topics[&id.topic], id.partition),
                expire_timestamp: None,
                topic_id: scope.topics[&id.topic],
                is_copied: true,
            });
            step.records.push(self.offsets.propose(&group_id, &Str::from(&id.topic), id.partition, value));
        }
        true
    }

    /// The retention of a copied offset counts from the promotion of its topic.
    pub(super) fn is_kept_for_mirror(
        &self,
        now: WallMillis,
        topic: &str,
        committed: &CommittedOffset,
        retention_ms: i64,
    ) -> bool {
        let metadata = self.consumer.metadata.as_ref().filter(|_| committed.is_copied);
        metadata
            .and_then(|it| it.mirrored_until(topic))
            .is_some_and(|until| now.0 < until.0.saturating_add(retention_ms))
    }

    fn is_active(&self, group_id: &str) -> bool {
        self.groups.get(group_id).is_some_and(Group::has_members) || self.offsets.has_pending(group_id)
    }

    fn has_moved(&self, group_id: &str, scope: &GroupScope) -> bool {
        let last_member = self.groups.get(group_id).and_then(|group| match group {
            Group::Classic(group) => group.state_since.filter(|_| group.protocol_type.is_some()),
            Group::Consumer(group) => group.last_assigned(),
            Group::Share(group) => group.last_assigned(),
            Group::Streams(group) => group.last_assigned(),
        });
        let mut own = self.offsets.of_group(group_id).filter(|(.., committed)| !committed.is_copied);
        self.is_active(group_id)
            || last_member > Some(scope.since)
            || own
                .any(|(topic, _, committed)| is_in(scope, topic, committed) || committed.commit_timestamp > scope.since)
    }
}

fn is_in(scope: &GroupScope, topic: &str, committed: &CommittedOffset) -> bool {
    scope.topics.get(topic).is_some_and(|id| committed.topic_id.is_zero() || committed.topic_id == *id)
}
