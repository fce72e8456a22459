//! The names, types and help texts of all metrics, and how they are written. docs/metrics.md lists the same.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use stream_config::MetricsSettings;
use stream_store::read::ReadStats;

use super::backup::BackupMetrics;
use super::dedup::DedupMetrics;
use super::exporter_names::ExporterState;
use super::families::{Families, Kind};
use super::health::HealthGauges;
use super::lag::LagMetrics;
use super::memory::MemoryMetrics;
use super::replication::ReplicationGauges;
use super::retention_groups::HoldMetrics;
use super::scrub::ScrubMetrics;
use super::store::StoreMetrics;
use super::tiering::TieringMetrics;
use super::{entities, process, remote_reads};
use crate::features::client_metrics::ClientMetricsSnapshot;
use crate::fetch_sessions::FetchSessionStats;
use crate::monitoring::health::open_transactions::Blocker;
use crate::security::audit::AuditCount;
use crate::telemetry::metrics::{LATENCY_BOUNDS, Metrics};

/// What a scrape asks of the broker, apart from its counters: computed at that moment from what is in memory.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct ClusterState {
    /// `hanzo.flush.policy`
    pub(crate) flush_policy: &'static str,
    /// Whether this node is the active controller.
    pub(crate) active_controller: bool,
    /// Brokers that are registered and not fenced.
    pub(crate) brokers: usize,
    /// Unhealthy states.
    pub(crate) health: HealthGauges,
    pub(crate) replication: ReplicationGauges,
    /// None without `hanzo.metrics.exporter.names`.
    pub(crate) exporters: Option<ExporterState>,
    /// Errors and lag of the object store.
    pub(crate) store: StoreMetrics,
    /// Downloads from tiered storage.
    pub(crate) remote_reads: ReadStats,
    pub(crate) fetch_sessions: FetchSessionStats,
    pub(crate) queues: crate::features::share::QueueMetrics,
    /// None without capture.
    pub(crate) capture: Option<stream_capture::Stats>,
    /// None without REST produce.
    pub(crate) rest: Option<stream_capture::RestStats>,
    /// Topics of the cluster, and how many partitions they have.
    pub(crate) topics: Vec<(Box<str>, usize)>,
    /// Uploads to tiered storage.
    pub(crate) tiering: TieringMetrics,
    pub(crate) dedup: DedupMetrics,
    pub(crate) holds: HoldMetrics,
    /// Versions of schemas in the registry.
    pub(crate) schemas: usize,
    /// Partitions that this broker leads and that have fewer in-sync replicas than replicas.
    pub(crate) under_replicated_partitions: usize,
    /// Partitions of the cluster without a leader, and of this broker in failed directories.
    pub(crate) offline_partitions: usize,
    /// Log directories that failed.
    pub(crate) offline_log_dirs: usize,
    /// Partitions with a replica on this broker.
    pub(crate) partitions: Vec<PartitionState>,
    /// What the file systems of the log directories said last.
    pub(crate) log_dirs: Vec<LogDirState>,
    /// `hanzo.disk.reserve.bytes` and the headroom of priority topics.
    pub(crate) disk_reserve_bytes: u64,
    /// Bytes of set-aside records, by log directory.
    pub(crate) set_aside: Vec<(String, u64)>,
    /// The metadata quorum.
    pub(crate) quorum: QuorumState,
    /// Requests that wait, by what is delayed.
    pub(crate) waiting: Vec<(&'static str, usize)>,
    /// How far the groups are behind that this broker coordinates.
    pub(crate) group_lags: LagMetrics,
    /// The oldest open transaction of each partition that this broker leads, the oldest first.
    pub(crate) open_transactions: Vec<Blocker>,
    /// Groups that this broker coordinates, counted by state.
    pub(crate) groups: Vec<(Box<str>, usize)>,
    /// Connections that were refused, by the limit that they were above.
    pub(crate) refused_connections: Vec<(&'static str, u64)>,
    /// Records that did not fit their schema, by topic.
    pub(crate) misfits: Vec<(Arc<str>, u64)>,
    /// The mirror topics.
    pub(crate) mirrors: super::mirror::MirrorMetrics,
    /// The archived topics.
    pub(crate) archives: Vec<super::archive::ArchivedTopic>,
    /// The age and size of backups.
    pub(crate) backup: BackupMetrics,
    /// The progress of the scrub.
    pub(crate) scrub: ScrubMetrics,
    pub(crate) client_metrics: ClientMetricsSnapshot,
    /// What the audit trail has seen.
    pub(crate) audit: AuditCount,
    /// What the broker's memory is used for now.
    pub(crate) memory: MemoryMetrics,
    /// Listeners that speak TLS, and when their certificates end (seconds since 1970).
    pub(crate) certificate_ends: Vec<(Box<str>, i64)>,
}

/// One replica on this broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PartitionState {
    /// The topic's name.
    pub(crate) topic: Box<str>,
    /// The partition's number; `None` where a topic's partitions are taken together.
    pub(crate) partition: Option<i32>,
    /// Whether this broker leads it.
    pub(crate) leads: bool,
    /// Bytes of its segments.
    pub(crate) size_bytes: u64,
    /// How many they are.
    pub(crate) segment_count: usize,
    /// Its first offset.
    pub(crate) log_start: i64,
    /// The offset after its last committed record.
    pub(crate) high_watermark: i64,
    pub(crate) log_end: i64,
    /// None unless this broker follows.
    pub(crate) follower_lag: Option<u64>,
}

