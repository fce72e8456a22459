//! Records that did not fit their schema: the last ones of each topic, with who sent them, because most clients show no reason.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;

/// Kept of each topic.
const PROBLEMS_PER_TOPIC_MAX: usize = 20;
const TOPICS_MAX: usize = 1_000;

/// Replaces the reason for a client without Read. Reasons quote a record's values, and paths contain its keys.
pub(crate) const REDACTED: &str = "(hidden: needs Read on the topic)";

/// Who sent a record.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Sender {
    /// The principal.
    pub(crate) user: String,
    pub(crate) client_id: String,
    /// The address.
    pub(crate) from: String,
}

/// One record.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Problem {
    /// Milliseconds since 1970.
    pub(crate) at: i64,
    pub(crate) partition: i32,
    /// Where in its value.
    pub(crate) path: String,
    pub(crate) message: String,
    pub(crate) schema_id: Option<i32>,
    #[serde(flatten)]
    pub(crate) sender: Sender,
    /// Whether it became a dead letter; it was refused otherwise.
    pub(crate) is_moved: bool,
}

/// Of one topic.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct TopicProblems {
    /// Records since the broker's start.
    pub(crate) count: u64,
    /// The newest first.
    pub(crate) last: VecDeque<Problem>,
}

/// Of all topics, at this broker.
#[derive(Debug, Default)]
pub(crate) struct Problems {
    topics: Mutex<BTreeMap<Arc<str>, TopicProblems>>,
}

impl Problems {
    /// Notes records of one batch, `count` in all.
    pub(crate) fn note(&self, topic: &str, count: usize, problems: impl Iterator<Item = Problem>) {
        let mut topics = self.topics.lock();
        if topics.len() >= TOPICS_MAX && !topics.contains_key(topic) {
            topics.pop_first();
        }
        let known = topics.entry(topic.into()).or_default();
        known.count += count as u64;
        for problem in problems.take(PROBLEMS_PER_TOPIC_MAX) {
            known.last.push_front(problem);
        }
        known.last.truncate(PROBLEMS_PER_TOPIC_MAX);
    }

    /// What is known of a topic.
    pub(crate) fn of(&self, topic: &str) -> Option<TopicProblems> {
        self.topics.lock().get(topic).cloned()
    }

    /// How many records there were, by topic.
    pub(crate) fn counts(&self) -> Vec<(Arc<str>, u64)> {
        self.topics.lock().iter().map(|(topic, problems)| (Arc::clone(topic), problems.count)).collect()
    }
}
