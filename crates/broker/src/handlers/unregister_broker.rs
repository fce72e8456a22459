//! UnregisterBroker (key 64), version 0.
//!
//! - Forgets a broker that is gone for good (KIP-631). Partitions keep it among their replicas until they are reassigned.
//! - Needs Alter on the cluster.
//! - BROKER_ID_NOT_REGISTERED if there is no such broker.

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::commands::UnregisterBroker;
use stream_metadata::{Command, Reply};
use stream_security::acl::Operation;
use stream_types::{ErrorCode, NodeId};
use stream_wire::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

/// How long the metadata quorum may take to forget the node as well.
const WAIT: Duration = Duration::from_secs(5);

/// Forgets a broker.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: UnregisterBrokerRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may_on_cluster(&request.session, Operation::Alter) {
        return request.ready(&refused(ErrorCode::ClusterAuthorizationFailed, None));
    }
    let (broker, responder, session) = (Arc::clone(broker), request.responder, request.session.clone());
    Pending::later(async move {
        let broker_id = NodeId(body.broker_id);
        let command = Command::UnregisterBroker(UnregisterBroker { broker_id });
        responder.respond(&match broker.change(&session, command).await {
            Ok(Reply::UnregisterBroker(Ok(_))) => {
                // A voter stays one: that is another decision.
                let _ = broker.remove_unregistered_observer(&session, broker_id, WAIT).await;
                UnregisterBrokerResponse { error_message: None, ..Default::default() }
            }
            // A controller-only node has no registration, and remains an observer after its vote was removed.
            Ok(Reply::UnregisterBroker(Err(error))) => match broker.remove_observer(&session, broker_id, WAIT).await {
                Ok(true) => UnregisterBrokerResponse { error_message: None, ..Default::default() },
                _ => refused(error.code, Some(error.message)),
            },
            Ok(_) => refused(ErrorCode::UnknownServerError, None),
            Err(error) => refused(error, None),
        })
    })
}

fn refused(error: ErrorCode, message: Option<String>) -> UnregisterBrokerResponse {
    UnregisterBrokerResponse { error_code: error.code(), error_message: message.map(Into::into), ..Default::default() }
}