/// A log directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LogDirState {
    /// Its path.
    pub(crate) path: Box<str>,
    /// Size of its file system.
    pub(crate) total_bytes: u64,
    /// What may still be written.
    pub(crate) free_bytes: u64,
    /// Whether producers are refused.
    pub(crate) is_full: bool,
    pub(crate) is_hung: bool,
    /// Whether it has stalled within the last minute.
    pub(crate) is_slow: bool,
}

/// The metadata quorum as this node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct QuorumState {
    /// Who leads; -1 for nobody.
    pub(crate) leader_id: i32,
    /// The Raft term.
    pub(crate) epoch: i32,
    /// First offset that is not committed.
    pub(crate) high_watermark: i64,
    /// First offset that is not in this node's log.
    pub(crate) log_end_offset: i64,
    /// How many vote.
    pub(crate) voters: usize,
    /// How many only follow.
    pub(crate) observers: usize,
    /// How far each node is behind; on the leader only.
    pub(crate) replica_lags: Vec<(i32, u64)>,
}

/// Writes every family. Those without a label are always there, even at 0.
pub(super) fn write(families: &mut Families, metrics: &Metrics, state: &ClusterState, settings: MetricsSettings) {
    write_info(families, state);
    write_traffic(families, metrics);
    write_cluster(families, state);
    state.health.write(families);
    state.replication.write(families, &metrics.partition_changes);
    state.store.write(families);
    remote_reads::write(families, &state.remote_reads);
    state.backup.write(families);
    state.scrub.write(families);
    super::capture::write(families, state.capture.as_ref());
    super::rest::write(families, state.rest.as_ref());
    write_quorum(families, &state.quorum);
    write_log_dirs(families, state);
    entities::write(families, metrics, state, settings);
    write_requests(families, metrics, state);
    write_network(families, metrics, state);
    super::fetch_sessions::write(families, &state.fetch_sessions);
    write_misfits(families, &state.misfits);
    write_audit(families, &state.audit);
    process::write(families);
}

fn write_info(families: &mut Families, state: &ClusterState) {
    families
        .family("hanzo_build_info", Kind::Gauge, "Always 1; the label is the running version.")
        .integer(&[("version", env!("CARGO_PKG_VERSION"))], 1);
    families
        .family("hanzo_flush_policy", Kind::Gauge, "Always 1; the label is the fsync policy (hanzo.flush.policy).")
        .integer(&[("policy", state.flush_policy)], 1);
}

