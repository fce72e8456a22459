//! EndTxn (key 26), versions 0–5.
//!
//! - Needs Write on the transactional id.
//! - The response leaves when the outcome is committed to `__transaction_state`; the markers follow.
//! - Before v5, a request that could belong to an earlier transaction gets CONCURRENT_TRANSACTIONS once.
//! - v2: PRODUCER_FENCED (KIP-588). v5: every transaction bumps the epoch, which the response carries (KIP-890).

use std::sync::Arc;

use stream_coordinator::TxnProducer;
use stream_coordinator::transaction::{EndTxn, LAST_CLIENT_EPOCH, TxnCommand, TxnReply};
use stream_security::acl::Operation;
use stream_types::ErrorCode;
use stream_wire::end_txn::{EndTxnRequest, EndTxnResponse};

use super::request::{Request, Responder};
use super::transactional;
use crate::broker::Broker;
use crate::net::{Pending, ResponseAction};

/// Commits or aborts a transaction.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: EndTxnRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let responder = request.responder;
    if let Err(error) = transactional::admit(broker, &request.session, Operation::Write, &body.transactional_id) {
        return Pending::Ready(respond(responder, Err(error)));
    }
    let end = EndTxn {
        transactional_id: body.transactional_id,
        producer: TxnProducer::new(body.producer_id, body.producer_epoch),
        is_commit: body.committed,
        bumps_epoch: request.version() >= 5,
        spare_id: None,
        connection: transactional::connection(&request.session),
        is_sent_once: may_be_kafkajs(request),
    };
    if !end.bumps_epoch || end.producer.epoch != LAST_CLIENT_EPOCH {
        return submit(broker, responder, end);
    }
    let broker = Arc::clone(broker);
    Pending::beginning(async move {
        let spare_id = broker.producer_ids.next(&broker).await.ok();
        submit(&broker, responder, EndTxn { spare_id, ..end })
    })
}

/// KafkaJS sends version 1 and no software name. librdkafka, which also sends that version, names itself.
fn may_be_kafkajs(request: &Request) -> bool {
    request.version() == 1 && request.session.visit.software().is_none()
}

fn submit(broker: &Broker, responder: Responder, end: EndTxn) -> Pending {
    let reply = broker.transactions.coordinator.request(&end.transactional_id.clone(), TxnCommand::End(end));
    Pending::later(async move { respond(responder, reply.await) })
}

fn respond(responder: Responder, reply: Result<TxnReply, ErrorCode>) -> ResponseAction {
    let (error, next) = match reply {
        Ok(TxnReply::Ended(next)) => (ErrorCode::None, next),
        Ok(_) => (ErrorCode::UnknownServerError, TxnProducer::NONE),
        Err(error) => (error, TxnProducer::NONE),
    };
    responder.respond(&EndTxnResponse {
        error_code: transactional::code(error, responder.version >= 2),
        producer_id: next.id.get(),
        producer_epoch: next.epoch.get(),
        ..Default::default()
    })
}
