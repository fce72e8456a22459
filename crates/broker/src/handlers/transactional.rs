//! What the handlers of the transaction coordinator share.

use stream_coordinator::transaction::ClientConnection;
use stream_metadata::features::are_transactions_enabled;
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;

use crate::broker::Broker;
use crate::net::Session;

/// For clients and for the log.
pub(super) const DISABLED: &str =
    "Transactions are not enabled in this cluster: upgrade every node, then run `hanzo-stream cluster upgrade`.";

/// Whether the client may do this with the transactional id, and the cluster has transactions.
///
/// # Errors
/// TRANSACTIONAL_ID_AUTHORIZATION_FAILED in both cases: every client gives up at once after it.
pub(super) fn admit(broker: &Broker, session: &Session, operation: Operation, id: &str) -> Result<(), ErrorCode> {
    if !broker.may(session, operation, ResourceType::TransactionalId, id) {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if !are_transactions_enabled(&broker.image()) {
        tracing::warn!(peer = %session.peer, "a transactional client was rejected. {DISABLED}");
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    Ok(())
}

pub(super) fn connection(session: &Session) -> ClientConnection {
    ClientConnection { id: session.number, opened: session.opened }
}

/// The code for a client that may be older than PRODUCER_FENCED (KIP-588).
pub(super) fn code(error: ErrorCode, knows_fenced: bool) -> i16 {
    if error == ErrorCode::ProducerFenced && !knows_fenced {
        ErrorCode::InvalidProducerEpoch.code()
    } else {
        error.code()
    }
}