fn write_traffic(families: &mut Families, metrics: &Metrics) {
    let (totals, rates) = (metrics.totals(), metrics.rates());
    let in_rate = "Records produced (per second, one-minute moving rate).";
    families.gauge("kafka_messages_in_per_sec", in_rate, rates.messages_in);
    families.counter("kafka_messages_in_total", "Records produced.", totals.messages_in);
    let in_rate = "Bytes produced (per second, one-minute moving rate).";
    families.gauge("kafka_bytes_in_per_sec", in_rate, rates.bytes_in);
    families.counter("kafka_bytes_in_total", "Bytes produced.", totals.bytes_in);
    let out_rate = "Bytes fetched by consumers (per second, one-minute moving rate).";
    families.gauge("kafka_bytes_out_per_sec", out_rate, rates.bytes_out);
    families.counter("kafka_bytes_out_total", "Bytes fetched by consumers.", totals.bytes_out);
}

fn write_cluster(families: &mut Families, state: &ClusterState) {
    let mut gauge = |name, help, value: usize| families.gauge(name, help, value as f64);
    gauge(
        "kafka_under_replicated_partitions",
        "Under-replicated partitions led by this broker; replicas that a reassignment is adding do not count.",
        state.under_replicated_partitions,
    );
    gauge(
        "kafka_offline_partitions",
        "Partitions without a leader, or in a failed log directory.",
        state.offline_partitions,
    );
    gauge(
        "kafka_offline_log_directories",
        "Log directories of this broker that failed, or are missing.",
        state.offline_log_dirs,
    );
    gauge("kafka_active_controller", "1 on the active controller, else 0.", usize::from(state.active_controller));
    gauge("kafka_brokers", "Brokers that are registered and not fenced.", state.brokers);
    gauge("kafka_topics", "Topics of the cluster.", state.topics.len());
    gauge("kafka_partitions", "Partitions with a replica on this broker.", state.partitions.len());
    let leaders = state.partitions.iter().filter(|partition| partition.leads).count();
    gauge("kafka_leader_partitions", "Partitions that this broker leads.", leaders);
    gauge("schema_registry_schemas_total", "Schemas in this broker's replica of the schema registry.", state.schemas);
}

fn write_quorum(families: &mut Families, quorum: &QuorumState) {
    let mut gauge = |name, help, value: i64| families.family(name, Kind::Gauge, help).signed(&[], value);
    gauge("kafka_quorum_leader_id", "The active controller; -1 for none.", quorum.leader_id.into());
    gauge("kafka_quorum_epoch", "The metadata quorum's epoch: it grows with each election.", quorum.epoch.into());
    let help = "The metadata log's high watermark.";
    gauge("kafka_quorum_high_watermark", help, quorum.high_watermark);
    let help = "The metadata log's end offset on this node.";
    gauge("kafka_quorum_log_end_offset", help, quorum.log_end_offset);
    gauge("kafka_quorum_voters", "Voters in the metadata quorum.", quorum.voters as i64);
    gauge("kafka_quorum_observers", "Observers of the metadata quorum.", quorum.observers as i64);
    let help = "A node's lag behind the metadata log (records); reported by the active controller only.";
    let mut family = families.family("kafka_quorum_replica_lag", Kind::Gauge, help);
    for (replica, lag) in &quorum.replica_lags {
        family.integer(&[("replica", &replica.to_string())], *lag);
    }
}

