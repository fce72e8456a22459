//! AddRaftVoter (key 80), versions 0–1.
//!
//! - Gives a node a vote in the metadata quorum (KIP-853), once it has the whole metadata log.
//! - Needs Alter on the cluster.
//! - The listeners of the request are not looked at: every node says by itself where it is.

use std::sync::Arc;
use std::time::Duration;

use stream_security::acl::Operation;
use stream_types::{ErrorCode, NodeId};
use stream_wire::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

/// Adds a voter.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: AddRaftVoterRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may_on_cluster(&request.session, Operation::Alter) {
        return request.ready(&refused(ErrorCode::ClusterAuthorizationFailed, None));
    }
    if let Some(message) = broker.is_another_cluster(body.cluster_id.as_deref()) {
        return request.ready(&refused(ErrorCode::InconsistentClusterId, Some(message)));
    }
    let wait = Duration::from_millis(u64::try_from(body.timeout_ms).unwrap_or(0));
    let (broker, responder, session) = (Arc::clone(broker), request.responder, request.session.clone());
    Pending::later(async move {
        let node = NodeId(body.voter_id);
        responder.respond(&match broker.add_voter(&session, node, body.voter_directory_id, wait).await {
            Ok(()) => AddRaftVoterResponse { error_message: None, ..Default::default() },
            Err(error) => refused(error.code, Some(error.message)),
        })
    })
}

fn refused(error: ErrorCode, message: Option<String>) -> AddRaftVoterResponse {
    AddRaftVoterResponse { error_code: error.code(), error_message: message.map(Into::into), ..Default::default() }
}
