//! A topic's effective configuration as its log and the check of its batches want it.

use std::sync::Arc;

use stream_codec::batch::TimestampType;
use stream_codec::compression::Compression;
use stream_config::ServerConfig;
use stream_log::{CLOSED_ABORTS_MAX, CheckRules, LocalRetention, LogConfig};
use stream_metadata::config_def::{self, CompressionType, StaticConfig, TopicConfig};
use stream_metadata::{ConfigResource, ConfigResourceType, MetadataImage};
use stream_schema::registry::Subject;
use stream_types::{NodeId, PartitionIndex, limits};

/// Recent batches kept in memory for each partition of `__transaction_state` (bytes).
const TRANSACTION_STATE_TAIL_CACHE_BYTES_MAX: usize = 64 * 1024;

/// What one topic's partitions go by.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicSettings {
    /// For the log.
    pub log: LogConfig,
    /// For batches from producers.
    pub(crate) rules: CheckRules,
    /// For the thread that syncs the log.
    pub(crate) flush: FlushSettings,
    /// `min.insync.replicas`, if it is set. Its default depends on the partition.
    pub(crate) min_insync_replicas: Option<usize>,
    /// Whether `hanzo.retention.groups` names a group.
    pub(crate) is_held: bool,
    /// `leader.replication.throttled.replicas`
    pub(crate) throttled_leaders: ThrottledReplicas,
    /// `follower.replication.throttled.replicas`
    pub(crate) throttled_followers: ThrottledReplicas,
    /// `hanzo.validation`; none for off.
    pub(crate) validation: Option<Arc<TopicValidation>>,
}

/// How a topic's records are judged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TopicValidation {
    /// Whether records that do not fit are moved away; they are refused otherwise.
    pub(crate) moves_away: bool,
    /// `hanzo.validation.subject`
    pub(crate) subject: Subject,
    /// `hanzo.validation.key`
    pub(crate) key: Option<String>,
    /// `hanzo.dead.letter.topic`
    pub(crate) dead_letter_topic: String,
}

impl TopicValidation {
    /// The topics that validate with this subject.
    pub(crate) fn topics_of(image: &MetadataImage, subject: &Subject) -> Vec<String> {
        let mut topics = Vec::new();
        for topic in image.topics().iter() {
            let resource = ConfigResource { kind: ConfigResourceType::Topic, name: topic.name.to_string() };
            let value = |key: &str| image.configs().value(&resource, key).map(str::to_owned);
            if TopicValidation::read(&topic.name, value).is_some_and(|validation| validation.subject == *subject) {
                topics.push(topic.name.to_string());
            }
        }
        topics
    }

    pub(crate) fn read(topic: &str, value: impl Fn(&str) -> Option<String>) -> Option<TopicValidation> {
        let moves_away = match value("hanzo.validation")?.as_str() {
            "reject" => false,
            "dead_letter" => true,
            _ => return None,
        };
        let with_name = |key, default: &str| value(key).unwrap_or_else(|| default.to_owned()).replace("{topic}", topic);
        let subject = Subject::parse(&with_name("hanzo.validation.subject", "{topic}-value"));
        // What is no name of a subject must not switch the check off.
        let subject = subject.or_else(|_| Subject::parse(&format!("{topic}-value"))).ok()?;
        let dead_letter_topic = with_name("hanzo.dead.letter.topic", "dead_letter");
        let key = value("hanzo.validation.key").filter(|key| !key.is_empty());
        Some(TopicValidation { moves_away, subject, key, dead_letter_topic })
    }
}

/// Partitions of which this broker's replica copies, or is copied, no faster than it may.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum ThrottledReplicas {
    #[default]
    None,
    All,
    Some(Vec<i32>),
}

impl ThrottledReplicas {
    /// Reads a list of `partition:broker`, or `*`.
    fn read(text: Option<&str>, broker: NodeId) -> ThrottledReplicas {
        let text = text.unwrap_or_default().trim();
        if text == "*" {
            return ThrottledReplicas::All;
        }
        let pairs = text.split(',').filter_map(|pair| pair.trim().split_once(':'));
        let here = pairs.filter(|(_, id)| id.parse() == Ok(broker.get()));
        let partitions: Vec<i32> = here.filter_map(|(partition, _)| partition.parse().ok()).collect();
        if partitions.is_empty() { ThrottledReplicas::None } else { ThrottledReplicas::Some(partitions) }
    }

    pub(super) fn has(&self, partition: PartitionIndex) -> bool {
        match self {
            ThrottledReplicas::None => false,
            ThrottledReplicas::All => true,
            ThrottledReplicas::Some(partitions) => partitions.contains(&partition.get()),
        }
    }
}

/// When a log is synced that the flush policy leaves to the operating system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FlushSettings {
    /// `flush.messages`: before so many records are acknowledged.
    pub(crate) messages: i64,
    /// `flush.ms`: before the oldest record is this old (milliseconds).
    pub(crate) ms: i64,
}