fn write_log_dirs(families: &mut Families, state: &ClusterState) {
    let mut family = |name, help, value: fn(&LogDirState) -> u64| {
        let mut family = families.family(name, Kind::Gauge, help);
        for dir in &state.log_dirs {
            family.integer(&[("directory", &dir.path)], value(dir));
        }
    };
    let help = "Size of the log directory's file system.";
    family("hanzo_log_directory_size_bytes", help, |dir| dir.total_bytes);
    let help = "Usable space on the log directory's file system.";
    family("hanzo_log_directory_free_bytes", help, |dir| dir.free_bytes);
    let help = "1 while produce requests are rejected because the log directory is full, else 0.";
    family("hanzo_log_directory_full", help, |dir| dir.is_full.into());
    let help = "1 while a disk operation in the log directory exceeds hanzo.disk.timeout.ms, else 0.";
    family("hanzo_log_directory_hung", help, |dir| dir.is_hung.into());
    let help = "1 for a minute after a disk operation in the log directory took 3 seconds or more, else 0.";
    family("hanzo_log_directory_slow", help, |dir| dir.is_slow.into());
    let help = "The log directory counts as full below this many free bytes.";
    families.gauge("hanzo_disk_reserve_bytes", help, state.disk_reserve_bytes as f64);
    let help = "Size of the records that truncation, recovery or repair have set aside in the log directory.";
    let mut family = families.family("hanzo_log_set_aside_bytes", Kind::Gauge, help);
    for (directory, bytes) in &state.set_aside {
        family.integer(&[("directory", directory)], *bytes);
    }
}

fn write_requests(families: &mut Families, metrics: &Metrics, state: &ClusterState) {
    let mut family = families.family("kafka_requests_total", Kind::Counter, "Requests, by API.");
    for (api, requests) in metrics.requests() {
        family.integer(&[("api", api)], requests);
    }
    let help = "Request latency, from reading the request until its response is ready, including waits for data or group \
         members (seconds).";
    let mut family = families.family("kafka_request_duration_seconds", Kind::Histogram, help);
    for (api, latency) in metrics.latencies() {
        family.histogram(&[("api", api)], &LATENCY_BOUNDS, &latency.counts, latency.seconds);
    }
    let mut family = families.family(
        "kafka_request_errors_total",
        Kind::Counter,
        "Errors in responses, by API and Kafka's error name.",
    );
    for (api, error, count) in metrics.errors() {
        family.integer(&[("api", api), ("error", error.name())], count);
    }
    let help = "Delayed requests (purgatory): waiting for data, for replication, or for group members.";
    let mut family = families.family("kafka_purgatory_requests", Kind::Gauge, help);
    for (operation, count) in &state.waiting {
        family.integer(&[("operation", operation)], *count as u64);
    }
    let (flushes, help) = (metrics.flushes.count(), "Latency of log fsyncs (seconds).");
    families.family("kafka_log_flush_duration_seconds", Kind::Histogram, help).histogram(
        &[],
        &LATENCY_BOUNDS,
        &flushes.counts,
        flushes.seconds,
    );
}

fn write_network(families: &mut Families, metrics: &Metrics, state: &ClusterState) {
    let (opened, received, sent) = metrics.network();
    let connections = metrics.connections.load(Ordering::Relaxed);
    families.gauge("kafka_connections", "Open connections.", connections as f64);
    families.counter("kafka_connections_total", "Connections that were accepted.", opened);
    let unknown = metrics.unauthenticated.load(Ordering::Relaxed);
    let help = "Open connections on SASL listeners that have not authenticated yet.";
    families.gauge("kafka_unauthenticated_connections", help, unknown as f64);
    let help = "Authentications over SASL and HTTP, by mechanism and result (success, failure).";
    let mut family = families.family("kafka_authentications_total", Kind::Counter, help);
    for (mechanism, [successes, failures]) in metrics.authentications() {
        family.integer(&[("mechanism", mechanism), ("result", "success")], successes);
        family.integer(&[("mechanism", mechanism), ("result", "failure")], failures);
    }
    let help = "Connections rejected, by the limit that they exceeded.";
    let mut family = families.family("kafka_connections_refused_total", Kind::Counter, help);
    for (limit, count) in &state.refused_connections {
        family.integer(&[("limit", limit)], *count);
    }
    families.counter("kafka_network_bytes_in_total", "Bytes of requests.", received);
    families.counter("kafka_network_bytes_out_total", "Bytes of responses.", sent);
    let mut family = families.family(
        "kafka_ssl_certificate_expiry_timestamp_seconds",
        Kind::Gauge,
        "Expiry time of a TLS listener's certificate (seconds since 1970).",
    );
    for (listener, end) in &state.certificate_ends {
        family.signed(&[("listener", listener)], *end);
    }
    state.memory.write(families);
}

