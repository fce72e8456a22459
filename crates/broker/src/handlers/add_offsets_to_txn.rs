//! AddOffsetsToTxn (key 25), versions 0–4.
//!
//! - Adds the group's partition of `__consumer_offsets` to the transaction, and creates that topic if it is missing.
//! - Needs Write on the transactional id and Read on the group.
//! - v2: PRODUCER_FENCED (KIP-588).

use std::sync::Arc;

use stream_coordinator::transaction::{AddPartitions, ClientConnection, TxnCommand};
use stream_coordinator::{TxnProducer, partition_for_group};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, PartitionIndex, TopicPartition};
use stream_wire::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::request::{Request, Responder};
use super::transactional;
use crate::broker::Broker;
use crate::coordinators::internal_topics::InternalTopic;
use crate::coordinators::shards::OFFSETS_TOPIC;
use crate::net::{Pending, ResponseAction};

/// Adds a group's offsets to a transaction.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: AddOffsetsToTxnRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let (session, responder) = (&request.session, request.responder);
    if let Err(error) = transactional::admit(broker, session, Operation::Write, &body.transactional_id) {
        return Pending::Ready(respond(responder, error));
    }
    if !broker.may(session, Operation::Read, ResourceType::Group, &body.group_id) {
        return Pending::Ready(respond(responder, ErrorCode::GroupAuthorizationFailed));
    }
    let connection = transactional::connection(session);
    if broker.image().topic(OFFSETS_TOPIC).is_some() {
        return submit(broker, responder, &body, connection);
    }
    // Clients look for the group's coordinator only after this response.
    let broker = Arc::clone(broker);
    Pending::beginning(async move {
        InternalTopic::Offsets.ensure_or_warn(&broker).await;
        submit(&broker, responder, &body, connection)
    })
}

fn submit(
    broker: &Broker,
    responder: Responder,
    body: &AddOffsetsToTxnRequest,
    connection: ClientConnection,
) -> Pending {
    let count = broker.image().topic(OFFSETS_TOPIC).and_then(|topic| i32::try_from(topic.partition_count()).ok());
    let Some(count) = count.filter(|count| *count > 0) else {
        return Pending::Ready(respond(responder, ErrorCode::CoordinatorNotAvailable));
    };
    let add = AddPartitions {
        transactional_id: body.transactional_id.clone(),
        producer: TxnProducer::new(body.producer_id, body.producer_epoch),
        partitions: vec![TopicPartition::new(
            OFFSETS_TOPIC,
            PartitionIndex(partition_for_group(&body.group_id, count)),
        )],
        connection: Some(connection),
    };
    let reply = broker.transactions.coordinator.request(&body.transactional_id, TxnCommand::AddPartitions(add));
    Pending::later(async move { respond(responder, reply.await.err().unwrap_or(ErrorCode::None)) })
}

fn respond(responder: Responder, error: ErrorCode) -> ResponseAction {
    let error_code = transactional::code(error, responder.version >= 2);
    responder.respond(&AddOffsetsToTxnResponse { error_code, ..Default::default() })
}
