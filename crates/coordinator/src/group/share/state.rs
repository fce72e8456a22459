//! Keeps the share coordinator in line with the group's topics: initializes and deletes state, one job at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_codec::stored::share_group::ShareGroupStatePartitionMetadataKey;
use stream_types::share::StateOperation;
use stream_types::{ErrorCode, Now, Offset, Uuid};

use super::command::{JobOutcome, ShareChange, StateJob};
use super::record::topics_to_stored;
use super::{TopicState, Transition};
use crate::assignor::TopicPartition;
use crate::group::Groups;
use crate::group::timers::TimerKey;
use crate::{Rejection, Step};

const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Room in the share coordinator comes only from an operator's deletion.
const RETRY_WHEN_FULL_AFTER: Duration = Duration::from_secs(30);

pub(super) type Topics = BTreeMap<Uuid, TopicState>;
pub(super) type Operations = BTreeMap<TopicPartition, StateOperation>;

/// A [`StateJob`] in flight. The group's topics do not change meanwhile.
#[derive(Debug)]
pub(super) struct Job<Token> {
    /// The change that waits for it, if any.
    request: Option<(ShareChange, Token)>,
}

impl<Token> Job<Token> {
    pub(super) fn needs_empty_group(&self) -> bool {
        self.request.as_ref().is_some_and(|(change, _)| change.needs_empty_group())
    }
}

impl<Token> Groups<Token> {
    pub(super) fn end_state_job(&mut self, now: Now, group_id: &str, outcome: JobOutcome, step: &mut Step<Token>) {
        self.share_transition(now, group_id, step, |transition| transition.end_job(outcome));
    }

    pub(in crate::group) fn retry_state_job(&mut self, now: Now, group_id: &str, step: &mut Step<Token>) {
        self.share_transition(now, group_id, step, |transition| {
            transition.group.metadata_version = None;
            transition.follow_subscriptions();
        });
    }
}

impl<Token> Transition<'_, Token> {
    /// Starts what the subscriptions and the cluster's topics call for, if either has changed.
    pub(super) fn follow_subscriptions(&mut self) {
        let version = Some(self.metadata.version());
        if self.group.job.is_some() || self.group.metadata_version == version {
            return;
        }
        self.group.metadata_version = version;
        let mut topics = self.existing_topics();
        let names = self.durable().members.values().flat_map(|member| &member.subscribed_topic_names);
        for (topic_id, _) in BTreeSet::from_iter(names).into_iter().filter_map(|name| self.metadata.topic(name)) {
            self.add_partitions(&mut topics, topic_id);
        }
        self.store_topics(&topics);
        if topics.values().any(|topic| topic.is_deleting || !topic.initializing.is_empty()) {
            self.start_job(Operations::new(), None);
        }
    }

    /// The group's topics without the deleted ones, whose state the share coordinator deletes by itself.
    pub(super) fn existing_topics(&self) -> Topics {
        let mut topics = self.durable().topics.clone();
        topics.retain(|topic_id, _| self.metadata.topic_name(*topic_id).is_some());
        topics
    }

    /// Marks the partitions of the topic that have no state as initializing.
    pub(super) fn add_partitions(&self, topics: &mut Topics, topic_id: Uuid) {
        let Some(name) = self.metadata.topic_name(topic_id) else { return };
        let partitions = self.partitions_of(&name);
        let topic = topics.entry(topic_id).or_insert_with(|| TopicState { name, ..TopicState::default() });
        if !topic.is_deleting {
            topic.initializing.extend(partitions.filter(|partition| !topic.initialized.contains(partition)));
        }
    }

    pub(super) fn store_topics(&mut self, topics: &Topics) {
        let before = &self.durable().topics;
        if topics == before {
            return;
        }
        if !assignable(topics).eq(assignable(before)) {
            self.raise_epoch();
        }
        self.write(&ShareGroupStatePartitionMetadataKey { group_id: self.group_id() }, &topics_to_stored(topics));
    }

    /// Requests `operations`, and for the other partitions what the group's topics have pending.
    pub(super) fn start_job(&mut self, mut operations: Operations, request: Option<(ShareChange, Token)>) {
        assert!(self.group.job.is_none());
        let state_epoch = self.durable().epoch();
        for (topic_id, topic) in &self.durable().topics {
            // Every record of a partition that was added later is newer than the subscription.
            let start_offset = if topic.initialized.is_empty() { Offset::NONE } else { Offset::ZERO };
            for partition in &topic.initializing {
                let initialize = StateOperation::Initialize { state_epoch, start_offset, is_reset: false };
                operations.entry((*topic_id, *partition)).or_insert(initialize);
            }
            for partition in self.partitions_of(&topic.name).filter(|_| topic.is_deleting) {
                operations.insert((*topic_id, partition), StateOperation::Delete { state_epoch });
            }
        }
        self.timers.cancel(TimerKey::ShareState { group_id: self.group_id() });
        self.group.job = Some(Job { request });
        self.step.requests.push(StateJob::new(self.group_id(), operations));
    }

    fn end_job(&mut self, outcome: JobOutcome) {
        let Some(Job { request }) = self.group.job.take() else { return };
        let result = match outcome {
            JobOutcome::Committed => Ok(()),
            JobOutcome::Fenced(state_epoch) => {
                self.raise_epoch_above(state_epoch);
                Err(Rejection::new(ErrorCode::CoordinatorLoadInProgress, "The group is catching up with its state."))
            }
            JobOutcome::Failed(error) => {
                Err(Rejection::new(error, "The share coordinator did not confirm the change."))
            }
        };
        if result.is_err() {
            let pause = if outcome == JobOutcome::Failed(ErrorCode::PolicyViolation) {
                RETRY_WHEN_FULL_AFTER
            } else {
                RETRY_AFTER
            };
            self.timers.set(TimerKey::ShareState { group_id: self.group_id() }, self.now.monotonic.plus(pause));
        } else if matches!(request, Some((ShareChange::DeleteGroup, _))) {
            self.write_all(self.durable().tombstones(&self.group.id));
        } else {
            let mut topics = self.durable().topics.clone();
            topics.retain(|_, topic| !topic.is_deleting);
            topics.values_mut().for_each(|topic| topic.initialized.append(&mut topic.initializing));
            self.store_topics(&topics);
            // A member may have subscribed to a topic while its state was being deleted.
            self.group.metadata_version = None;
        }
        self.step.replies.extend(request.map(|(change, token)| (token, change.reply(result))));
    }

    fn partitions_of(&self, topic: &str) -> std::ops::Range<i32> {
        0..self.metadata.topic(topic).map_or(0, |(_, count)| count)
    }
}

fn assignable(topics: &Topics) -> impl Iterator<Item = (&Uuid, &BTreeSet<i32>)> {
    topics.iter().map(|(id, topic)| (id, &topic.initialized)).filter(|(_, partitions)| !partitions.is_empty())
}
