//! The names of kafka_exporter. `kafka_brokers` and `kafka_topic_partitions` are ours too.

use super::{ExporterState, Leadership};
use crate::exporter::families::Kind;
use crate::exporter::lag::LagMetrics;
use crate::exporter::series::Series;

const HELP: &str = "As in kafka_exporter (hanzo.metrics.exporter.names).";

pub(super) fn write(series: &mut Series<'_>, state: &ExporterState, lags: &LagMetrics) {
    series.family(("kafka_broker_info", Kind::Gauge, HELP), state.address.iter(), |family, address| {
        family.integer(&[("address", address), ("id", &state.node_id.to_string())], 1);
    });

    let mut family = |name, value: fn(&Leadership) -> Option<i64>| state.write_partitions(series, name, HELP, value);
    family("kafka_topic_partition_oldest_offset", |row| row.offsets.map(|(log_start, _)| log_start));
    family("kafka_topic_partition_current_offset", |row| row.offsets.map(|(_, high_watermark)| high_watermark));
    family("kafka_topic_partition_leader", |row| Some(row.leader.into()));
    family("kafka_topic_partition_leader_is_preferred", |row| Some(row.is_preferred.into()));
    family("kafka_topic_partition_replicas", |row| Some(row.replicas.into()));
    family("kafka_topic_partition_in_sync_replica", |row| Some(row.in_sync.into()));
    family("kafka_topic_partition_under_replicated_partition", |row| Some(row.is_under_replicated.into()));

    let mut family = |name, lags: &LagMetrics, value: fn(i64, u64) -> f64| {
        let (rows, total) = lags.lags();
        series.part_of_family((name, Kind::Gauge, HELP), total, rows, |family, (row, lag)| {
            let labels = [("consumergroup", &*row.group), ("topic", &*row.topic)];
            family.of_partition(&labels, row.partition, value(row.committed, lag));
        });
    };
    family("kafka_consumergroup_lag", lags, |_, lag| lag as f64);
    family("kafka_consumergroup_lag_sum", lags.by_topic(), |_, lag| lag as f64);
    family("kafka_consumergroup_current_offset", lags, |committed, _| committed as f64);
    family("kafka_consumergroup_current_offset_sum", lags.by_topic(), |committed, _| committed as f64);
    series.family(
        ("kafka_consumergroup_members", Kind::Gauge, HELP),
        state.members.iter(),
        |family, (group, count)| {
            family.integer(&[("consumergroup", group)], *count as u64);
        },
    );
}
