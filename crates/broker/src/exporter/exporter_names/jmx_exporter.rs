//! The names that the JMX exporter gives Kafka's MBeans with Strimzi's rules.

use std::sync::atomic::Ordering;

use stream_store::Task;

use super::{ExporterState, Leadership};
use crate::exporter::families::{Families, Family, Kind};
use crate::exporter::process;
use crate::exporter::sampler::percentile;
use crate::exporter::scrape::{ClusterState, PartitionState};
use crate::exporter::series::Series;
use crate::exporter::tiering::TopicFigures;
use crate::telemetry::metrics::{LatencyCount, Metrics, TrafficCount};

const HELP: &str = "As in the JMX exporter (hanzo.metrics.exporter.names).";
const QUANTILES: [(&str, f64); 6] =
    [("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999)];

pub(super) fn write(
    series: &mut Series<'_>,
    exporter: &ExporterState,
    metrics: &Metrics,
    state: &ClusterState,
    logs: &[PartitionState],
) {
    write_replica_manager(series.unlimited(), metrics, state);
    write_controller(series.unlimited(), metrics, state);
    write_requests(series.unlimited(), metrics, state);
    write_io(series.unlimited(), metrics, state);
    write_groups(series.unlimited(), state);
    write_topics(series, metrics);
    write_logs(series, logs);
    write_tiering(series, state);
    let mut family =
        |name, value: fn(&Leadership) -> i64| exporter.write_partitions(series, name, HELP, |row| Some(value(row)));
    family("kafka_cluster_partition_replicascount", |row| row.replicas.into());
    family("kafka_cluster_partition_insyncreplicascount", |row| row.in_sync.into());
    family("kafka_cluster_partition_underreplicated", |row| row.is_under_replicated.into());
    family("kafka_cluster_partition_underminisr", |row| row.is_under_min_isr.into());
    family("kafka_cluster_partition_atminisr", |row| row.is_at_min_isr.into());
}

fn write_replica_manager(families: &mut Families, metrics: &Metrics, state: &ClusterState) {
    let mut gauge = |name, value: usize| families.gauge(name, HELP, value as f64);
    gauge("kafka_server_replicamanager_partitioncount", state.partitions.len());
    gauge("kafka_server_replicamanager_leadercount", state.partitions.iter().filter(|log| log.leads).count());
    gauge("kafka_server_replicamanager_underreplicatedpartitions", state.under_replicated_partitions);
    gauge("kafka_server_replicamanager_underminisrpartitioncount", state.health.under_min_isr_partitions);
    gauge("kafka_server_replicamanager_atminisrpartitioncount", state.replication.at_min_isr);
    gauge("kafka_server_replicamanager_reassigningpartitions", state.replication.reassigning);
    gauge("kafka_log_logmanager_offlinelogdirectorycount", state.offline_log_dirs);
    families.counter("kafka_server_replicamanager_isrshrinks_total", HELP, metrics.partition_changes.isr_shrinks());
    families.counter("kafka_server_replicamanager_isrexpands_total", HELP, metrics.partition_changes.isr_expands());
    families
        .family("kafka_server_replicafetchermanager_maxlag", Kind::Gauge, HELP)
        .integer(&[("clientId", "Replica")], state.replication.follower_lag_max);
}

fn write_controller(families: &mut Families, metrics: &Metrics, state: &ClusterState) {
    let mut gauge =
        |name, value: usize| families.gauge(name, HELP, if state.active_controller { value as f64 } else { 0.0 });
    gauge("kafka_controller_kafkacontroller_activecontrollercount", 1);
    gauge("kafka_controller_kafkacontroller_offlinepartitionscount", state.offline_partitions);
    gauge("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", state.replication.not_preferred_leaders);
    gauge("kafka_controller_kafkacontroller_fencedbrokercount", state.health.fenced_brokers);
    // A 0 from the other nodes would fire alerts such as "fewer than three brokers".
    let mut total = |name, value: usize| {
        let mut family = families.family(name, Kind::Gauge, HELP);
        if state.active_controller {
            family.integer(&[], value as u64);
        }
    };
    total("kafka_controller_kafkacontroller_activebrokercount", state.brokers);
    total("kafka_controller_kafkacontroller_globaltopiccount", state.topics.len());
    total("kafka_controller_kafkacontroller_globalpartitioncount", state.topics.iter().map(|(_, count)| count).sum());
    let elections = metrics.partition_changes.unclean_elections();
    families.counter("kafka_controller_controllerstats_uncleanleaderelections_total", HELP, elections);

    let mut gauge = |name, value: i64| families.gauge(name, HELP, value as f64);
    gauge("kafka_server_raftmetrics_current_leader", state.quorum.leader_id.into());
    gauge("kafka_server_raftmetrics_current_epoch", state.quorum.epoch.into());
    gauge("kafka_server_raftmetrics_high_watermark", state.quorum.high_watermark);
    gauge("kafka_server_raftmetrics_log_end_offset", state.quorum.log_end_offset);
    gauge("kafka_server_raftmetrics_number_of_voters", state.quorum.voters as i64);
    gauge("kafka_server_raftmetrics_number_of_observers", state.quorum.observers as i64);
}

fn write_requests(families: &mut Families, metrics: &Metrics, state: &ClusterState) {
    let mut family = families.family("kafka_network_requestmetrics_requests_total", Kind::Counter, HELP);
    metrics.requests().for_each(|(api, count)| family.integer(&[("request", api)], count));
    let mut family = families.family("kafka_network_requestmetrics_errors_total", Kind::Counter, HELP);
    metrics
        .errors()
        .for_each(|(api, error, count)| family.integer(&[("request", api), ("error", error.name())], count));
    let errors = |wanted| metrics.errors().filter(|(api, ..)| *api == wanted).map(|(.., count)| count).sum();
    families.counter("kafka_server_brokertopicmetrics_failedproducerequests_total", HELP, errors("Produce"));
    families.counter("kafka_server_brokertopicmetrics_failedfetchrequests_total", HELP, errors("Fetch"));
    let mut family = families.family("kafka_network_requestmetrics_totaltimems", Kind::Gauge, HELP);
    metrics.latencies().for_each(|(api, latency)| write_quantiles(&mut family, &[("request", api)], &latency));
    let mut family = families.family("kafka_network_requestmetrics_totaltimems_count", Kind::Counter, HELP);
    metrics.latencies().for_each(|(api, latency)| family.integer(&[("request", api)], latency.counts.iter().sum()));
    let mut family = families.family("kafka_server_delayedoperationpurgatory_purgatorysize", Kind::Gauge, HELP);
    for (operation, count) in &state.waiting {
        family.integer(&[("delayedOperation", operation)], *count as u64);
    }
    let sessions = &state.fetch_sessions;
    let mut gauge = |name, value: usize| families.gauge(name, HELP, value as f64);
    gauge("kafka_server_fetchsessioncache_numincrementalfetchsessions", sessions.consumers + sessions.followers);
    gauge("kafka_server_fetchsessioncache_numincrementalfetchpartitionscached", sessions.partitions);
    families.counter("kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total", HELP, sessions.evictions);
}

fn write_io(families: &mut Families, metrics: &Metrics, state: &ClusterState) {
    let connections = metrics.connections.load(Ordering::Relaxed);
    families.gauge("kafka_server_socket_server_metrics_connection_count", HELP, connections as f64);
    families.gauge("kafka_network_socketserver_memorypoolused", HELP, state.memory.requests as f64);
    let ((opened, received, sent), flushes) = (metrics.network(), metrics.flushes.count());
    let logins = |result: usize| metrics.authentications().map(|(_, counts)| counts[result]).sum();
    let mut counter = |name, value| families.counter(name, HELP, value);
    counter("kafka_server_socket_server_metrics_connection_creation_total", opened);
    counter("kafka_server_socket_server_metrics_incoming_byte_total", received);
    counter("kafka_server_socket_server_metrics_outgoing_byte_total", sent);
    counter("kafka_server_socket_server_metrics_successful_authentication_total", logins(0));
    counter("kafka_server_socket_server_metrics_failed_authentication_total", logins(1));
    counter("kafka_log_logflushstats_logflushrateandtimems_count", flushes.counts.iter().sum());
    write_quantiles(
        &mut families.family("kafka_log_logflushstats_logflushrateandtimems", Kind::Gauge, HELP),
        &[],
        &flushes,
    );
    let disk = process::disk_bytes();
    let mut family = families.family("kafka_server_kafkaserver_linux_disk_read_bytes", Kind::Gauge, HELP);
    disk.into_iter().for_each(|(read, _)| family.integer(&[], read));
    let mut family = families.family("kafka_server_kafkaserver_linux_disk_write_bytes", Kind::Gauge, HELP);
    disk.into_iter().for_each(|(_, written)| family.integer(&[], written));
}

/// In milliseconds, and 0 without recent requests, as in Kafka.
fn write_quantiles(family: &mut Family<'_>, labels: &[(&str, &str)], latency: &LatencyCount) {
    for (quantile, part) in QUANTILES {
        let seconds = percentile(&latency.recent, part).max(0.0);
        family.sample(&[labels, &[("quantile", quantile)]].concat(), (f64::from(seconds) * 1e6).round() / 1e3);
    }
}

fn write_groups(families: &mut Families, state: &ClusterState) {
    let mut gauge = |name, is_counted: fn(&str) -> bool| {
        let counts = state.groups.iter().filter(|(state, _)| is_counted(state)).map(|(_, count)| *count);
        families.gauge(name, HELP, counts.sum::<usize>() as f64);
    };
    gauge("kafka_coordinator_group_groupmetadatamanager_numgroups", |_| true);
    gauge("kafka_coordinator_group_groupmetadatamanager_numgroupsstable", |state| state == "Stable");
    gauge("kafka_coordinator_group_groupmetadatamanager_numgroupsempty", |state| state == "Empty");
    gauge("kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance", |state| {
        state == "PreparingRebalance"
    });
    gauge("kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance", |state| {
        state == "CompletingRebalance"
    });
}

fn write_topics(series: &mut Series<'_>, metrics: &Metrics) {
    let (totals, topics, requests) = (metrics.totals(), metrics.topics(), metrics.topic_requests());
    // As in Kafka, the sample without a topic is the broker's total.
    let mut family = |name, value: fn(&TrafficCount) -> u64| {
        let rows = [(None, &totals)]
            .into_iter()
            .chain(topics.iter().map(|(topic, count, _)| (Some(("topic", &**topic)), count)));
        series.family((name, Kind::Counter, HELP), rows, |family, (label, count)| {
            family.integer(label.as_slice(), value(count))
        });
    };
    family("kafka_server_brokertopicmetrics_messagesin_total", |count| count.messages_in);
    family("kafka_server_brokertopicmetrics_bytesin_total", |count| count.bytes_in);
    family("kafka_server_brokertopicmetrics_bytesout_total", |count| count.bytes_out);
    let family = ("kafka_server_brokertopicmetrics_totalproducerequests_total", Kind::Counter, HELP);
    series.family(family, requests.iter(), |family, (topic, appends, _)| family.integer(&[("topic", topic)], *appends));
    let family = ("kafka_server_brokertopicmetrics_totalfetchrequests_total", Kind::Counter, HELP);
    series.family(family, requests.iter(), |family, (topic, _, reads)| family.integer(&[("topic", topic)], *reads));
}

fn write_logs(series: &mut Series<'_>, logs: &[PartitionState]) {
    let mut family = |name, value: fn(&PartitionState) -> Option<f64>| {
        let known = logs.iter().filter_map(|log| Some((log, value(log)?)));
        series.family((name, Kind::Gauge, HELP), known, |family, (log, value)| {
            family.of_partition(&[("topic", &log.topic)], log.partition, value);
        });
    };
    family("kafka_log_log_size", |log| Some(log.size_bytes as f64));
    family("kafka_log_log_numlogsegments", |log| Some(log.segment_count as f64));
    family("kafka_log_log_logstartoffset", |log| Some(log.log_start as f64));
    family("kafka_log_log_logendoffset", |log| Some(log.log_end as f64));
    family("kafka_server_fetcherlagmetrics_consumerlag", |log| log.follower_lag.map(|lag| lag as f64));
}

fn write_tiering(series: &mut Series<'_>, state: &ClusterState) {
    let mut gauge = |name, value: fn(&TopicFigures) -> u64| {
        series.family((name, Kind::Gauge, HELP), state.tiering.topics.iter(), |family, (topic, figures)| {
            family.integer(&[("topic", topic)], value(figures));
        });
    };
    gauge("kafka_server_brokertopicmetrics_remotelogsizebytes", |topic| topic.bytes);
    gauge("kafka_server_brokertopicmetrics_remotelogmetadatacount", |topic| topic.segments);
    gauge("kafka_server_brokertopicmetrics_remotecopylagbytes", |topic| topic.lag_bytes);
    gauge("kafka_server_brokertopicmetrics_remotecopylagsegments", |topic| topic.lag_segments);
    let mut counter = |name, value| series.unlimited().counter(name, HELP, value);
    counter("kafka_server_brokertopicmetrics_remotecopybytes_total", state.tiering.uploaded_bytes.unwrap_or(0));
    counter("kafka_server_brokertopicmetrics_remotecopyerrors_total", state.store.errors_of(Task::Tier));
    counter("kafka_server_brokertopicmetrics_remotefetchbytes_total", state.remote_reads.bytes);
    counter("kafka_server_brokertopicmetrics_remotefetchrequests_total", state.remote_reads.requests);
    counter("kafka_server_brokertopicmetrics_remotefetcherrors_total", state.store.errors_of(Task::Read));
}
