//! The target assignment, and how a member takes over its part.

use std::collections::{BTreeMap, BTreeSet};

use stream_codec::Str;
use stream_codec::stored::share_group::*;

use super::{Assignment, Durable, Transition};
use crate::assignor::simple;
use crate::group::consumer::as_millis;

/// Kafka's member state.
const STABLE: i8 = 0;

impl<Token> Transition<'_, Token> {
    /// Brings the target up to the group epoch, unless the last one is too recent.
    pub(super) fn update_target_when_due(&mut self) {
        let group = self.durable();
        if group.target_epoch() >= group.epoch() {
            return;
        }
        let age_ms =
            group.target_epoch.as_ref().map(|target| self.now.wall.0.saturating_sub(target.assignment_timestamp));
        let interval_ms = i64::from(as_millis(self.settings.assignment_interval));
        if group.members.len() > 1 && age_ms.is_some_and(|age_ms| (0..interval_ms).contains(&age_ms)) {
            return;
        }
        let assignment_epoch = group.epoch();
        for (member_id, target) in group.assign() {
            if self.durable().targets.get(&member_id) != Some(&target) {
                let topics = target.into_iter().map(|(topic_id, partitions)| TopicPartition { topic_id, partitions });
                let value = ShareGroupTargetAssignmentMemberValue { topic_partitions: topics.collect() };
                self.write(&ShareGroupTargetAssignmentMemberKey { group_id: self.group_id(), member_id }, &value);
            }
        }
        let value = ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp: self.now.wall.0 };
        self.write(&ShareGroupTargetAssignmentMetadataKey { group_id: self.group_id() }, &value);
    }

    /// Gives the member its target and the target's epoch.
    pub(super) fn reconcile(&mut self, member_id: &Str) {
        let group = self.durable();
        let epoch = group.assignments.get(member_id).map(|current| current.epoch);
        if epoch == Some(group.target_epoch()) {
            return;
        }
        let target = group.targets.get(member_id).cloned().unwrap_or_default().into_iter();
        let value = ShareGroupCurrentMemberAssignmentValue {
            member_epoch: group.target_epoch(),
            previous_member_epoch: epoch.unwrap_or(0),
            state: STABLE,
            assigned_partitions: target
                .map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions })
                .collect(),
        };
        self.write(
            &ShareGroupCurrentMemberAssignmentKey { group_id: self.group_id(), member_id: member_id.clone() },
            &value,
        );
    }
}

impl Durable {
    fn assign(&self) -> BTreeMap<Str, Assignment> {
        let mut subscribers: BTreeMap<&Str, BTreeSet<&Str>> =
            self.topics.values().map(|topic| (&topic.name, BTreeSet::new())).collect();
        for (member_id, member) in &self.members {
            for name in &member.subscribed_topic_names {
                if let Some(members) = subscribers.get_mut(name) {
                    members.insert(member_id);
                }
            }
        }
        let mut targets: BTreeMap<Str, Assignment> =
            self.members.keys().map(|id| (id.clone(), Assignment::new())).collect();
        for (topic_id, topic) in self.topics.iter().filter(|(_, topic)| !topic.initialized.is_empty()) {
            let members = &subscribers[&topic.name];
            let previous = members.iter().map(|id| self.targets.get(*id).and_then(|target| target.get(topic_id)));
            let previous: Vec<&[i32]> = previous.map(|partitions| partitions.map_or(&[][..], Vec::as_slice)).collect();
            for (member_id, partitions) in members.iter().zip(simple::assign(&topic.initialized, &previous)) {
                targets.entry((*member_id).clone()).or_default().insert(*topic_id, partitions);
            }
        }
        targets
    }
}
