//! Activation of the replayed groups, when the shard has loaded.

use std::sync::Arc;

use stream_types::Now;

use super::metadata::ClusterMetadata;
use super::record::Record;
use super::{Assignment, Transition};
use crate::group::{Group, Groups};
use crate::{Step, record};

impl<Token> Groups<Token> {
    /// Gives the machine its view of the cluster. Without one it serves classic groups only.
    #[must_use]
    pub fn with_metadata(mut self, metadata: Arc<dyn ClusterMetadata>) -> Self {
        self.consumer.metadata = Some(metadata);
        self
    }

    pub(in crate::group) fn activate_consumer_groups(&mut self, now: Now, step: &mut Step<Token>) {
        self.consumer.is_active = true;
        let superseded = std::mem::take(&mut self.consumer.superseded);
        for (group_id, group) in std::mem::take(&mut self.consumer.hidden) {
            let (group_id, group) = (&group_id, Group::Consumer(Box::new(group)));
            // Where the log has both types, the later one wins. The other is deleted, or compaction could bring it back.
            let classic = self.stored.get(group_id).map(|value| record::group_metadata(group_id, value));
            if classic.is_some() {
                // Also if the classic group wins: Kafka cannot replay a consumer group's tombstones while it exists.
                step.records.push(record::group_tombstone(group_id));
            }
            if let Some(classic) = classic.filter(|_| superseded.contains(group_id)) {
                let winner = self.groups.insert(group_id.clone(), group);
                self.delete_consumer_group(now, group_id, step);
                self.groups.extend(winner.map(|winner| (group_id.clone(), winner)));
                step.records.push(classic);
            } else {
                self.with_group(group_id, now, step, |group, context| group.dissolve(context));
                self.remove_group(group_id);
                self.groups.insert(group_id.clone(), group);
                self.transition(now, group_id, step, |transition| transition.resume());
            }
        }
    }
}

impl Transition<'_> {
    /// Starts the members' timers, and completes a change that was split over several batches and cut short.
    fn resume(&mut self) {
        let mut is_incomplete = false;
        for member_id in self.group().recorded_member_ids() {
            let Some(member) = self.group().members.get(&member_id) else {
                self.remove_member(&member_id);
                is_incomplete = true;
                continue;
            };
            let is_classic = member.classic.is_some();
            if !self.group().assignments.contains_key(&member_id) {
                self.write(Record::Assignment(member_id.clone(), Some(Assignment::default())));
                is_incomplete = true;
            }
            if !is_classic {
                self.watch_revocation(&member_id);
            }
            self.renew_session(&member_id);
        }
        for regex in self.group().regexes.keys().cloned().collect::<Vec<_>>() {
            self.drop_regex_if_unused(Some(regex));
        }
        if is_incomplete {
            self.update_epoch(true);
        }
    }
}
