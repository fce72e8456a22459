//! The latest invalid records of each topic, with their producers, because most clients do not show the reason.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;

/// Kept of each topic.
const RECORDS_PER_TOPIC_MAX: usize = 20;
const TOPICS_MAX: usize = 1_000;

/// Replaces the reason for a client without Read. Reasons quote a record's values, and paths contain its keys.
pub(crate) const REDACTED: &str = "(hidden: needs Read on the topic)";

/// The producer of a record.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Sender {
    /// The principal.
    pub(crate) user: String,
    pub(crate) client_id: String,
    /// The address.
    pub(crate) from: String,
}

/// Its JSON is the response to TopicProblems.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct InvalidRecord {
    /// Milliseconds since 1970.
    pub(crate) at: i64,
    pub(crate) partition: i32,
    /// Where in its value.
    pub(crate) path: String,
    pub(crate) message: String,
    pub(crate) schema_id: Option<i32>,
    #[serde(flatten)]
    pub(crate) sender: Sender,
    /// Whether it became a dead letter; otherwise it was rejected.
    pub(crate) is_moved: bool,
}

/// Of one topic.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct TopicInvalidRecords {
    /// Records since the broker's start.
    pub(crate) count: u64,
    /// The newest first.
    pub(crate) last: VecDeque<InvalidRecord>,
}

/// Of all topics, at this broker.
#[derive(Debug, Default)]
pub(crate) struct InvalidRecords {
    topics: Mutex<BTreeMap<Arc<str>, TopicInvalidRecords>>,
}

impl InvalidRecords {
    /// Adds records of one batch, `count` in all.
    pub(crate) fn add(&self, topic: &str, count: usize, records: impl Iterator<Item = InvalidRecord>) {
        let mut topics = self.topics.lock();
        if topics.len() >= TOPICS_MAX && !topics.contains_key(topic) {
            topics.pop_first();
        }
        let known = topics.entry(topic.into()).or_default();
        known.count += count as u64;
        for record in records.take(RECORDS_PER_TOPIC_MAX) {
            known.last.push_front(record);
        }
        known.last.truncate(RECORDS_PER_TOPIC_MAX);
    }

    pub(crate) fn of(&self, topic: &str) -> Option<TopicInvalidRecords> {
        self.topics.lock().get(topic).cloned()
    }

    /// How many records there were, by topic.
    pub(crate) fn counts(&self) -> Vec<(Arc<str>, u64)> {
        self.topics.lock().iter().map(|(topic, records)| (Arc::clone(topic), records.count)).collect()
    }
}
