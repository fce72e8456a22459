//! The broker-wide defaults that a topic needs in order to behave the same on another cluster.

use stream_catalog::{default_min_insync_replicas, topic_default};

use crate::catalog::topics::{Existing, Setting, is_same};

/// They decide which records a topic accepts and keeps. Keys that tune a broker's disks, such as `segment.bytes`, are left to the target.
const KEYS: &[&str] = &[
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.decompressed.message.bytes",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "retention.bytes",
    "retention.ms",
    "segment.ms",
    "unclean.leader.election.enable",
];
const TIERED_KEYS: &[&str] = &["local.retention.bytes", "local.retention.ms"];

/// Those that differ from the built-in default. Their source cannot tell: Kafka reports `log.retention.hours` as DEFAULT_CONFIG.
pub(super) fn settings(topic: &Existing) -> impl Iterator<Item = (&String, &Setting)> {
    let is_tiered = topic.configs.get("remote.storage.enable").is_some_and(|setting| setting.value == "true");
    topic.configs.iter().filter(move |(key, setting)| {
        let matters = KEYS.contains(&key.as_str()) || (is_tiered && TIERED_KEYS.contains(&key.as_str()));
        matters && !setting.is_own && !is_default(topic, key, &setting.value)
    })
}

fn is_default(topic: &Existing, key: &str, value: &str) -> bool {
    // Kafka's default of 1 is not exported either: it would replace our safer one.
    let follows_replicas = |factor: &usize| default_min_insync_replicas(*factor).to_string() == value;
    (key == "min.insync.replicas" && topic.replication.first().is_some_and(follows_replicas))
        || topic_default(key).is_none_or(|default| is_same(key, default, value))
}
