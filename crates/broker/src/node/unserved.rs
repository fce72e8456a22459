//! A leader that cannot serve steps aside: no follower can fetch from it, its reads keep failing, or its syncs stay behind.
//!
//! [`FetchWatch`] decides when, and the controller to whom. The report is repeated while its cause lasts, so that the partitions are not
//! handed back.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use stream_metadata::commands::{Obstacle, StepAside, Unserved};
use stream_metadata::features::is_durable_by_default;
use stream_metadata::{Command, MetadataImage};
use stream_replication::{FetchWatch, PartitionKey, SyncSpeed, Unfetched};
use stream_types::{LeaderEpoch, Monotonic, NodeId, planted};

use crate::broker::Broker;
use crate::storage::partitions::Partition;
use crate::telemetry::partition_log::PartitionNames;

/// Also the longest wait for the controller: an older report may no longer be true.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const READ_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Default, PartialEq)]
struct Report {
    obstructed: Vec<PartitionKey>,
    yielded: Vec<(PartitionKey, LeaderEpoch)>,
}

/// Sends one kind of report when it changes, and repeats it unless it is empty.
#[derive(Default)]
struct Reporter {
    last: Report,
    sent_at: Monotonic,
}

/// Runs until the broker stops.
pub(super) async fn watch(broker: Arc<Broker>) {
    let mut applied = broker.controller.follow_applied();
    let mut fetches = Reporter::default();
    let mut reads = Reporter::default();
    let mut syncs = Reporter::default();
    while broker.stopping.sleep(FetchWatch::TICK).await {
        let image = broker.image();
        if image.brokers().count() < 2 || planted::is("a-leader-never-yields") {
            // The sender lives as long as the broker.
            let _ = applied.changed().await;
            continue;
        }
        let (obstacle, report) = missing_fetches(&broker, &image);
        fetches.send(&broker, obstacle, report).await;
        reads.send(&broker, Obstacle::FailingReads, failing_reads(&broker, &image)).await;
        syncs.send(&broker, Obstacle::SlowSyncs, slow_syncs(&broker, &image)).await;
    }
}

/// Repeats the reads that have failed, until the broker stops. No client does that once another replica leads.
pub(super) async fn retry_reads(broker: Arc<Broker>) {
    loop {
        broker.workers.unopened().unreadable.any().await;
        tokio::time::sleep(READ_BACKOFF).await;
        let broker = Arc::clone(&broker);
        // It fails only when the runtime ends.
        let _ =
            tokio::task::spawn_blocking(move || broker.workers.unopened().unreadable.retry(&broker.partitions)).await;
    }
}

fn missing_fetches(broker: &Broker, image: &MetadataImage) -> (Obstacle, Report) {
    let fetching = broker.replication.fetch_watch.lock().take_fetching(broker.clock.monotonic());
    // Without the lock, which every follower's Fetch takes.
    let unfetched = unfetched(broker, image, &fetching);
    let mut watch = broker.replication.fetch_watch.lock();
    watch.tick(unfetched);
    let obstacle = if fetching.is_empty() { Obstacle::Unreachable } else { Obstacle::NoFetches };
    (obstacle, Report { obstructed: watch.obstructed(), yielded: watch.yielded() })
}

fn unfetched(broker: &Broker, image: &MetadataImage, fetching: &BTreeSet<NodeId>) -> Vec<Unfetched> {
    let node = broker.node_id();
    if image.unfenced_brokers().all(|other| other.id == node || fetching.contains(&other.id)) {
        return Vec::new();
    }
    let unfetched = |partition: &Arc<Partition>| {
        let state = image.topics().by_id(partition.topic_id)?.partition(partition.id.partition)?;
        (!state.replicas.iter().any(|replica| fetching.contains(replica))).then(|| Unfetched {
            key: (partition.topic_id, partition.id.partition),
            leader_epoch: (state.leader == Some(node)).then_some(state.leader_epoch),
            others_in_sync: state.isr.iter().filter(|replica| **replica != node).count(),
            is_preferred: state.replicas.first() == Some(&node),
        })
    };
    broker.partitions.all().iter().filter_map(unfetched).collect()
}

fn failing_reads(broker: &Broker, image: &MetadataImage) -> Report {
    let mut report = Report::default();
    for (key @ (topic_id, index), _) in broker.workers.unopened().unreadable.confirmed() {
        let Some(state) = image.topics().by_id(topic_id).and_then(|topic| topic.partition(index)) else { continue };
        report.obstructed.push(key);
        if state.leader == Some(broker.node_id()) && state.isr.len() > 1 {
            report.yielded.push((key, state.leader_epoch));
        }
    }
    report
}

fn slow_syncs(broker: &Broker, image: &MetadataImage) -> Report {
    let mut report = Report::default();
    if !broker.disk_watch.has_slow_syncs() || !is_durable_by_default(image) {
        return report;
    }

    let is_slow = |partition: &Arc<Partition>| broker.disk_watch.sync_speed(partition) == SyncSpeed::Slow;
    for partition in broker.partitions.all().into_iter().filter(is_slow) {
        let key = (partition.topic_id, partition.id.partition);
        report.obstructed.push(key);
        if partition.can_yield_to_faster_replica() {
            report.yielded.push((key, partition.leader_epoch()));
        }
    }
    report
}

impl Reporter {
    async fn send(&mut self, broker: &Broker, obstacle: Obstacle, report: Report) {
        let now = broker.clock.monotonic();
        if report == self.last && (report.obstructed.is_empty() || now.since(self.sent_at) < REPORT_INTERVAL) {
            return;
        }
        if report.yielded.len() > self.last.yielded.len() {
            log(broker, obstacle, &report);
        }
        let yielded = report.yielded.iter().map(|((topic_id, index), epoch)| (*topic_id, *index, *epoch)).collect();
        let command = StepAside {
            broker_id: broker.node_id(),
            broker_epoch: broker.broker_epoch(),
            has_records: true,
            partitions: report.obstructed.clone(),
            unserved: Some(Unserved { obstacle, yielded }),
            successor: None,
        };
        // A lost report is repeated. If the empty one is lost, the controller lets the one before it expire.
        let _ = tokio::time::timeout(REPORT_INTERVAL, broker.controller.submit(Command::StepAside(command))).await;
        *self = Reporter { last: report, sent_at: broker.clock.monotonic() };
    }
}

fn log(broker: &Broker, obstacle: Obstacle, report: &Report) {
    let mut names = PartitionNames::default();
    for partition in report.yielded.iter().filter_map(|((topic_id, index), _)| broker.partitions.get(*topic_id, *index))
    {
        names.add(&partition.id.topic, partition.id.partition, "");
    }
    let session_ms = broker.config.cluster.session_timeout.as_millis();
    let cause = match obstacle {
        Obstacle::FailingReads => "reads keep failing".to_owned(),
        Obstacle::SlowSyncs => "syncs stay seconds behind".to_owned(),
        Obstacle::NoFetches | Obstacle::Unreachable => {
            format!("no follower has fetched from this broker for {session_ms} ms (broker.session.timeout.ms)")
        }
    };
    tracing::warn!(target: "partitions", "{cause}; requesting another leader for {names}");
}
