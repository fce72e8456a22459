//! ListGroups 0 to 5: the groups that this broker coordinates.
//!
//! - Versions: 4 filters by state (KIP-518), 5 by type (KIP-848).

use std::ops::Bound;
use std::time::Duration;

use stream_codec::Str;
use stream_types::lag::Standstill;
use stream_types::{Monotonic, Offset, PartitionIndex, ProducerId, Uuid};

use super::reply::{GroupReply, ListedGroup};
use super::{Group, GroupState, Groups, consumer, streams};
use crate::{GroupType, ListGroups, Step};

/// What tells whether a group is stuck at a committed offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OffsetActivity {
    /// `None` if unknown.
    pub standstill: Option<Standstill>,
    /// Whether an open transaction holds another offset for the partition.
    pub is_pending: bool,
    /// See [`Groups::since_last_member`].
    pub since_last_member: Option<Duration>,
}

impl ListGroups {
    /// What `self` lets through, asked with as few words as there are states and types: a client may send any number.
    #[must_use]
    pub fn shortened(self) -> ListGroups {
        let states =
            [&GroupState::ALL.map(GroupState::name)[..], &consumer::REBALANCE_STATES, &[streams::NOT_READY]].concat();
        ListGroups {
            states: shortened(self.states, &states),
            types: shortened(self.types, &GroupType::ALL.map(GroupType::name)),
        }
    }
}

fn shortened(filter: Vec<Str>, values: &[&'static str]) -> Vec<Str> {
    if filter.len() <= values.len() {
        return filter;
    }
    let is_wanted = |value: &&str| filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(value));
    let wanted: Vec<Str> = values.iter().copied().filter(is_wanted).map(Str::from_static).collect();
    // An empty filter lets everything through; one that no group passes has to stay one.
    if wanted.is_empty() { vec![Str::EMPTY] } else { wanted }
}

impl<Token> Groups<Token> {
    pub(super) fn list_groups(&mut self, list: &ListGroups, token: Token, step: &mut Step<Token>) {
        let groups = self.groups().filter(|group| {
            let passes = |filter: &[Str], value: &str| {
                filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(value))
            };
            passes(&list.states, &group.state) && passes(&list.types, &group.group_type)
        });
        let groups = groups.collect();
        step.replies.push((token, GroupReply::List(groups)));
    }

    /// The groups of this shard, sorted; for metrics and administration.
    pub fn groups(&self) -> impl Iterator<Item = ListedGroup> {
        self.groups.iter().map(|(group_id, group)| group.listed(group_id))
    }

    /// Each group with a number that every rebalance increases: a classic group's generation.
    pub fn generations(&self) -> impl Iterator<Item = (&Str, i32)> {
        self.groups.iter().map(|(group_id, group)| (group_id, group.generation()))
    }

    /// Each group with its number of members; for metrics.
    pub fn member_counts(&self) -> impl Iterator<Item = (&Str, usize)> {
        self.groups.iter().map(|(group_id, group)| (group_id, group.member_count()))
    }

    /// Whether there is such a group, and it has members.
    pub fn has_members(&self, group_id: &str) -> bool {
        self.groups.get(group_id).is_some_and(Group::has_members)
    }

    /// Each group that has members, with the topics that they subscribe to; for the console.
    pub fn subscriptions(&self) -> impl Iterator<Item = (Str, Vec<Str>)> {
        let active = self.groups.iter().filter(|(_, group)| group.member_count() > 0);
        active.map(|(group_id, group)| (group_id.clone(), group.subscribed_topics()))
    }

    /// Members that wait for the answer to their JoinGroup, and to their SyncGroup; for metrics.
    pub fn waiting_members(&self) -> (usize, usize) {
        let members = || self.groups.values().filter_map(Group::as_classic).flat_map(|group| group.members.values());
        let joining = members().filter(|member| member.joining.is_some()).count();
        (joining, members().filter(|member| member.syncing.is_some()).count())
    }

    /// Every committed offset that the log holds: group, topic with its id or zero, partition, offset. Sorted; for the lag metric.
    pub fn committed_offsets(&self) -> impl Iterator<Item = (&Str, (&Str, Uuid), PartitionIndex, Offset)> {
        let offsets = self.committed_offsets_from(Bound::Unbounded, Monotonic::default());
        offsets.map(|(group, topic, partition, offset, _)| (group, topic, partition, offset))
    }

    /// The committed offsets of the groups from `first` on, with their activity.
    pub fn committed_offsets_from(
        &self,
        first: Bound<&str>,
        now: Monotonic,
    ) -> impl Iterator<Item = (&Str, (&Str, Uuid), PartitionIndex, Offset, OffsetActivity)> + use<'_, Token> {
        self.offsets.replayed(first).flat_map(move |(group, offsets)| {
            let since_last_member = self.since_last_member(group, now);
            offsets.map(move |replayed| {
                let standstill = Some(self.offsets.clock.standstill(replayed.last_change, now));
                let activity = OffsetActivity { standstill, is_pending: replayed.is_pending, since_last_member };
                let topic = (replayed.topic, replayed.value.topic_id);
                (group, topic, replayed.partition, replayed.value.offset, activity)
            })
        })
    }

    /// The partitions for which an open transaction holds an offset of the group, each with its producer.
    pub fn pending_offsets(&self, group_id: &str) -> impl Iterator<Item = (ProducerId, &Str, PartitionIndex)> {
        self.offsets.pending_of_group(group_id).map(|pending| (pending.producer_id, pending.topic, pending.partition))
    }
}
