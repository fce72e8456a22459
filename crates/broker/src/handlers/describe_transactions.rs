//! DescribeTransactions (key 65), version 0.
//!
//! - The state of transactional ids that this broker coordinates (KIP-664).
//! - Needs Describe on each id. Topics that the client may not describe are left out.

use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::transaction::{DescribedTransaction, TxnCommand, TxnReply};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};

use super::list_answer::ListAnswer;
use super::request::Request;
use crate::broker::Broker;
use crate::coordinators::transactions::by_topic;
use crate::net::{Pending, Session};

/// A request with more waits, and not the other clients of the same coordinators.
const IDS_AT_A_TIME: usize = 64;

/// Describes transactional ids.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DescribeTransactionsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let (broker, session, responder) = (Arc::clone(broker), request.session.clone(), request.responder);
    Pending::beginning(async move {
        let ids = body.transactional_ids;
        let mut answer =
            ListAnswer::new(responder, &DescribeTransactionsResponse::default(), ids.len()).counted_in(&broker.memory);
        let ask = |id: &Str| {
            let may = broker.may(&session, Operation::Describe, ResourceType::TransactionalId, id);
            may.then(|| broker.transactions.coordinator.request(id, TxnCommand::Describe(id.clone())))
        };
        for ids in ids.chunks(IDS_AT_A_TIME) {
            let asked: Vec<_> = ids.iter().map(ask).collect();
            for (id, reply) in ids.iter().zip(asked) {
                let reply = match reply {
                    Some(reply) => reply.await,
                    None => Err(ErrorCode::TransactionalIdAuthorizationFailed),
                };
                let state = match reply {
                    Ok(TxnReply::Described(described)) => visible_state(&broker, &session, &described),
                    other => TransactionState {
                        error_code: other.err().unwrap_or(ErrorCode::UnknownServerError).code(),
                        ..Default::default()
                    },
                };
                answer.push(&TransactionState { transactional_id: id.clone(), ..state });
            }
        }
        Pending::Ready(answer.finish())
    })
}

fn visible_state(broker: &Broker, session: &Session, described: &DescribedTransaction) -> TransactionState {
    let topics = by_topic(&described.partitions)
        .filter(|(topic, _)| broker.would_let(session, Operation::Describe, ResourceType::Topic, topic));
    TransactionState {
        transaction_state: Str::from_static(described.state.name()),
        transaction_timeout_ms: described.timeout_ms,
        transaction_start_time_ms: described.started.0,
        producer_id: described.producer.id.get(),
        producer_epoch: described.producer.epoch.get(),
        topics: topics.map(|(topic, partitions)| TopicData { topic, partitions }).collect(),
        ..Default::default()
    }
}
