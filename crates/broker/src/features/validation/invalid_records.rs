//! The latest invalid records of each topic, with their producers, because most clients do not show the reason.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;
use stream_metadata::MetadataImage;
use stream_types::Uuid;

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
    #[serde(skip)]
    topic_id: Uuid,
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
    pub(crate) fn add(
        &self,
        (topic, topic_id): (&str, Uuid),
        count: usize,
        records: impl Iterator<Item = InvalidRecord>,
    ) {
        let mut topics = self.topics.lock();
        if topics.len() >= TOPICS_MAX && !topics.contains_key(topic) {
            topics.pop_first();
        }
        let known = topics.entry(topic.into()).or_default();
        if known.topic_id != topic_id {
            *known = TopicInvalidRecords { topic_id, ..TopicInvalidRecords::default() };
        }
        known.count += count as u64;
        for record in records.take(RECORDS_PER_TOPIC_MAX) {
            known.last.push_front(record);
        }
        known.last.truncate(RECORDS_PER_TOPIC_MAX);
    }

    /// Never those of a deleted topic of the same name.
    pub(crate) fn of(&self, image: &MetadataImage, topic: &str) -> Option<TopicInvalidRecords> {
        let topic_id = image.topic(topic)?.id;
        self.topics.lock().get(topic).filter(|known| known.topic_id == topic_id).cloned()
    }

    /// Forgets the topics that were deleted.
    pub(crate) fn retain_topics(&self, image: &MetadataImage) {
        self.topics.lock().retain(|_, known| image.topics().by_id(known.topic_id).is_some());
    }

    /// How many records there were, by topic.
    pub(crate) fn counts(&self) -> Vec<(Arc<str>, u64)> {
        self.topics.lock().iter().map(|(topic, records)| (Arc::clone(topic), records.count)).collect()
    }
}
