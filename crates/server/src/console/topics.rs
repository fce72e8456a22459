//! Topics: what the metadata says of them, and what the logs on this broker hold.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use stream_http::console::{Log, Misfit, Partition, Reader, Setting, Topic, TopicRow};
use stream_metadata::config_def::{self, ConfigEntry, ConfigSource};
use stream_metadata::{PartitionImage, TopicImage};
use stream_types::{NodeId, PartitionIndex};

use super::groups;
use crate::broker::Broker;

/// Every topic, by name.
pub(super) fn rows(broker: &Broker) -> Vec<TopicRow> {
    let rates = broker.metrics.topics();
    let rates: HashMap<&str, f64> = rates.iter().map(|(name, _, rates)| (&**name, rates.messages_in)).collect();
    let image = broker.image();
    image.topics().iter().map(|topic| row(broker, topic, rates.get(&*topic.name).copied().unwrap_or(0.0))).collect()
}

fn row(broker: &Broker, topic: &TopicImage, messages_in: f64) -> TopicRow {
    let mut row = TopicRow {
        name: topic.name.to_string(),
        is_internal: topic.is_internal(),
        partitions: topic.partition_count(),
        replicas: topic.replication_factor(),
        messages_in,
        ..TopicRow::default()
    };
    for (index, partition) in &topic.partitions {
        if is_offline(broker, topic, *index, partition) {
            row.offline += 1;
        } else if partition.is_under_replicated() {
            row.under_replicated += 1;
        }
        if let Some(log) = log(broker, topic, *index) {
            row.records += u64::try_from(log.end - log.start).unwrap_or(0);
            row.bytes += log.bytes;
        }
    }
    row
}

/// Whether nobody leads the partition, or this broker should and cannot.
pub(super) fn is_offline(
    broker: &Broker,
    topic: &TopicImage,
    index: PartitionIndex,
    partition: &PartitionImage,
) -> bool {
    let cannot_serve = || broker.partitions.get(topic.id, index).is_some_and(|held| held.online_reader().is_err());
    partition.leader.is_none() || (partition.leader == Some(broker.node_id()) && cannot_serve())
}

fn log(broker: &Broker, topic: &TopicImage, index: PartitionIndex) -> Option<Log> {
    let held = broker.partitions.get(topic.id, index)?;
    let reader = held.reader()?;
    let (start, end) = (reader.log_start().get(), reader.high_watermark().get());
    Some(Log { start, end, bytes: reader.size().bytes })
}

/// One topic with all that is known of it.
pub(super) fn one(broker: &Arc<Broker>, name: &str) -> Option<Topic> {
    let image = broker.image();
    let topic = image.topic(name)?;
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect();
    let rates = broker.metrics.topics();
    let messages_in =
        rates.iter().find(|(known, _, _)| **known == *name).map_or(0.0, |(_, _, rates)| rates.messages_in);
    let partitions = topic.partitions.iter().map(|(index, partition)| Partition {
        partition: index.get(),
        leader: partition.leader.filter(|_| !is_offline(broker, topic, *index, partition)).map(NodeId::get),
        replicas: ids(&partition.replicas),
        in_sync: ids(&partition.isr),
        log: log(broker, topic, *index),
    });
    let problems = broker.problems.of(name).unwrap_or_default();
    let last_misfits = problems.last.into_iter().map(|problem| Misfit {
        at: problem.at,
        path: problem.path,
        message: problem.message,
        user: problem.sender.user,
        client_id: problem.sender.client_id,
        is_moved: problem.is_moved,
    });
    Some(Topic {
        row: row(broker, topic, messages_in),
        id: topic.id.to_string(),
        partition_list: partitions.collect(),
        configuration: config_def::describe_topic(&image, &broker.static_config, name)
            .into_iter()
            .map(setting)
            .collect(),
        readers: readers(broker, name),
        misfits: problems.count,
        last_misfits: last_misfits.collect(),
    })
}

/// What is said of a key that the topic has itself.
pub(super) const OWN: &str = "for this topic";

fn setting(entry: ConfigEntry) -> Setting {
    let source = match entry.source {
        ConfigSource::DynamicTopic => OWN,
        ConfigSource::DynamicBroker => "for this broker",
        ConfigSource::DynamicDefaultBroker => "for all brokers",
        ConfigSource::StaticBroker => "in the broker's configuration",
        _ => "default",
    };
    let is_set = entry.source != ConfigSource::Default;
    Setting { name: entry.name, value: entry.value, source, is_set, doc: entry.doc }
}

/// Groups that have committed offsets in the topic, the largest lag first.
fn readers(broker: &Arc<Broker>, topic: &str) -> Vec<Reader> {
    let mut readers = BTreeMap::<String, Reader>::new();
    for (group, position) in groups::positions(broker, |committed| &*committed.topic == topic) {
        let reader = readers.entry(group.clone()).or_insert_with(|| Reader { group, ..Reader::default() });
        reader.partitions += 1;
        reader.unknown_partitions += usize::from(position.lag.is_none());
        reader.lag = reader.lag.saturating_add(position.lag.unwrap_or(0));
    }
    let mut readers: Vec<Reader> = readers.into_values().collect();
    readers.sort_by_key(|reader| std::cmp::Reverse(reader.lag));
    readers
}
