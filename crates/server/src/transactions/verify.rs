//! Before the first batch of a transaction, a partition's leader makes sure that the coordinator knows the partition (KIP-890).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_coordinator::TxnProducer;
use stream_coordinator::transaction::{AddPartitions, TxnCommand, TxnReply};
use stream_metadata::MetadataImage;
use stream_types::{ErrorCode, NodeId, TopicPartition};
use stream_wire::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};

use super::{by_topic, connect, leader_of, while_leader};
use crate::broker::Broker;
use crate::broker_links::Traffic;
use crate::coordinator::TRANSACTIONS_TOPIC;

/// The first version that has TRANSACTION_ABORTABLE.
const ADD_PARTITIONS_VERSION: i16 = 5;
/// The producer's connection waits meanwhile. It retries after that.
const RESPONSE_MAX: Duration = Duration::from_secs(10);

/// What the coordinator is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verification {
    /// Whether the client has added the partitions.
    Verify,
    /// To add them for the client: transaction version 2.
    Add,
}

/// Asks the transaction's coordinator, on whichever broker. Returns one code for each partition, in their order: that of
/// AddPartitionsToTxn, with INVALID_PRODUCER_EPOCH for PRODUCER_FENCED, and COORDINATOR_NOT_AVAILABLE if it cannot be reached.
pub(crate) async fn verify(
    broker: &Arc<Broker>,
    transactional_id: &Str,
    producer: TxnProducer,
    partitions: Vec<TopicPartition>,
    mode: Verification,
) -> Vec<ErrorCode> {
    let count = partitions.len();
    if mode == Verification::Verify && !is_verification_enabled(broker) {
        return vec![ErrorCode::None; count];
    }
    let add = AddPartitions { transactional_id: transactional_id.clone(), producer, partitions, connection: None };
    let state =
        broker.transactions.partition_of(transactional_id).map(|index| TopicPartition::new(TRANSACTIONS_TOPIC, index));
    let coordinator = |image: &MetadataImage| leader_of(image, state.as_ref()?).ok();
    let Some(node) = coordinator(&broker.image()) else { return vec![ErrorCode::CoordinatorNotAvailable; count] };
    let call = async {
        if node == broker.node_id() {
            Some(add_or_verify(broker, add, mode).await)
        } else {
            ask_remote(broker, node, &add, mode).await
        }
    };
    let errors =
        tokio::time::timeout(RESPONSE_MAX, while_leader(broker, |image| coordinator(image) == Some(node), call)).await;
    let errors = errors.ok().flatten().flatten().unwrap_or_else(|| vec![ErrorCode::CoordinatorNotAvailable; count]);
    let for_producer = |error| match error {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        // The coordinator's broker has not seen the new topic yet.
        ErrorCode::OperationNotAttempted | ErrorCode::UnknownTopicOrPartition => ErrorCode::CoordinatorNotAvailable,
        error => error,
    };
    errors.into_iter().map(for_producer).collect()
}

/// Asks this broker's coordinator, at the call, about partitions that exist.
pub(crate) fn add_or_verify(
    broker: &Broker,
    add: AddPartitions,
    mode: Verification,
) -> impl Future<Output = Vec<ErrorCode>> + use<> {
    let (id, count) = (add.transactional_id.clone(), add.partitions.len());
    let command = if mode == Verification::Add { TxnCommand::AddPartitions(add) } else { TxnCommand::Verify(add) };
    let reply = broker.transactions.request(&id, command);
    async move {
        let error = |is_added| if is_added { ErrorCode::None } else { ErrorCode::TransactionAbortable };
        match reply.await {
            Ok(TxnReply::Verified(added)) => added.into_iter().map(error).collect(),
            Ok(_) => vec![ErrorCode::None; count],
            Err(error) => vec![error; count],
        }
    }
}

fn is_verification_enabled(broker: &Broker) -> bool {
    let value = broker.static_config.effective(&broker.image(), "transaction.partition.verification.enable");
    !value.is_some_and(|value| value.trim().eq_ignore_ascii_case("false"))
}

async fn ask_remote(broker: &Broker, node: NodeId, add: &AddPartitions, mode: Verification) -> Option<Vec<ErrorCode>> {
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: add.transactional_id.clone(),
        producer_id: add.producer.id.get(),
        producer_epoch: add.producer.epoch.get(),
        verify_only: mode == Verification::Verify,
        topics: by_topic(&add.partitions)
            .map(|(name, partitions)| AddPartitionsToTxnTopic { name, partitions })
            .collect(),
    };
    let request = AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
    let connection = connect(broker, node, Traffic::Verification).await.ok()?;
    let response = connection.call(&request, ADD_PARTITIONS_VERSION, RESPONSE_MAX).await.ok()?;
    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        tracing::warn!(
            "broker {node} refuses to verify transactions for this broker, whose principal lacks ClusterAction"
        );
    }
    let mut codes = BTreeMap::new();
    for topic in response.results_by_transaction.iter().flat_map(|transaction| &transaction.topic_results) {
        for result in &topic.results_by_partition {
            codes.insert((topic.name.as_str(), result.partition_index), result.partition_error_code);
        }
    }
    let error = |one: &TopicPartition| ErrorCode::from_code(*codes.get(&(one.topic.as_str(), one.partition.get()))?);
    add.partitions.iter().map(error).collect()
}
