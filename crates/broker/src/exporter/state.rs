//! What a scrape asks of the broker apart from its counters, computed at that moment from what is in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_metadata::MetadataImage;
use stream_quorum::QuorumStatus;
use stream_types::{NodeId, Offset};

use super::backup::BackupMetrics;
use super::dedup::DedupMetrics;
use super::exporter_names::ExporterState;
use super::health::HealthGauges;
use super::lag::LagMetrics;
use super::memory::MemoryMetrics;
use super::replication::ReplicationGauges;
use super::retention_groups::HoldMetrics;
use super::scrape::{ClusterState, LogDirState, PartitionState, QuorumState};
use super::scrub::ScrubMetrics;
use super::store::StoreMetrics;
use super::tiering::TieringMetrics;
use crate::broker::Broker;
use crate::coordinators::shards::Census;
use crate::monitoring::health::open_transactions;

/// What the broker knows now. Waits for the coordinators, for the leaders of their groups' partitions, and for no disk.
pub(super) fn take(broker: &Arc<Broker>) -> ClusterState {
    let image = broker.image();
    let status = broker.controller.status();
    let mut state = ClusterState {
        flush_policy: broker.config.flush_policy.name(),
        active_controller: status.leader == Some(broker.node_id()),
        brokers: image.unfenced_brokers().count(),
        health: HealthGauges::take(broker, &image),
        store: StoreMetrics::take(broker),
        remote_reads: broker.store.remote_reads.stats(),
        fetch_sessions: broker.fetch_sessions.stats(),
        queues: broker.queues.metrics(),
        backup: BackupMetrics::take(broker),
        scrub: ScrubMetrics::take(broker),
        capture: broker.capture.get().map(stream_capture::Capture::stats),
        rest: broker.rest.get().map(stream_capture::Rest::stats),
        open_transactions: open_transactions::blockers(broker, &image),
        tiering: TieringMetrics::take(broker),
        dedup: DedupMetrics::take(broker),
        holds: HoldMetrics(broker.retention_groups.status()),
        schemas: broker.schemas.registry().schema_count(),
        topics: image.topics().iter().map(|topic| ((&*topic.name).into(), topic.partitions.len())).collect(),
        refused_connections: broker.connection_quotas.refused().collect(),
        misfits: broker.validation.invalid_records.counts(),
        mirrors: super::mirror::take(broker, &image),
        archives: super::archive::take(broker, &image),
        client_metrics: broker.client_metrics.snapshot(broker.clock.monotonic()),
        audit: broker.audit.count(),
        memory: MemoryMetrics::take(broker),
        offline_log_dirs: broker.log_dirs.offline().len() + broker.log_dirs.missing().len(),
        log_dirs: log_dirs(broker),
        disk_reserve_bytes: broker.config.disk_floor_bytes(),
        set_aside: broker.disk_space.set_aside().map(|(dir, bytes)| (dir.display().to_string(), bytes)).collect(),
        quorum: quorum(&status, broker.node_id()),
        certificate_ends: broker
            .certificates
            .iter()
            .map(|tls| (tls.listener().into(), tls.not_after_seconds()))
            .collect(),
        ..ClusterState::default()
    };
    add_partitions(&mut state, broker, &image);
    state.replication = ReplicationGauges::take(broker, &image, &state.partitions);
    state.exporters = ExporterState::take(broker, &image, state.active_controller);
    let mut census = broker.groups.census();
    state.groups = std::mem::take(&mut census.states).into_iter().collect();
    state.waiting = waiting(broker, &census);
    let mut pass = broker.lag.begin_pass();
    let pages = broker.groups.offset_pages().map(|page| pass.measure(page));
    state.group_lags = LagMetrics::of(pages, broker.config.metrics);
    state.group_lags.lost = broker.lag.lost.counts();
    state.group_lags.expired_unread = broker.lag.expired_unread.counts();
    state
}

