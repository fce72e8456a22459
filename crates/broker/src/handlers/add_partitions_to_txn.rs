//! AddPartitionsToTxn (key 24), versions 0–5.
//!
//! - Up to v3, from clients: needs Write on the transactional id and on each topic. Internal topics cannot be added.
//! - If one partition is unknown or denied, the others get OPERATION_NOT_ATTEMPTED.
//! - v2: PRODUCER_FENCED (KIP-588).
//! - v4, from brokers: needs ClusterAction. Several transactions, each added or only verified (KIP-890).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::TxnProducer;
use stream_coordinator::transaction::{AddPartitions, ClientConnection};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, PartitionIndex, TopicPartition};
use stream_wire::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopicResult, AddPartitionsToTxnTransaction,
};

use super::list_answer::ListAnswer;
use super::request::Request;
use super::transactional;
use crate::broker::Broker;
use crate::coordinators::transactions::Verification;
use crate::net::{Pending, Session};

/// A request with more waits, and not the other clients of the same coordinators.
const TRANSACTIONS_AT_A_TIME: usize = 256;

/// The partitions of a transaction, each once.
type Topics = BTreeMap<Str, BTreeSet<i32>>;

/// Adds partitions to transactions.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: AddPartitionsToTxnRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if request.version() >= 4 {
        return handle_broker(broker, request, body.transactions);
    }
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: body.v3_and_below_transactional_id,
        producer_id: body.v3_and_below_producer_id,
        producer_epoch: body.v3_and_below_producer_epoch,
        verify_only: false,
        topics: body.v3_and_below_topics,
    };
    let responder = request.responder;
    let results = begin(broker, Some(&request.session), responder.version, &transaction);
    Pending::later(async move {
        let results_by_topic_v3_and_below = results.await.topic_results;
        responder.respond(&AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() })
    })
}

fn handle_broker(broker: &Arc<Broker>, request: &Request, transactions: Vec<AddPartitionsToTxnTransaction>) -> Pending {
    if !broker.may_on_cluster(&request.session, Operation::ClusterAction) {
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        return request.ready(&AddPartitionsToTxnResponse { error_code, ..Default::default() });
    }
    let (broker, responder) = (Arc::clone(broker), request.responder);
    let begin_all = move |transactions: &[AddPartitionsToTxnTransaction]| -> Vec<_> {
        transactions.iter().map(|transaction| begin(&broker, None, responder.version, transaction)).collect()
    };
    // The connection serves all producers of a broker: a request must begin while earlier ones wait for their commit.
    let mut begun = begin_all(&transactions[..transactions.len().min(TRANSACTIONS_AT_A_TIME)]);
    Pending::later(async move {
        let mut answer = ListAnswer::new(responder, &AddPartitionsToTxnResponse::default(), transactions.len());
        let mut rest = transactions.chunks(TRANSACTIONS_AT_A_TIME).skip(1);
        while !begun.is_empty() {
            for result in begun {
                answer.push(&result.await);
            }
            begun = begin_all(rest.next().unwrap_or_default());
        }
        answer.finish()
    })
}

/// Submits one transaction's partitions at the call. `client` is `None` for a broker.
fn begin(
    broker: &Broker,
    client: Option<&Session>,
    version: i16,
    transaction: &AddPartitionsToTxnTransaction,
) -> impl Future<Output = AddPartitionsToTxnResult> + use<> {
    let transactional_id = transaction.transactional_id.clone();
    let mut topics = Topics::new();
    for topic in transaction.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        topics.entry(topic.name.clone()).or_default().extend(&topic.partitions);
    }
    let asked = match refusals(broker, client, &transactional_id, &topics) {
        Some(errors) => Err(errors),
        None => Ok(submit(broker, transaction, &topics, client.map(transactional::connection))),
    };
    async move {
        let mut errors = match asked {
            Ok(errors) => errors.await.into_iter(),
            Err(errors) => errors.into_iter(),
        };
        let result = |(partition_index, error)| AddPartitionsToTxnPartitionResult {
            partition_index,
            partition_error_code: transactional::code(error, version >= 2),
        };
        let topic_results = topics.into_iter().map(|(name, indexes)| AddPartitionsToTxnTopicResult {
            name,
            results_by_partition: indexes.into_iter().zip(&mut errors).map(result).collect(),
        });
        AddPartitionsToTxnResult { transactional_id, topic_results: topic_results.collect() }
    }
}

fn submit(
    broker: &Broker,
    transaction: &AddPartitionsToTxnTransaction,
    topics: &Topics,
    connection: Option<ClientConnection>,
) -> impl Future<Output = Vec<ErrorCode>> + use<> {
    let partitions = topics.iter().flat_map(|(name, indexes)| {
        indexes.iter().map(move |index| TopicPartition::new(name.as_str(), PartitionIndex(*index)))
    });
    let add = AddPartitions {
        transactional_id: transaction.transactional_id.clone(),
        producer: TxnProducer::new(transaction.producer_id, transaction.producer_epoch),
        partitions: partitions.collect(),
        connection,
    };
    broker
        .transactions
        .add_or_verify(add, if transaction.verify_only { Verification::Verify } else { Verification::Add })
}

/// One code for each partition, if any of them is denied or unknown.
fn refusals(
    broker: &Broker,
    client: Option<&Session>,
    transactional_id: &str,
    topics: &Topics,
) -> Option<Vec<ErrorCode>> {
    if let Some(Err(error)) =
        client.map(|session| transactional::admit(broker, session, Operation::Write, transactional_id))
    {
        return Some(vec![error; topics.values().map(BTreeSet::len).sum()]);
    }
    let (image, mut errors) = (broker.image(), Vec::new());
    for (name, indexes) in topics {
        let topic = image.topic(name);
        let is_denied = client.is_some_and(|session| {
            topic.is_some_and(|topic| topic.is_internal())
                || !broker.may(session, Operation::Write, ResourceType::Topic, name)
        });
        errors.extend(indexes.iter().map(
            |index| match topic.and_then(|topic| topic.partition(PartitionIndex(*index))) {
                _ if is_denied => ErrorCode::TopicAuthorizationFailed,
                Some(_) => ErrorCode::OperationNotAttempted,
                None => ErrorCode::UnknownTopicOrPartition,
            },
        ));
    }
    errors.iter().any(|error| *error != ErrorCode::OperationNotAttempted).then_some(errors)
}
