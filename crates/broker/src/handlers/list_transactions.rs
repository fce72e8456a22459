//! ListTransactions (key 66), versions 0–2.
//!
//! - The transactional ids that this broker coordinates and the client may describe, filtered by state and producer id (KIP-664).
//! - COORDINATOR_LOAD_IN_PROGRESS while one of its partitions is loading.
//! - v1: a filter by the age of the last transaction (KIP-994). v2: by a pattern that matches whole ids (KIP-1152).

use std::collections::BTreeSet;
use std::sync::Arc;

use regex::{Regex, RegexBuilder};
use stream_codec::Str;
use stream_coordinator::transaction::{ListTransactions, ListedTransaction, TxnCommand, TxnReply, TxnState};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, ProducerId, limits};
use stream_wire::list_transactions::{ListTransactionsRequest, ListTransactionsResponse, TransactionState};

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

/// Bounds the time that a match takes for each byte of an id.
const COMPILED_PATTERN_BYTES_MAX: usize = 256 * 1024;

/// Lists transactional ids.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ListTransactionsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let pattern = body.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
    let pattern = match pattern.as_deref().map(compile).transpose() {
        Ok(pattern) => pattern,
        Err(error) => return request.ready(&failed(error)),
    };
    let states: BTreeSet<Str> = body.state_filters.into_iter().collect();
    let unknown_state_filters = states.iter().filter(|name| !TxnState::is_name(name)).cloned().collect();
    let filters = ListTransactions {
        states,
        producer_ids: body.producer_id_filters.into_iter().map(ProducerId).collect(),
        older_than_ms: Some(body.duration_filter).filter(|age| *age >= 0),
    };
    let replies = broker.transactions.coordinator.submit_to_all(&TxnCommand::List(Arc::new(filters)));
    let (broker, session, responder) = (Arc::clone(broker), request.session.clone(), request.responder);
    Pending::later(async move {
        let mut response = ListTransactionsResponse { unknown_state_filters, ..Default::default() };
        let is_seen = |ListedTransaction { transactional_id: id, .. }: &ListedTransaction| {
            broker.would_let(&session, Operation::Describe, ResourceType::TransactionalId, id)
                && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
        };
        for reply in replies {
            match reply.wait().await {
                Ok(TxnReply::Listed(ids)) => {
                    response.transaction_states.extend(ids.into_iter().filter(&is_seen).map(listed))
                }
                // The partition went to another broker, or cannot be read. A list without its ids would hide open transactions.
                Ok(_) | Err(ErrorCode::NotCoordinator) => {
                    return responder.respond(&failed(ErrorCode::CoordinatorLoadInProgress));
                }
                Err(error) => return responder.respond(&failed(error)),
            }
        }
        responder.respond(&response)
    })
}

fn compile(pattern: &str) -> Result<Regex, ErrorCode> {
    if pattern.len() > limits::TRANSACTIONAL_ID_PATTERN_BYTES_MAX {
        return Err(ErrorCode::InvalidRegularExpression);
    }
    let pattern = &stream_coordinator::re2::translate(pattern);
    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(COMPILED_PATTERN_BYTES_MAX).build();
    // Alone first: `a)(b` is valid once it is enclosed.
    build(pattern).and_then(|_| build(&format!("^(?:{pattern})$"))).map_err(|_| ErrorCode::InvalidRegularExpression)
}

fn failed(error: ErrorCode) -> ListTransactionsResponse {
    ListTransactionsResponse { error_code: error.code(), ..Default::default() }
}

fn listed(listed: ListedTransaction) -> TransactionState {
    TransactionState {
        transactional_id: listed.transactional_id,
        producer_id: listed.producer_id.get(),
        transaction_state: Str::from_static(listed.state.name()),
    }
}
