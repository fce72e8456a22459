//! Requests between nodes do not count for `request_percentage`: a default quota must not throttle replication or the quorum.
//!
//! As in Kafka, a request is exempt only if its principal has ClusterAction.

use stream_rpc::ClientId;
use stream_security::acl::Operation;
use stream_wire::api::ApiKey;
use stream_wire::fetch::FetchRequest;
use stream_wire::node_message::{MessageKind, NodeMessageRequest, Quotas};

use super::fetch::follower;
use super::request::Request;
use crate::broker::Broker;

/// Called only while a request quota is set.
pub(super) fn is_exempt(broker: &Broker, request: &Request) -> bool {
    let is_authorized = || broker.would_let_on_cluster(&request.session, Operation::ClusterAction);
    match request.responder.api {
        ApiKey::Fetch => {
            is_authorized()
                && request.decode::<FetchRequest>().is_ok_and(|body| follower(request.version(), &body).is_some())
        }
        ApiKey::NodeMessage => {
            is_authorized()
                && request.decode::<NodeMessageRequest>().is_ok_and(|body| {
                    MessageKind::from_code(body.kind).is_none_or(|kind| kind.quotas() == Quotas::Exempt)
                })
        }
        ApiKey::AddPartitionsToTxn => request.version() >= 4 && is_authorized(),
        ApiKey::WriteTxnMarkers => is_authorized(),
        // Every connection begins with it, and a pause would delay the request that follows.
        ApiKey::ApiVersions => request.client_id.as_deref().is_some_and(ClientId::is_known) && is_authorized(),
        _ => false,
    }
}
