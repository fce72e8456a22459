//! One attempt to write the markers of a prepared transaction. The coordinator's machine decides about retries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_coordinator::TxnMarker;
use stream_coordinator::transaction::{MarkersWritten, TxnCommand, WriteMarkers};
use stream_metadata::MetadataImage;
use stream_types::{ErrorCode, NodeId, PartitionIndex, TopicPartition};
use stream_wire::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use tokio::task::JoinSet;

use super::{by_topic, connect, leader_of, while_leader};
use crate::broker::Broker;
use crate::broker_links::Traffic;
use crate::coordinator::{Outgoing, TransactionKind};
use crate::txn_markers;

/// The first version that names the transaction version.
const WRITE_TXN_MARKERS_VERSION: i16 = 2;
const RESPONSE_MAX: Duration = Duration::from_secs(60);
/// Failed attempts between two warnings: about half a minute, which is more than a failover takes.
const FAILURES_PER_WARNING: u32 = 64;

type Results = Vec<(TopicPartition, ErrorCode)>;

/// Has the markers of this broker's coordinator sent from now on.
pub(crate) fn start(broker: &Arc<Broker>) {
    let weak = Arc::downgrade(broker);
    broker.transactions.on_request(move |outgoing| {
        if let Some(broker) = weak.upgrade() {
            tokio::spawn(send(broker, outgoing));
        }
    });
}

async fn send(broker: Arc<Broker>, outgoing: Outgoing<TransactionKind>) {
    let WriteMarkers { transactional_id, partitions, failures, .. } = &outgoing.request;
    let marker = outgoing.request.marker(outgoing.coordinator_epoch);
    let (mut results, mut by_leader) = (Results::new(), BTreeMap::<NodeId, Vec<TopicPartition>>::new());
    let image = broker.image();
    for partition in partitions {
        match leader_of(&image, partition) {
            Ok(leader) => by_leader.entry(leader).or_default().push(partition.clone()),
            Err(error) => results.push((partition.clone(), error)),
        }
    }
    drop(image);
    let local = by_leader.remove(&broker.node_id()).unwrap_or_default();
    let remote: JoinSet<Results> =
        by_leader.into_iter().map(|(leader, led)| write_remote(Arc::clone(&broker), leader, marker, led)).collect();
    let written =
        write_local(&broker, marker, local).await.into_iter().chain(remote.join_all().await.into_iter().flatten());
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

async fn write_local(broker: &Arc<Broker>, marker: TxnMarker, partitions: Vec<TopicPartition>) -> Results {
    // All are queued before the first is awaited, so that they share a sync.
    let writes: Vec<_> = partitions.iter().map(|partition| txn_markers::write(broker, partition, marker)).collect();
    let mut results = Results::with_capacity(writes.len());
    for (partition, write) in partitions.into_iter().zip(writes) {
        results.push((partition, write.await));
    }
    results
}

async fn write_remote(
    broker: Arc<Broker>,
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
        }],
    };
    let call = async {
        let connection = connect(&broker, leader, Traffic::Markers).await.ok()?;
        connection.call(&request, WRITE_TXN_MARKERS_VERSION, RESPONSE_MAX).await.ok()
    };
    // A marker that is given up while its broker still leads could arrive after its retry, inside the next transaction.
    let leads_any =
        |image: &MetadataImage| partitions.iter().any(|partition| leader_of(image, partition) == Ok(leader));
    let Some(response) = while_leader(&broker, leads_any, call).await.flatten() else {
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
