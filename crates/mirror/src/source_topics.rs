//! When a topic counts as deleted in the source.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_metadata::image::MirrorTopic;
use stream_types::mirror::FailureCause;
use stream_types::{Monotonic, Uuid};

/// A Kafka broker that has just started knows no topic for a moment.
const MISSING_WAIT: Duration = Duration::from_secs(5);

const RECREATED: &str = FailureCause::Recreated.phrase();

/// Since when the source denies knowing each topic.
#[derive(Debug, Default)]
pub struct SourceTopics(BTreeMap<Uuid, Monotonic>);

impl SourceTopics {
    /// Why the mirror with the id `topic_id` has to fail. `found` is the id of its namesake, or `None` for UNKNOWN_TOPIC_OR_PARTITION.
    pub fn failure(
        &mut self,
        now: Monotonic,
        topic_id: Uuid,
        mirror: &MirrorTopic,
        found: Option<Uuid>,
    ) -> Option<&'static str> {
        if found.is_none() && now.since(*self.0.entry(topic_id).or_insert(now)) < MISSING_WAIT {
            return None;
        }
        self.0.remove(&topic_id);
        match found {
            None => Some("the topic was deleted in the source"),
            Some(id) if SourceTopics::is_same(mirror.source_topic_id, id) => None,
            Some(_) => Some(RECREATED),
        }
    }

    /// A source with `inter.broker.protocol.version` below 2.8 has no topic ids.
    pub fn is_same(expected: Uuid, found: Uuid) -> bool {
        expected == found || expected.is_zero() || found.is_zero()
    }
}
