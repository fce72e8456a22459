//! The partitions, replicas and configuration with which each internal topic is created.

use stream_catalog::dead_letter_retention_ms;
use stream_metadata::ConfigResource;
use stream_metadata::commands::{NewTopic, SCHEMAS_REPLICATION_FACTOR, undrained_brokers};
use stream_metadata::config_def::DEAD_LETTER_ENABLE_KEY;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_types::PartitionIndex;

use crate::context::Context;
use crate::coordinators::shards::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};

/// Room for the headers that a dead letter has in addition to its record (bytes).
const DEAD_LETTER_HEADERS_BYTES: i32 = 64 * 1024;
/// 90 days, as the standard keeps its audit log.
const AUDIT_RETENTION_MS: i64 = 90 * 24 * 60 * 60 * 1000;

/// As Kafka creates it.
pub(super) fn offsets(context: &Context) -> NewTopic {
    let offsets = &context.config.offsets;
    let configs = [("segment.bytes", offsets.segment_bytes.to_string()), ("compression.type", "producer".to_owned())];
    compacted(context, NewTopic::new(OFFSETS_TOPIC, offsets.num_partitions, offsets.replication_factor), configs)
}

/// As Kafka creates it. A leader never requires more in-sync replicas than its partition has.
pub(super) fn transactions(context: &Context) -> NewTopic {
    let transactions = &context.config.transactions;
    let configs = [
        ("segment.bytes", transactions.segment_bytes.to_string()),
        ("compression.type", "uncompressed".to_owned()),
        ("min.insync.replicas", transactions.min_isr.to_string()),
        ("unclean.leader.election.enable", "false".to_owned()),
    ];
    let topic = NewTopic::new(TRANSACTIONS_TOPIC, transactions.num_partitions, transactions.replication_factor);
    compacted(context, topic, configs)
}

/// As Kafka creates it. Only its coordinator deletes records, whatever the broker's defaults.
pub(super) fn share_state(context: &Context) -> NewTopic {
    let share = &context.config.share_state;
    let configs = [
        ("cleanup.policy", "delete".to_owned()),
        ("retention.ms", "-1".to_owned()),
        ("retention.bytes", "-1".to_owned()),
        ("segment.bytes", share.segment_bytes.to_string()),
        ("compression.type", "producer".to_owned()),
        ("min.insync.replicas", share.min_isr.to_string()),
    ];
    growing(context, NewTopic::new(SHARE_STATE_TOPIC, share.num_partitions, share.replication_factor), configs)
}

pub(super) fn schemas(context: &Context) -> NewTopic {
    compacted(context, NewTopic::new(SCHEMAS_TOPIC, 1, SCHEMAS_REPLICATION_FACTOR as i16), [])
}

pub(super) fn audit(context: &Context, name: &str) -> NewTopic {
    let configs = vec![
        ("cleanup.policy".to_owned(), Some("delete".to_owned())),
        ("retention.ms".to_owned(), Some(AUDIT_RETENTION_MS.to_string())),
    ];
    NewTopic { configs, partition_count: 1, ..context.default_topic(name) }
}

pub(super) fn share_dead_letters(context: &Context, name: &str, source: &str) -> NewTopic {
    let mut new = dead_letters(context, name, source);
    new.configs.push((DEAD_LETTER_ENABLE_KEY.to_owned(), Some("true".to_owned())));
    new
}

/// A dead letter is the only copy of an acknowledged record: its topic is as durable as the source, and takes records as large.
pub(super) fn dead_letters(context: &Context, name: &str, source: &str) -> NewTopic {
    let image = context.image();
    let mut new = NewTopic { partition_count: 1, ..context.default_topic(name) };
    let partition = image.topic(source).and_then(|topic| topic.partition(PartitionIndex(0)));
    let replicas = partition.map_or(1, |found| found.replicas.len().saturating_sub(found.removing_replicas.len()));
    // The source may still list a broker that was unregistered.
    let replicas = replicas.min(image.brokers().count());
    if replicas > 1 {
        new.replication_factor = context.replication_factor_of_at_least(replicas);
    }
    new.configs.push(("retention.ms".to_owned(), Some(dead_letter_retention_ms(name).to_string())));
    let resource = ConfigResource::topic(source);
    let limit = image.configs().value(&resource, "max.message.bytes").and_then(|text| text.parse::<i32>().ok());
    let default = context.static_config.effective_number(&image, "message.max.bytes").unwrap_or(0);
    if let Some(limit) = limit.filter(|limit| i64::from(*limit) > default) {
        let limit = limit.saturating_add(DEAD_LETTER_HEADERS_BYTES);
        new.configs.push(("max.message.bytes".to_owned(), Some(limit.to_string())));
    }
    new
}

fn compacted(
    context: &Context,
    topic: NewTopic,
    configs: impl IntoIterator<Item = (&'static str, String)>,
) -> NewTopic {
    growing(context, topic, [("cleanup.policy", "compact".to_owned())].into_iter().chain(configs))
}

/// The topic has no more replicas than there are registered brokers. It grows when more of them join.
fn growing(context: &Context, topic: NewTopic, configs: impl IntoIterator<Item = (&'static str, String)>) -> NewTopic {
    let brokers = i16::try_from(undrained_brokers(&context.image()).count()).unwrap_or(i16::MAX).max(1);
    NewTopic {
        configs: configs.into_iter().map(|(key, value)| (key.to_owned(), Some(value))).collect(),
        replication_factor: topic.replication_factor.min(brokers),
        ..topic
    }
}
