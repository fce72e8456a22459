//! Metrics of replication and leadership that warn before partitions become unavailable.

use stream_metadata::MetadataImage;
use stream_metadata::config_def::MinInsyncReplicas;

use super::families::Families;
use super::scrape::PartitionState;
use crate::broker::Broker;
use crate::monitoring::health::min_isr::is_at_min_isr;
use crate::telemetry::partition_changes::PartitionChanges;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReplicationGauges {
    /// Of the partitions that this broker leads.
    pub(super) at_min_isr: usize,
    /// Of the partitions that this broker leads.
    pub(super) reassigning: usize,
    /// Of the whole cluster.
    pub(super) not_preferred_leaders: usize,
    pub(super) follower_lag_max: u64,
}

impl ReplicationGauges {
    pub(super) fn take(broker: &Broker, image: &MetadataImage, replicas: &[PartitionState]) -> ReplicationGauges {
        let follower_lag_max = replicas.iter().filter_map(|replica| replica.follower_lag).max().unwrap_or(0);
        let mut gauges = ReplicationGauges { follower_lag_max, ..ReplicationGauges::default() };
        for topic in image.topics().iter() {
            let min_isr = MinInsyncReplicas::of(image, &broker.static_config, &topic.name);
            for partition in topic.partitions.values() {
                gauges.not_preferred_leaders += usize::from(partition.leader != partition.replicas.first().copied());
                if partition.leader == Some(broker.node_id()) {
                    gauges.at_min_isr += usize::from(is_at_min_isr(partition, min_isr));
                    gauges.reassigning += usize::from(partition.is_reassigning());
                }
            }
        }
        gauges
    }

    pub(super) fn write(&self, families: &mut Families, changes: &PartitionChanges) {
        let help = "Partitions led by this broker whose ISR has exactly min.insync.replicas members.";
        families.gauge("kafka_at_min_isr_partitions", help, self.at_min_isr as f64);
        let help = "Partitions led by this broker that are being reassigned.";
        families.gauge("kafka_reassigning_partitions", help, self.reassigning as f64);
        let help = "Partitions of the cluster that their preferred replica does not lead.";
        families.gauge("kafka_preferred_leader_imbalance", help, self.not_preferred_leaders as f64);
        let help = "The most committed offsets that a follower on this broker lacks.";
        families.gauge("kafka_follower_max_lag", help, self.follower_lag_max as f64);
        let help = "Times that the ISR of a partition led by this broker lost a replica.";
        families.counter("kafka_isr_shrinks_total", help, changes.isr_shrinks());
        let help = "Times that the ISR of a partition led by this broker gained a replica.";
        families.counter("kafka_isr_expands_total", help, changes.isr_expands());
        let help = "Elections that may have lost committed records, while this node was the active controller.";
        families.counter("kafka_unclean_leader_elections_total", help, changes.unclean_elections());
    }
}