fn quorum(status: &QuorumStatus, node_id: NodeId) -> QuorumState {
    let replicas = status.voters.iter().chain(&status.observers);
    // Only the leader knows of the others.
    let leads = status.leader == Some(node_id);
    let known = replicas.filter(|replica| leads && replica.log_end_offset >= Offset::ZERO);
    let lag = |end: Offset| u64::try_from(status.log_end_offset.get() - end.get()).unwrap_or(0);
    QuorumState {
        leader_id: status.leader.map_or(-1, NodeId::get),
        epoch: status.leader_epoch.get(),
        high_watermark: status.high_watermark.get(),
        log_end_offset: status.log_end_offset.get(),
        voters: status.voters.len(),
        observers: status.observers.len(),
        replica_lags: known.map(|known| (known.replica.node.get(), lag(known.log_end_offset))).collect(),
    }
}

fn log_dirs(broker: &Broker) -> Vec<LogDirState> {
    let known = broker.disk_space.known().filter(|(_, space, _)| space.total_bytes > 0);
    let state = known.map(|(path, space, is_full)| LogDirState {
        path: path.to_string_lossy().as_ref().into(),
        total_bytes: space.total_bytes,
        free_bytes: space.free_bytes,
        is_full,
        is_hung: broker.disk_watch.dirs().any(|(dir, is_hung)| is_hung && dir == path),
        is_slow: broker.disk_watch.slow_dirs().any(|(dir, _)| dir == path),
    });
    state.collect()
}

/// Who waits for what, in Kafka's names of what is delayed.
fn waiting(broker: &Broker, census: &Census) -> Vec<(&'static str, usize)> {
    let appends = broker.partitions.all().iter().map(|partition| partition.waiting_appends()).sum();
    let fetches = broker.metrics.waiting_fetches.load(std::sync::atomic::Ordering::Relaxed);
    vec![("Fetch", fetches), ("JoinGroup", census.joining), ("Produce", appends), ("SyncGroup", census.syncing)]
}

fn add_partitions(state: &mut ClusterState, broker: &Broker, image: &MetadataImage) {
    let node_id = broker.node_id();
    for partition in image.topics().iter().flat_map(|topic| topic.partitions.values()) {
        state.offline_partitions += usize::from(partition.leader.is_none());
        let under_replicated = partition.leader == Some(node_id) && partition.is_under_replicated();
        state.under_replicated_partitions += usize::from(under_replicated);
    }
    for partition in broker.partitions.all() {
        let index = partition.id.partition;
        let known = image.topic(&partition.id.topic).and_then(|topic| topic.partition(index));
        let leader = known.and_then(|known| known.leader);
        let Some(reader) = partition.reader() else {
            state.offline_partitions += usize::from(leader.is_some() && partition.unopened().is_some());
            continue;
        };
        // Those without a leader are counted already.
        state.offline_partitions += usize::from(leader.is_some() && reader.offline().is_some());
        let size = reader.size();
        state.partitions.push(PartitionState {
            topic: partition.id.topic.as_str().into(),
            partition: Some(index.get()),
            leads: leader == Some(node_id),
            size_bytes: size.bytes,
            segment_count: size.segment_count,
            log_start: reader.log_start().get(),
            high_watermark: reader.high_watermark().get(),
            log_end: reader.log_end().get(),
            follower_lag: partition.follower_lag(),
        });
    }
    state.partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
}

/// The same without partitions: sizes and offsets of a topic added up.
pub(super) fn partitions_by_topic(partitions: &[PartitionState]) -> Vec<PartitionState> {
    let mut topics: BTreeMap<&str, PartitionState> = BTreeMap::new();
    for partition in partitions {
        let Some(whole) = topics.get_mut(&*partition.topic) else {
            topics.insert(&partition.topic, PartitionState { partition: None, ..partition.clone() });
            continue;
        };
        whole.size_bytes += partition.size_bytes;
        whole.segment_count += partition.segment_count;
        whole.log_start += partition.log_start;
        whole.high_watermark += partition.high_watermark;
        whole.log_end += partition.log_end;
        whole.follower_lag = whole.follower_lag.max(partition.follower_lag);
    }
    topics.into_values().collect()
}
