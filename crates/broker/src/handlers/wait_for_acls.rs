//! Holds requests back while the node starts, because clients take a denial as final.
//!
//! Only controller listeners accept connections that early.

use std::sync::Arc;
use std::time::Duration;

use stream_wire::api::ApiKey;

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

/// Kafka's default request timeout. The connection is then closed, and clients retry.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Whether the request cannot be authorized yet.
pub(super) fn is_needed(broker: &Broker, request: &Request) -> bool {
    if !broker.authorization.must_wait(&request.session) {
        return false;
    }

    match request.responder.api {
        ApiKey::ApiVersions => false,
        // Only these: on a plaintext listener, every client has the nodes' principal.
        ApiKey::NodeMessage => !broker.authorization.is_node_at_start(&request.session),
        _ => true,
    }
}

/// Begins the request when the ACLs are loaded.
pub(super) fn begin(broker: &Arc<Broker>, request: Request) -> Pending {
    if request.responder.api == ApiKey::NodeMessage {
        let _ = broker.authorization.waiting_node.set(request.session.principal.clone());
    }

    let broker = Arc::clone(broker);
    Pending::beginning(async move {
        tokio::select! {
            () = broker.authorization.loaded() => super::begin_admitted(&broker, request),
            _ = broker.stopping.sleep(WAIT_MAX) => super::close("this node has not loaded the ACLs yet".to_owned()),
        }
    })
}
