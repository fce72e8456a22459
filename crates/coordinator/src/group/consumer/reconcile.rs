//! Moves one member towards its target assignment.
//!
//! 1. The member gives up what is not in its target, and keeps its epoch until it confirms that.
//! 2. It moves to the target epoch, and gets the partitions of its target that no other member holds.
//! 3. It gets the rest as other members release them.

use std::collections::BTreeMap;

use stream_codec::Str;

use super::record::Record;
use super::{Assignment, Transition};
use crate::assignor::TopicPartition;

impl Transition<'_> {
    /// `owned` is sorted, and `None` if the member has not said what it owns. Returns whether its assigned partitions have changed.
    pub(super) fn reconcile(
        &mut self,
        member_id: &Str,
        owned: Option<&[TopicPartition]>,
        has_new_subscription: bool,
    ) -> bool {
        let group = self.group();
        let current = group.assignment(member_id);
        if group.is_reconciled(member_id) && !has_new_subscription || may_own_any(owned, &current.revoking) {
            return false;
        }
        let mut next = self.next_assignment(member_id, owned);
        if next == *current {
            return false;
        }
        next.previous_epoch = current.epoch;
        let has_changed = !next.assigned.keys().eq(current.assigned.keys());
        self.write(Record::Assignment(member_id.clone(), Some(next)));
        self.watch_revocation(member_id);
        has_changed
    }

    /// A member that sends heartbeats but does not revoke is removed at its rebalance timeout.
    pub(super) fn watch_revocation(&mut self, member_id: &Str) {
        if self.group().assignment(member_id).revoking.is_empty() {
            self.cancel_rebalance_timer(member_id);
        } else {
            self.start_rebalance_timer(member_id);
        }
    }

    /// The member has given up everything that it was revoking.
    fn next_assignment(&self, member_id: &Str, owned: Option<&[TopicPartition]>) -> Assignment {
        let group = self.group();
        let (current, target_epoch) = (group.assignment(member_id), group.target_epoch());
        let target = self.subscribed_target(member_id);
        let (mut assigned, revoking): (BTreeMap<_, _>, BTreeMap<_, _>) =
            current.assigned.iter().partition(|(partition, _)| target.binary_search(partition).is_ok());
        let previous_epoch = current.previous_epoch;
        if may_own_any(owned, &revoking) {
            let has_revoked = !current.revoking.is_empty();
            let epoch = current.epoch.saturating_add(has_revoked.into()).min(target_epoch);
            return Assignment { epoch, previous_epoch, assigned, revoking, is_waiting: false };
        }
        let mut is_waiting = false;
        for partition in target.into_iter().filter(|partition| !current.assigned.contains_key(partition)) {
            if self.is_held_by_other(current, &partition) {
                is_waiting = true;
            } else {
                assigned.insert(partition, target_epoch);
            }
        }
        Assignment { epoch: target_epoch, previous_epoch, assigned, revoking: BTreeMap::new(), is_waiting }
    }

    /// The member's target without deleted topics and those that it has unsubscribed from since the target was computed.
    fn subscribed_target(&self, member_id: &Str) -> Vec<TopicPartition> {
        let group = self.group();
        let member = &group.members[member_id];
        let is_subscribed = |topic: &&[TopicPartition]| {
            self.metadata.topic_name(topic[0].0).is_some_and(|name| group.is_member_subscribed_to(member, &name))
        };
        group.target(member_id).chunk_by(|a, b| a.0 == b.0).filter(is_subscribed).flatten().copied().collect()
    }

    /// For a partition that is not assigned to the member.
    fn is_held_by_other(&self, assignment: &Assignment, partition: &TopicPartition) -> bool {
        let holders = self.group().index.owners.get(partition).copied().unwrap_or(0);
        holders > usize::from(assignment.revoking.contains_key(partition))
    }

    /// Whether the member waits for partitions, and all of them have been released.
    pub(super) fn can_stop_waiting(&self, member_id: &Str) -> bool {
        let assignment = self.group().assignment(member_id);
        let is_available =
            |partition| assignment.assigned.contains_key(partition) || !self.is_held_by_other(assignment, partition);
        assignment.is_waiting && self.group().target(member_id).iter().all(is_available)
    }
}

fn may_own_any(owned: Option<&[TopicPartition]>, partitions: &BTreeMap<TopicPartition, i32>) -> bool {
    partitions.keys().any(|partition| owned.is_none_or(|owned| owned.binary_search(partition).is_ok()))
}