fn write_misfits(families: &mut Families, misfits: &[(Arc<str>, u64)]) {
    let help = "Records that failed schema validation, by topic.";
    let mut family = families.family("hanzo_validation_failed_records_total", Kind::Counter, help);
    for (topic, count) in misfits {
        family.integer(&[("topic", topic)], *count);
    }
}

fn write_audit(families: &mut Families, audit: &AuditCount) {
    let AuditCount { denied, authentication_failed, changed, accessed, access_dropped, dropped } = *audit;
    let mut counter = |name, help, value| families.counter(name, help, value);
    counter("hanzo_audit_denied_total", "Operations denied by the authorizer.", denied);
    counter("hanzo_audit_authentication_failed_total", "Failed authentications.", authentication_failed);
    counter("hanzo_audit_changed_total", "Administrative changes.", changed);
    counter("hanzo_audit_accessed_total", "Events about reads and writes of audited topics.", accessed);
    counter("hanzo_audit_access_dropped_total", "Accesses to audited topics whose event was dropped.", access_dropped);
    counter("hanzo_audit_dropped_total", "Events that could not be written to the audit topic.", dropped);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use stream_types::ErrorCode;
    use stream_wire::api::ApiKey;

    use super::*;
    use crate::features::lag::{Backlog, GroupLag};

    fn scrape() -> String {
        scrape_with(MetricsSettings { partition_labels: true, series_max: 100, exporter_names: false })
    }

    fn scrape_with(settings: MetricsSettings) -> String {
        let metrics = Metrics::new();
        metrics.topic("llm_usage").produced(2, 200);
        metrics.request(ApiKey::Produce);
        metrics.answered(ApiKey::Produce, Duration::from_millis(2));
        metrics.error(ApiKey::Produce, ErrorCode::MessageTooLarge);
        metrics.tick();
        let lag = |group: &str, partition, lag: u64| GroupLag {
            group: group.into(),
            topic: "llm_usage".into(),
            partition: Some(partition),
            committed: 0,
            backlog: Some(Backlog {
                lag,
                lost: Some(lag / 4),
                age_seconds: Some(lag as f64 * 1.5),
                margin_seconds: (lag > 0).then_some(60.0 - lag as f64),
                ..Backlog::default()
            }),
            ..GroupLag::default()
        };
        let state = ClusterState {
            flush_policy: "auto",
            under_replicated_partitions: 3,
            group_lags: LagMetrics::of(
                [vec![lag("audit", 0, 0)], vec![lag("billing", 0, 5), lag("billing", 1, 7)]].into_iter(),
                settings,
            ),
            groups: vec![("Stable".into(), 2)],
            topics: vec![("llm_usage".into(), 2)],
            schemas: 5,
            waiting: vec![("Fetch", 3)],
            log_dirs: vec![LogDirState {
                path: "/data".into(),
                total_bytes: 100,
                free_bytes: 40,
                is_full: false,
                is_hung: false,
                is_slow: true,
            }],
            quorum: QuorumState { leader_id: 1, voters: 1, replica_lags: vec![(1, 0)], ..QuorumState::default() },
            certificate_ends: vec![("SSL".into(), 1_800_000_000)],
            partitions: vec![PartitionState {
                topic: "llm_usage".into(),
                partition: Some(0),
                leads: true,
                size_bytes: 200,
                segment_count: 1,
                log_start: 0,
                high_watermark: 2,
                log_end: 2,
                follower_lag: None,
            }],
            ..ClusterState::default()
        };
        let mut families = Families::default();
        write(&mut families, &metrics, &state, settings);
        families.into_text()
    }

    #[test]
    fn the_names_of_dashboards_and_alerts_are_there() {
        let text = scrape();
        for line in [
            "kafka_messages_in_per_sec 0.4",
            "kafka_messages_in_total 2",
            "kafka_topic_messages_in_per_second{topic=\"llm_usage\"} 0.4",
            "kafka_bytes_in_per_sec 40",
            "kafka_bytes_in_total 200",
            "kafka_bytes_out_per_sec 0",
            "kafka_bytes_out_total 0",
            "kafka_under_replicated_partitions 3",
            "kafka_consumer_group_lag{group=\"billing\",topic=\"llm_usage\",partition=\"1\"} 7",
            "kafka_consumer_lag{group=\"billing\"} 12",
            "kafka_consumer_lag{group=\"audit\"} 0",
            "kafka_consumer_group_lag_seconds{group=\"billing\",topic=\"llm_usage\",partition=\"1\"} 10.5",
            "kafka_consumer_group_lost_records{group=\"billing\",topic=\"llm_usage\",partition=\"1\"} 1",
            "kafka_purgatory_requests{operation=\"Fetch\"} 3",
            "hanzo_log_directory_slow{directory=\"/data\"} 1",
            "hanzo_log_directory_free_bytes{directory=\"/data\"} 40",
            "schema_registry_schemas_total 5",
            "hanzo_flush_policy{policy=\"auto\"} 1",
            "kafka_request_errors_total{api=\"Produce\",error=\"MESSAGE_TOO_LARGE\"} 1",
            "kafka_request_duration_seconds_bucket{api=\"Produce\",le=\"0.0025\"} 1",
            "kafka_log_size_bytes{topic=\"llm_usage\",partition=\"0\"} 200",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
    }

    #[test]
    fn without_partition_labels_topics_are_told_as_a_whole() {
        let text = scrape_with(MetricsSettings { partition_labels: false, series_max: 100, exporter_names: false });
        for line in [
            "kafka_consumer_group_lag{group=\"billing\",topic=\"llm_usage\"} 12",
            "kafka_consumer_group_lag_seconds{group=\"billing\",topic=\"llm_usage\"} 10.5",
            "kafka_consumer_group_retention_margin_seconds{group=\"billing\",topic=\"llm_usage\"} 53",
            "kafka_log_size_bytes{topic=\"llm_usage\"} 200",
            "kafka_consumer_lag{group=\"billing\"} 12",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
        assert!(!text.contains("partition="), "{text}");
    }

    #[test]
    fn the_largest_lags_are_told_where_not_all_are() {
        let text = scrape_with(MetricsSettings { partition_labels: true, series_max: 1, exporter_names: false });
        let lags: Vec<&str> = text.lines().filter(|line| line.starts_with("kafka_consumer_group_lag{")).collect();
        assert_eq!(lags, ["kafka_consumer_group_lag{group=\"billing\",topic=\"llm_usage\",partition=\"1\"} 7"]);
        let left_out = "hanzo_metrics_series_left_out{family=\"kafka_consumer_group_lag\"} 2";
        assert!(text.lines().any(|line| line == left_out), "{text}");
    }

    #[test]
    fn every_family_is_documented_and_every_documented_family_exists() {
        let document = include_str!("../../../../docs/metrics.md");
        let text = scrape();
        let written: Vec<&str> =
            text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
        let documented: Vec<&str> =
            document.lines().filter_map(|line| line.strip_prefix("| `")?.split(['`', '{']).next()).collect();
        for name in &written {
            assert!(documented.contains(name), "{name} is missing in docs/metrics.md");
        }
        for name in &documented {
            assert!(written.contains(name), "docs/metrics.md lists {name}, which does not exist");
        }
    }
}
