//! What is told of each topic, partition and group; `hanzo.metrics.partition.labels` and `hanzo.metrics.max.series` say how
//! much of it.

use std::borrow::Cow;
use std::collections::BTreeSet;

use stream_config::MetricsSettings;

use super::families::{Families, Family, Kind};
use super::scrape::{ClusterState, PartitionState};
use super::series::Series;
use super::state::partitions_by_topic;
use crate::monitoring::health::open_transactions::Blocker;
use crate::telemetry::metrics::{Metrics, RateValues, TrafficCount};

pub(super) fn write(families: &mut Families, metrics: &Metrics, state: &ClusterState, settings: MetricsSettings) {
    let mut series = Series::new(families, settings.series_max);
    write_topics(&mut series, metrics, state);
    let partitions = match settings.partition_labels {
        true => Cow::Borrowed(&state.partitions),
        false => Cow::Owned(partitions_by_topic(&state.partitions)),
    };
    write_partitions(&mut series, &partitions);
    state.group_lags.write(&mut series);
    let family = ("kafka_groups", Kind::Gauge, "Groups that this broker coordinates, by state.");
    series.family(family, state.groups.iter(), |family, (state, count)| {
        family.integer(&[("state", state)], *count as u64);
    });
    state.tiering.write(&mut series);
    super::queues::write(&mut series, &state.queues);
    state.dedup.write(&mut series);
    state.holds.write(&mut series);
    super::archive::write(&mut series, &state.archives);
    super::mirror::write(&mut series, &state.mirrors);
    let mut topics = BTreeSet::new();
    let blockers = state.open_transactions.iter();
    let blockers = blockers.filter(|blocker| settings.partition_labels || topics.insert(&blocker.partition.topic));
    write_open_transactions(&mut series, &blockers.collect::<Vec<_>>());
    if let Some(exporters) = &state.exporters {
        exporters.write(&mut series, metrics, state, &partitions);
    }
    super::client_metrics::write(&mut series, &state.client_metrics);
    series.finish();
}

fn write_topics(series: &mut Series<'_>, metrics: &Metrics, state: &ClusterState) {
    let topics = metrics.topics();
    let mut family = |name, help, value: fn(&TrafficCount) -> u64| {
        series.family((name, Kind::Counter, help), topics.iter(), |family, (topic, count, _)| {
            family.integer(&[("topic", topic)], value(count));
        });
    };
    family("kafka_topic_messages_in_total", "Records produced, by topic.", |count| count.messages_in);
    family("kafka_topic_bytes_in_total", "Bytes produced, by topic.", |count| count.bytes_in);
    family("kafka_topic_bytes_out_total", "Bytes fetched by consumers, by topic.", |count| count.bytes_out);
    let mut family = |name, help, value: fn(&RateValues) -> f64| {
        series.family((name, Kind::Gauge, help), topics.iter(), |family, (topic, _, rates)| {
            family.sample(&[("topic", topic)], value(rates));
        });
    };
    let help = "Records produced, by topic (one-minute moving rate).";
    family("kafka_topic_messages_in_per_second", help, |rates| rates.messages_in);
    let help = "Bytes produced, by topic (one-minute moving rate).";
    family("kafka_topic_bytes_in_per_second", help, |rates| rates.bytes_in);
    let help = "Bytes fetched by consumers, by topic (one-minute moving rate).";
    family("kafka_topic_bytes_out_per_second", help, |rates| rates.bytes_out);
    let family = ("kafka_topic_partitions", Kind::Gauge, "Partitions of a topic.");
    // kafka_exporter has the same name, and its dashboards add the samples up.
    let is_reported_here = state.exporters.is_none() || state.active_controller;
    series.family(family, state.topics.iter().filter(|_| is_reported_here), |family, (topic, partitions)| {
        family.integer(&[("topic", topic)], *partitions as u64);
    });
}

fn write_partitions(series: &mut Series<'_>, partitions: &[PartitionState]) {
    let mut family = |name, help, value: fn(&PartitionState) -> i64| {
        series.family((name, Kind::Gauge, help), partitions.iter(), |family, state| {
            family.of_partition(&[("topic", &state.topic)], state.partition, value(state) as f64);
        });
    };
    family("kafka_log_size_bytes", "Bytes of the partition's segments on this broker.", |p| p.size_bytes as i64);
    family("kafka_log_segments", "Segments of the partition on this broker.", |p| p.segment_count as i64);
    family("kafka_log_start_offset", "The partition's log start offset.", |p| p.log_start);
    family("kafka_high_watermark", "The offset after the partition's last committed record.", |p| p.high_watermark);
    let help = "Committed offsets that this follower lacks. No sample without lag.";
    let behind = partitions.iter().filter_map(|state| Some((state, state.follower_lag.filter(|lag| *lag > 0)?)));
    series.family(("kafka_follower_lag", Kind::Gauge, help), behind, |family, (state, lag)| {
        family.of_partition(&[("topic", &state.topic)], state.partition, lag as f64);
    });
}

/// What identifies a transaction is in values, not in labels: each transaction would start new series.
fn write_open_transactions(series: &mut Series<'_>, blockers: &[&Blocker]) {
    let mut family = |name, help, write: fn(&mut Family<'_>, &[(&str, &str)], &Blocker)| {
        series.family((name, Kind::Gauge, help), blockers.iter(), |family, blocker| {
            let number = blocker.partition.partition.to_string();
            write(family, &[("topic", blocker.partition.topic.as_str()), ("partition", &number)], blocker);
        });
    };
    let help = "Age of the oldest open transaction in a partition led here (seconds).";
    family("hanzo_open_transaction_age_seconds", help, |family, labels, open| {
        family.sample(labels, open.age_ms as f64 / 1e3);
    });
    let help = "First offset of the oldest open transaction: read_committed consumers wait there.";
    family("hanzo_open_transaction_start_offset", help, |family, labels, open| {
        family.signed(labels, open.start_offset.get());
    });
    let help = "Producer id of the oldest open transaction.";
    family("hanzo_open_transaction_producer_id", help, |family, labels, open| {
        family.signed(labels, open.producer_id.0)
    });
}
