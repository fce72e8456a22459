//! What operators are told about compacted topics whose source removes tombstones before a copy has read them.

use stream_metadata::config_def::{StaticConfig, effective_topic_config};
use stream_metadata::{MetadataImage, TopicImage};
use stream_types::mirror::COPY_WINDOW_MILLIS_MIN;

use crate::review::{TopicFacts, list};

/// A copy may well take longer than this (milliseconds).
const SHORT_RETENTION_MS: i64 = 3_600_000;
/// Kafka's default.
const ADVISED_RETENTION_MS: i64 = 86_400_000;

/// Why the copy of a compacted topic starts over, and how to prevent it.
pub fn advice(topic: &str, retention_ms: i64) -> String {
    let advised = retention_ms.saturating_mul(2).max(ADVISED_RETENTION_MS);
    format!(
        "a copy of {topic} can start over while it takes longer than delete.retention.ms={retention_ms}; to raise \
         that, run in the source: hanzo-stream configs alter --topic {topic} --set delete.retention.ms={advised}"
    )
}

/// `delete.retention.ms`, if the topic is compacted.
pub(crate) fn retention_ms(image: &MetadataImage, config: &StaticConfig, topic: &str) -> Option<i64> {
    let config = effective_topic_config(image, config, topic);
    config.cleanup_policy.compact.then_some(config.delete_retention_ms)
}

/// The source's `delete.retention.ms`, if it is short, and the topic is compacted and not completely copied yet.
pub(crate) fn short_retention_ms(image: &MetadataImage, topic: &TopicFacts) -> Option<i64> {
    let is_compacted = topic.source_config.get("cleanup.policy")?.contains("compact");
    let retention_ms: i64 = topic.source_config.get("delete.retention.ms")?.parse().ok()?;
    let is_copied = image.topic(&topic.name).is_some_and(|own| {
        own.partitions.keys().all(|index| image.mirror_partition(own.id, *index).observed.complete.is_some())
    });
    (is_compacted && !is_copied && retention_ms < SHORT_RETENTION_MS).then_some(retention_ms)
}

/// The warning of a forced promotion, if any of these topics is a compacted mirror.
pub fn unverified_warning(image: &MetadataImage, config: &StaticConfig, topics: &[String]) -> Option<String> {
    let is_compacted_mirror = |name: &str| image.is_mirror(name) && retention_ms(image, config, name).is_some();
    let compacted: Vec<String> = topics.iter().filter(|name| is_compacted_mirror(name)).cloned().collect();
    let all = list(compacted.iter().cloned())?;

    let was_slow = |name: &str| image.topic(name).is_some_and(|topic| may_keep_deleted_keys(image, config, topic));
    let reason = match list(compacted.into_iter().filter(|name| was_slow(name))) {
        Some(slow) => format!(", and the copy of {slow} may have taken longer than delete.retention.ms"),
        None => String::new(),
    };
    Some(format!(
        "a forced promotion cannot verify the keys of {all}{reason}; once the source can be read, \
         'hanzo-stream mirror verify' prints a key that it has deleted and that has remained here"
    ))
}

/// Whether a copy was allowed more time than the source keeps its tombstones.
fn may_keep_deleted_keys(image: &MetadataImage, config: &StaticConfig, topic: &TopicImage) -> bool {
    let Some(retention_ms) = retention_ms(image, config, &topic.name) else { return false };
    let was_slow = topic.partitions.keys().any(|index| image.mirror_partition(topic.id, *index).copy_window_ms > 0);

    // Release 0.7.0 has not recorded a first attempt that was slow.
    was_slow || retention_ms < COPY_WINDOW_MILLIS_MIN
}
