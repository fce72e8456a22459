//! InitProducerId (key 22), versions 0–5.
//!
//! - Without a transactional id: a fresh producer id with epoch 0, from a block that the controller
//!   handed to this broker (KIP-98, KIP-730).
//! - Whoever may write to some topic may have one (KIP-679), and whoever has IdempotentWrite on the cluster.
//! - With a transactional id, which needs Write: the next epoch. An open transaction is aborted first, with
//!   CONCURRENT_TRANSACTIONS as the response. Unless that is the producer's own, it is audited: operators abort so.
//! - v3: a producer bumps its own epoch (KIP-360). v4: PRODUCER_FENCED (KIP-588).
//! - Version 6 is unstable in Kafka and not served.

use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::TxnProducer;
use stream_coordinator::transaction::{InitProducer, TxnCommand, TxnReply, TxnState};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, ProducerEpoch, ProducerId};
use stream_wire::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use super::request::Request;
use super::transactional;
use crate::broker::Broker;
use crate::net::{Pending, Session};

/// Gives out a producer id and an epoch.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: InitProducerIdRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let (broker, responder) = (Arc::clone(broker), request.responder);
    let session = request.session.clone();
    let admitted = admit(&broker, &session, &body);
    Pending::later(async move {
        let result = match (admitted, &body.transactional_id) {
            (Err(error), _) => Err(error),
            (Ok(()), Some(id)) => init_transactional(&broker, &session, id, &body).await,
            (Ok(()), None) => {
                broker.producer_ids.next(&broker).await.map(|id| TxnProducer { id, epoch: ProducerEpoch(0) })
            }
        };
        let producer = result.unwrap_or(TxnProducer::NONE);
        responder.respond(&InitProducerIdResponse {
            error_code: transactional::code(result.err().unwrap_or(ErrorCode::None), responder.version >= 4),
            producer_id: producer.id.get(),
            producer_epoch: producer.epoch.get(),
            ..Default::default()
        })
    })
}

fn admit(broker: &Broker, session: &Session, body: &InitProducerIdRequest) -> Result<(), ErrorCode> {
    if let Some(id) = &body.transactional_id {
        transactional::admit(broker, session, Operation::Write, id)?;
    } else if !broker.would_let_on_any(session, Operation::Write, ResourceType::Topic)
        && !broker.may_on_cluster(session, Operation::IdempotentWrite)
    {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    let has_only_one =
        (body.producer_id == ProducerId::NONE.get()) != (body.producer_epoch == ProducerEpoch::NONE.get());
    if has_only_one { Err(ErrorCode::InvalidRequest) } else { Ok(()) }
}

async fn init_transactional(
    broker: &Broker,
    session: &Session,
    id: &Str,
    body: &InitProducerIdRequest,
) -> Result<TxnProducer, ErrorCode> {
    let init = InitProducer {
        transactional_id: id.clone(),
        timeout_ms: body.transaction_timeout_ms,
        producer: Some(TxnProducer::new(body.producer_id, body.producer_epoch))
            .filter(|known| *known != TxnProducer::NONE),
        spare_id: broker.producer_ids.next(broker).await.ok(),
    };

    let fenced = if init.producer.is_none() { producer_in_transaction(broker, id).await } else { None };
    let reply = match fenced {
        Some(producer) => abort_and_init(broker, session, producer, init).await,
        None => broker.transactions.coordinator.request(id, TxnCommand::InitProducer(init)).await,
    };

    if reply == Err(ErrorCode::PolicyViolation)
        && let Some(index) = broker.transactions.coordinator.partition_of(id)
    {
        broker.transactions.incidents.id_limit_reached(broker.clock.monotonic(), index);
    }
    match reply? {
        TxnReply::Initialized(producer) => Ok(producer),
        _ => Err(ErrorCode::UnknownServerError),
    }
}

/// Sends a request that aborts the open transaction of `producer`, and audits that.
async fn abort_and_init(
    broker: &Broker,
    session: &Session,
    producer: ProducerId,
    init: InitProducer,
) -> Result<TxnReply, ErrorCode> {
    let transactions = Arc::clone(&broker.transactions);
    let id = init.transactional_id.clone();
    let reply = broker.audit.run(session, id.len(), |change| async move {
        let attempt = change.attempt("AbortTransaction", format_args!("transaction {id} producer={}", producer.get()));
        let reply = transactions.coordinator.request(&id, TxnCommand::InitProducer(init)).await;

        match reply {
            Err(ErrorCode::ConcurrentTransactions) => attempt.succeeded(),
            Err(error) => attempt.end(error),
            // The transaction has ended by itself meanwhile.
            Ok(_) => attempt.dismiss(),
        }
        reply
    });
    reply.await.unwrap_or_else(|error| Err(error.coordinator_code()))
}

/// The producer of the id's open transaction, if it has one.
async fn producer_in_transaction(broker: &Broker, id: &Str) -> Option<ProducerId> {
    match broker.transactions.coordinator.request(id, TxnCommand::Describe(id.clone())).await {
        Ok(TxnReply::Described(described)) if described.state == TxnState::Ongoing => Some(described.producer.id),
        _ => None,
    }
}
