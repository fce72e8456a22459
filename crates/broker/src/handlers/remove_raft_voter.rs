//! RemoveRaftVoter (key 81), version 0.
//!
//! - Takes a node's vote in the metadata quorum away (KIP-853). While it runs it follows the quorum as an observer, and it does not get its
//!   vote back by itself.
//! - Needs Alter on the cluster.

use std::sync::Arc;
use std::time::Duration;

use stream_security::acl::Operation;
use stream_types::{ErrorCode, NodeId};
use stream_wire::remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

/// The request does not say how long it may take.
const WAIT: Duration = Duration::from_secs(20);

/// Removes a voter.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: RemoveRaftVoterRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may_on_cluster(&request.session, Operation::Alter) {
        return request.ready(&refused(ErrorCode::ClusterAuthorizationFailed, None));
    }
    if let Some(message) = broker.is_another_cluster(body.cluster_id.as_deref()) {
        return request.ready(&refused(ErrorCode::InconsistentClusterId, Some(message)));
    }
    let (broker, responder, session) = (Arc::clone(broker), request.responder, request.session.clone());
    Pending::later(async move {
        let node = NodeId(body.voter_id);
        responder.respond(&match broker.remove_voter(&session, node, body.voter_directory_id, WAIT).await {
            Ok(()) => RemoveRaftVoterResponse { error_message: None, ..Default::default() },
            Err(error) => refused(error.code, Some(error.message)),
        })
    })
}

fn refused(error: ErrorCode, message: Option<String>) -> RemoveRaftVoterResponse {
    RemoveRaftVoterResponse { error_code: error.code(), error_message: message.map(Into::into), ..Default::default() }
}