impl TopicSettings {
    /// The settings of `topic` in this image.
    pub fn of(config: &ServerConfig, static_config: &StaticConfig, image: &MetadataImage, topic: &str) -> Self {
        let resource = ConfigResource { kind: ConfigResourceType::Topic, name: topic.to_owned() };
        let slow = |key| ThrottledReplicas::read(image.configs().value(&resource, key), config.node_id);
        let validation = TopicValidation::read(topic, |key| image.configs().value(&resource, key).map(str::to_owned));
        // Only followers read the transaction and share state, whose many small batches would outweigh the state itself.
        let tail_cache_bytes_max = match topic {
            "__transaction_state" | "__share_group_state" => TRANSACTION_STATE_TAIL_CACHE_BYTES_MAX,
            _ => limits::TAIL_CACHE_BYTES_PER_PARTITION_MAX,
        };
        let topic = config_def::effective_topic_config(image, static_config, topic);
        let expiration = static_config.effective_number(image, "producer.id.expiration.ms");
        let expiration_ms = expiration.unwrap_or(config.log.producer_id_expiration.as_millis() as i64);
        TopicSettings {
            log: LogConfig { tail_cache_bytes_max, ..log_config(config, expiration_ms, &topic) },
            rules: check_rules(&topic),
            flush: FlushSettings { messages: topic.flush_messages, ms: topic.flush_ms },
            min_insync_replicas: config_def::MinInsyncReplicas::of(image, static_config, &resource.name).configured,
            is_held: image.hold_settings(&resource.name).is_some(),
            throttled_leaders: slow("leader.replication.throttled.replicas"),
            throttled_followers: slow("follower.replication.throttled.replicas"),
            validation: validation.map(Arc::new),
        }
    }
}

fn log_config(config: &ServerConfig, producer_id_expiration_ms: i64, topic: &TopicConfig) -> LogConfig {
    // A record has to be in a closed segment when its time to be compacted comes.
    let lag_max = if topic.cleanup_policy.compact { topic.max_compaction_lag_ms } else { i64::MAX };
    LogConfig {
        segment_bytes_max: u64::try_from(topic.segment_bytes).unwrap_or(u64::MAX),
        segment_ms: topic.segment_ms.min(lag_max),
        segment_jitter_ms: topic.segment_jitter_ms,
        segment_index_bytes_max: u32::try_from(topic.segment_index_bytes).unwrap_or(u32::MAX),
        index_interval_bytes: u32::try_from(topic.index_interval_bytes).unwrap_or(0),
        delete: topic.cleanup_policy.delete,
        compact: topic.cleanup_policy.compact,
        retention_ms: (topic.retention_ms >= 0).then_some(topic.retention_ms),
        retention_grace_ms: i64::try_from(config.log.retention_grace.as_millis()).unwrap_or(i64::MAX),
        retention_bytes: u64::try_from(topic.retention_bytes).ok(),
        local_retention: local_retention(topic),
        delete_retention_ms: topic.delete_retention_ms,
        producer_id_expiration_ms,
        tail_cache_bytes_max: limits::TAIL_CACHE_BYTES_PER_PARTITION_MAX,
        disk_reserve_bytes: config.disk.reserve_bytes,
        closed_aborts_max: CLOSED_ABORTS_MAX,
    }
}

/// `None` unless segments are uploaded. A broker's default may be above the topic's total retention, which then applies.
fn local_retention(topic: &TopicConfig) -> Option<LocalRetention> {
    let tiering = topic.tiering.filter(|tiering| !tiering.is_copy_disabled)?;
    let lowest = |limits: [i64; 2]| limits.into_iter().filter(|limit| *limit >= 0).min();
    Some(LocalRetention {
        ms: lowest([tiering.local_retention_ms, topic.retention_ms]),
        bytes: lowest([tiering.local_retention_bytes, topic.retention_bytes]).map(i64::unsigned_abs),
    })
}

fn check_rules(topic: &TopicConfig) -> CheckRules {
    let (compression, compression_level) = match topic.compression_type {
        CompressionType::Producer => (None, None),
        CompressionType::Uncompressed => (Some(Compression::None), None),
        CompressionType::Gzip => (Some(Compression::Gzip), Some(topic.compression_gzip_level)),
        CompressionType::Snappy => (Some(Compression::Snappy), None),
        CompressionType::Lz4 => (Some(Compression::Lz4), Some(topic.compression_lz4_level)),
        CompressionType::Zstd => (Some(Compression::Zstd), Some(topic.compression_zstd_level)),
    };
    CheckRules {
        message_bytes_max: usize::try_from(topic.max_message_bytes).unwrap_or(0),
        record_bytes_max: usize::try_from(topic.max_decompressed_message_bytes).unwrap_or(0),
        timestamp_type: match topic.message_timestamp_type {
            config_def::TimestampType::CreateTime => TimestampType::CreateTime,
            config_def::TimestampType::LogAppendTime => TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: topic.message_timestamp_before_max_ms,
        timestamp_after_max_ms: topic.message_timestamp_after_max_ms,
        keys_required: topic.cleanup_policy.compact,
        compression,
        compression_level,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttled_replicas_are_those_of_this_broker() {
        let read = |text| ThrottledReplicas::read(Some(text), NodeId(2));
        assert_eq!(read(""), ThrottledReplicas::None);
        assert_eq!(read("0:1,1:3"), ThrottledReplicas::None);
        assert_eq!(read("*"), ThrottledReplicas::All);
        assert_eq!(read("0:1, 1:2,4:2"), ThrottledReplicas::Some(vec![1, 4]));
        assert!(read("0:2").has(PartitionIndex(0)) && !read("0:2").has(PartitionIndex(1)));
    }
}
