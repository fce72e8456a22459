//! Runs the [`IsrProposer`]: gives it a clock, and sends its AlterPartition requests to the controller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_metadata::commands::{AlterPartition, InSyncReplicas};
use stream_metadata::{Command, Reply};
use stream_replication::{IsrDecision, IsrEffects, IsrProposal, IsrProposer, PartitionKey};
use tokio::sync::mpsc;

use crate::broker::Broker;
use crate::storage::partitions::Partition;
use crate::telemetry::partition_log::PartitionNames;

/// Maintains the ISRs of the partitions that this broker leads, until it stops.
pub(super) async fn run(broker: Arc<Broker>, mut to_review: mpsc::Receiver<Arc<Partition>>) {
    let mut proposer = IsrProposer::new(broker.config.cluster.replica_lag_max);
    while !broker.stopping.is_requested() {
        while let Ok(partition) = to_review.try_recv() {
            proposer.review(key(&partition));
        }
        let IsrEffects { sync, request, is_retry } = poll(&broker, &mut proposer);
        for partition in sync.into_iter().filter_map(|(topic_id, index)| broker.partitions.get(topic_id, index)) {
            partition.sync_at_once();
        }
        if !request.is_empty() {
            if !is_retry {
                log_removals(&broker, &request);
            }
            send(&broker, &mut proposer, request).await;
            continue;
        }
        let wait = proposer.next_deadline().expect("no request is in flight").since(broker.clock.monotonic());
        tokio::select! {
            Some(partition) = to_review.recv() => proposer.review(key(&partition)),
            () = broker.replication.review_all.notified() => proposer.review_all(),
            () = tokio::time::sleep(wait) => {}
            () = broker.stopping.requested() => {}
        }
    }
}

fn poll(broker: &Broker, proposer: &mut IsrProposer) -> IsrEffects {
    let (image, now, lag_max) = (broker.image(), broker.clock.monotonic(), broker.config.cluster.replica_lag_max);
    let registered = |node| image.broker(node).filter(|known| known.is_active()).map(|known| known.epoch);
    let all = || broker.partitions.all().iter().map(|partition| key(partition)).collect();
    proposer.poll(now, all, |(topic_id, index)| {
        let partition = broker.partitions.get(topic_id, index);
        let keeps_isr = broker.replication.fetch_watch.lock().keeps_isr((topic_id, index));
        let lag_max = if keeps_isr { Duration::MAX } else { lag_max };
        let Some(partition) = partition else { return IsrDecision::Keep };
        partition.review_isr(now, lag_max, broker.disk_watch.sync_speed(&partition), registered)
    })
}

async fn send(broker: &Broker, proposer: &mut IsrProposer, request: Vec<(PartitionKey, IsrProposal)>) {
    let mut partitions = Vec::with_capacity(request.len());
    for ((topic_id, index), proposal) in request {
        let IsrProposal { isr, joining, incomplete, ends_reassignment, leader_epoch, partition_epoch, .. } = proposal;
        partitions.push(InSyncReplicas {
            topic_id,
            index,
            leader_epoch,
            partition_epoch,
            isr,
            joining,
            incomplete,
            ends_reassignment,
        });
    }
    let command = AlterPartition { broker_id: broker.node_id(), broker_epoch: broker.broker_epoch(), partitions };
    let Ok(Reply::AlterPartition(reply)) = broker.controller.submit(Command::AlterPartition(command)).await else {
        return proposer.request_failed(broker.clock.monotonic());
    };
    for error in reply.results.into_iter().filter_map(Result::err) {
        tracing::debug!("the controller rejected an ISR change: {error}");
    }
    proposer.responded();
}

/// Only the leader knows why a follower leaves the ISR. It logs that before the request, which fails while there is no controller.
fn log_removals(broker: &Broker, request: &[(PartitionKey, IsrProposal)]) {
    let mut lagging = BTreeMap::<_, PartitionNames>::new();
    let mut slow = BTreeMap::<_, PartitionNames>::new();
    for ((topic_id, index), proposal) in request {
        let Some(partition) = broker.partitions.get(*topic_id, *index) else { continue };
        for follower in &proposal.lagging {
            lagging.entry(follower).or_default().add(&partition.id.topic, *index, "");
        }
        for follower in &proposal.slow {
            slow.entry(follower).or_default().add(&partition.id.topic, *index, "");
        }
        if let Some(follower) = proposal.incomplete {
            tracing::warn!(target: "partitions", partition = %partition.id,
                "broker {follower} fetches below the high watermark, so it lacks committed records; removing it from the ISR");
        }
    }

    for (follower, partitions) in slow {
        tracing::info!(target: "partitions",
            "the syncs of broker {follower} stay seconds behind; removing it from the ISR of {partitions}");
    }
    let lag_max_ms = broker.config.cluster.replica_lag_max.as_millis();
    for (follower, partitions) in lagging {
        tracing::info!(target: "partitions",
            "broker {follower} has not caught up for {lag_max_ms} ms (replica.lag.time.max.ms); removing it from the ISR of {partitions}");
    }
}

fn key(partition: &Partition) -> PartitionKey {
    (partition.topic_id, partition.id.partition)
}
