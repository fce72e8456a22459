//! Our signals under the names of Kafka's usual exporters (`hanzo.metrics.exporter.names`). docs/reference/migration.md lists them.
//!
//! Their dashboards add samples up, so exactly one node reports each fact of the cluster: a partition's leader, a group's coordinator,
//! and otherwise the active controller.

mod jmx_exporter;
mod kafka_exporter;

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_config::Listener;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::MinInsyncReplicas;
use stream_types::NodeId;

use super::families::Kind;
use super::scrape::{ClusterState, PartitionState};
use super::series::Series;
use crate::broker::Broker;
use crate::monitoring::health::min_isr::{is_at_min_isr, is_under_min_isr};
use crate::telemetry::metrics::Metrics;

/// What only these names need.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ExporterState {
    node_id: NodeId,
    /// The first advertised listener.
    address: Option<String>,
    /// Unhealthy ones first, so that `hanzo.metrics.max.series` hides no alert.
    partitions: Vec<Leadership>,
    members: BTreeMap<Box<str>, usize>,
}

/// A partition that this node reports.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Leadership {
    topic: Arc<str>,
    index: i32,
    leader: i32,
    replicas: i32,
    in_sync: i32,
    is_preferred: bool,
    is_under_replicated: bool,
    is_under_min_isr: bool,
    is_at_min_isr: bool,
    /// The log start and the high watermark, if the log is open here.
    offsets: Option<(i64, i64)>,
}

impl ExporterState {
    pub(super) fn take(broker: &Broker, image: &MetadataImage, is_active_controller: bool) -> Option<ExporterState> {
        broker.config.metrics.exporter_names.then(|| ExporterState {
            node_id: broker.node_id(),
            address: broker.config.advertised_listeners.first().map(|Listener { endpoint, .. }| endpoint.to_string()),
            partitions: leaderships(broker, image, is_active_controller),
            members: broker.groups.member_counts(),
        })
    }

    pub(super) fn write(
        &self,
        series: &mut Series<'_>,
        metrics: &Metrics,
        state: &ClusterState,
        logs: &[PartitionState],
    ) {
        kafka_exporter::write(series, self, &state.group_lags);
        jmx_exporter::write(series, self, metrics, state, logs);
    }

    fn write_partitions(
        &self,
        series: &mut Series<'_>,
        name: &'static str,
        help: &'static str,
        value: impl Fn(&Leadership) -> Option<i64>,
    ) {
        let known = self.partitions.iter().filter_map(|row| Some((row, value(row)?)));
        series.family((name, Kind::Gauge, help), known, |family, (row, value)| {
            family.of_partition(&[("topic", &row.topic)], Some(row.index), value as f64);
        });
    }
}

/// Without partition labels, only the under-replicated partitions: alerts need those.
fn leaderships(broker: &Broker, image: &MetadataImage, is_active_controller: bool) -> Vec<Leadership> {
    let mut rows = Vec::new();
    for topic in image.topics().iter() {
        let min_isr = MinInsyncReplicas::of(image, &broker.static_config, &topic.name);
        for (index, partition) in &topic.partitions {
            let is_reported_here = partition.leader.map_or(is_active_controller, |leader| leader == broker.node_id());
            if !is_reported_here || !(broker.config.metrics.partition_labels || partition.is_under_replicated()) {
                continue;
            }
            let replica = partition.leader.and_then(|_| broker.partitions.get(topic.id, *index));
            let log = replica.as_ref().and_then(|replica| replica.reader());
            rows.push(Leadership {
                topic: Arc::clone(&topic.name),
                index: index.get(),
                leader: partition.leader.map_or(-1, NodeId::get),
                replicas: partition.replicas.len() as i32,
                in_sync: partition.isr.len() as i32,
                is_preferred: partition.leader == partition.replicas.first().copied(),
                is_under_replicated: partition.is_under_replicated(),
                is_under_min_isr: is_under_min_isr(broker, image, &topic.name, partition),
                is_at_min_isr: partition.leader.is_some() && is_at_min_isr(partition, min_isr),
                offsets: log.map(|log| (log.log_start().get(), log.high_watermark().get())),
            });
        }
    }
    rows.sort_by_key(|row| (!row.is_under_min_isr, !row.is_under_replicated));
    rows
}
