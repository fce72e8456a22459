//! Activation of the replayed groups, when the shard has loaded.

use stream_types::Now;
use stream_types::share::StateOperation;

use super::command::StateJob;
use super::{ShareGroup, Transition};
use crate::group::{Group, Groups};
use crate::{GroupType, Step};

impl<Token> Groups<Token> {
    pub(in crate::group) fn activate_share_groups(&mut self, now: Now, step: &mut Step<Token>) {
        self.share.is_active = true;
        for (group_id, durable) in std::mem::take(&mut self.share.hidden) {
            if self.claim_id(now, &group_id, GroupType::Share, step, || durable.tombstones(&group_id)) {
                self.groups.insert(group_id.clone(), Group::Share(ShareGroup::new(group_id.clone(), durable)));
                self.share_transition(now, &group_id, step, |transition| transition.resume());
                continue;
            }
            let partitions = durable.topics.iter().flat_map(|(topic_id, topic)| {
                topic.initialized.union(&topic.initializing).map(|partition| (*topic_id, *partition))
            });
            let operations = partitions.map(|partition| (partition, StateOperation::Delete { state_epoch: i32::MAX }));
            step.requests.push(StateJob::new(group_id, operations.collect()));
        }
    }
}

impl<Token> Transition<'_, Token> {
    /// Starts the members' timers, completes a change that was cut short, and repeats the job that was in flight.
    fn resume(&mut self) {
        for member_id in self.durable().recorded_member_ids() {
            if self.durable().members.contains_key(&member_id) && self.durable().assignments.contains_key(&member_id) {
                self.renew_session(&member_id);
            } else {
                self.remove_member(&member_id);
            }
        }
        // Kafka raises the epoch only at the heartbeat that follows an initialization.
        let is_adopted = self.durable().epoch.as_ref().is_none_or(|stored| stored.metadata_hash != 0);
        if is_adopted {
            self.raise_epoch();
        }
        self.follow_subscriptions();
    }
}
