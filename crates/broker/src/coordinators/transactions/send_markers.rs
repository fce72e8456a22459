//! One attempt to write the markers of a prepared transaction. The coordinator's machine decides about retries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_coordinator::TxnMarker;
use stream_coordinator::transaction::{MarkersWritten, TxnCommand, WriteMarkers};
use stream_rpc::{KafkaRequest, Lane, Route, leader_of};
use stream_types::{ErrorCode, NodeId, PartitionIndex, TopicPartition};
use stream_wire::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use tokio::task::JoinSet;

use super::{Transactions, by_topic};
use crate::context::Context;
use crate::coordinators::shards::{Outgoing, TransactionKind};
use crate::tasks;

/// The first version that names the transaction version.
const WRITE_TXN_MARKERS_VERSION: i16 = 2;
const ROUTE: Route = Route { lane: Lane::Markers, timeout: Duration::from_secs(60) };
/// Failed attempts between two warnings: about half a minute, which is more than a failover takes.
const FAILURES_PER_WARNING: u32 = 64;

type Results = Vec<(TopicPartition, ErrorCode)>;

pub(super) fn start(transactions: &Arc<Transactions>) {
    let weak = Arc::downgrade(transactions);
    transactions.coordinator.on_request(move |outgoing| {
        if let Some(transactions) = weak.upgrade() {
            tasks::spawn_draining("transaction markers", send(transactions, outgoing));
        }
    });
}

async fn send(transactions: Arc<Transactions>, outgoing: Outgoing<TransactionKind>) {
    let context = &transactions.context;
    let WriteMarkers { transactional_id, partitions, failures, .. } = &outgoing.request;
    let marker = outgoing.request.marker(outgoing.coordinator_epoch);
    let (mut results, mut by_leader) = (Results::new(), BTreeMap::<NodeId, Vec<TopicPartition>>::new());
    let image = context.image();
    for partition in partitions {
        match leader_of(&image, partition) {
            Ok(leader) => by_leader.entry(leader).or_default().push(partition.clone()),
            Err(error) => results.push((partition.clone(), error)),
        }
    }
    drop(image);
    let local = by_leader.remove(&context.node_id()).unwrap_or_default();
    let remote: JoinSet<Results> =
        by_leader.into_iter().map(|(leader, led)| write_remote(Arc::clone(context), leader, marker, led)).collect();
    let written = write_local(&transactions, marker, local)
        .await
        .into_iter()
        .chain(remote.join_all().await.into_iter().flatten());
    // A leader that does not know the partition is behind. Only this broker's metadata says that it is deleted.
    results.extend(written.map(|(partition, error)| match error {
        ErrorCode::UnknownTopicOrPartition => (partition, ErrorCode::NotLeaderOrFollower),
        error => (partition, error),
    }));
    if (failures + 1) % FAILURES_PER_WARNING == 0
        && let Some((partition, error)) = results.iter().find(|(_, error)| !MarkersWritten::is_final(*error))
    {
        tracing::warn!(
            %partition,
            "the transaction of {transactional_id} cannot complete: its marker is not written yet, and is retried: {error}"
        );
    }
    let written = MarkersWritten { transactional_id: transactional_id.clone(), results };
    outgoing.respond(TxnCommand::MarkersWritten(written));
}

async fn write_local(transactions: &Transactions, marker: TxnMarker, partitions: Vec<TopicPartition>) -> Results {
    // All are queued before the first is awaited, so that they share a sync.
    let append = |partition| transactions.append_marker(partition, transactions.excluding_hanging(partition, marker));
    let writes: Vec<_> = partitions.iter().map(append).collect();
    let mut results = Results::with_capacity(writes.len());
    for (partition, write) in partitions.into_iter().zip(writes) {
        results.push((partition, write.await));
    }
    results
}

async fn write_remote(
    context: Arc<Context>,
    leader: NodeId,
    marker: TxnMarker,
    partitions: Vec<TopicPartition>,
) -> Results {
    let topics =
        by_topic(&partitions).map(|(name, partition_indexes)| WritableTxnMarkerTopic { name, partition_indexes });
    let request = WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: marker.producer.id.get(),
            producer_epoch: marker.producer.epoch.get(),
            transaction_result: marker.is_commit,
            topics: topics.collect(),
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: if marker.bumps_epoch { 2 } else { 1 },
            decided_at_ms: marker.decided_at.map_or(0, |time| time.0),
        }],
    };
    let call = KafkaRequest { request, version: WRITE_TXN_MARKERS_VERSION };
    // A marker that is given up while its broker still leads could arrive after its retry, inside the next transaction.
    let Ok(response) = context.router.call_while_leader(leader, &partitions, ROUTE, &call).await else {
        return partitions.into_iter().map(|partition| (partition, ErrorCode::NetworkException)).collect();
    };
    let mut results = Results::with_capacity(partitions.len());
    for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
        results.extend(topic.partitions.iter().map(|result| {
            let error = ErrorCode::from_code(result.error_code).unwrap_or(ErrorCode::UnknownServerError);
            (TopicPartition::new(topic.name.as_str(), PartitionIndex(result.partition_index)), error)
        }));
    }
    results
}
