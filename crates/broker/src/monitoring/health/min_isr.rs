//! Partitions that refuse acks=all because their ISR is smaller than `min.insync.replicas`.

use stream_client::Finding;
use stream_metadata::config_def::MinInsyncReplicas;
use stream_metadata::{MetadataImage, PartitionImage};
use stream_types::ProblemKind;

use crate::broker::Broker;

/// Those that this broker leads: its own configuration decides what it accepts.
pub(crate) fn partitions(broker: &Broker, image: &MetadataImage) -> Vec<String> {
    let mut names = Vec::new();
    for topic in image.topics().iter() {
        for (index, partition) in &topic.partitions {
            if partition.leader == Some(broker.node_id()) && is_under_min_isr(broker, image, &topic.name, partition) {
                names.push(format!("{}-{index}", topic.name));
            }
        }
    }
    names
}

/// Whether the partition refuses acks=all, by this broker's configuration. A leader never requires more replicas than there are.
pub(crate) fn is_under_min_isr(
    broker: &Broker,
    image: &MetadataImage,
    topic: &str,
    partition: &PartitionImage,
) -> bool {
    let unproven = || image.topic(topic).map_or(0, |topic| topic.unproven_replicas(partition, &partition.replicas));
    partition.isr.len() < partition.replicas.len()
        && partition.isr.len() + unproven() < partition.replicas.len()
        && partition.isr.len() < MinInsyncReplicas::of(image, &broker.static_config, topic).for_partition(partition)
}

/// Whether one replica less in the ISR would stop acks=all. As in Kafka, that holds for every partition with a single replica.
pub(crate) fn is_at_min_isr(partition: &PartitionImage, min_insync_replicas: MinInsyncReplicas) -> bool {
    partition.isr.len() == min_insync_replicas.for_partition(partition).min(partition.replicas.len())
}

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let partitions = partitions(broker, image);
    if partitions.is_empty() {
        return Vec::new();
    }
    let message = "fewer replicas are in sync than min.insync.replicas requires";
    vec![Finding::new(ProblemKind::UnderMinIsr, "", message).with_partitions(partitions)]
}
