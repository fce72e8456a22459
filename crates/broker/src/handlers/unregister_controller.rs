//! UnregisterController (key 94), version 0.
//!
//! - Forgets a node that followed the metadata quorum and is gone for good. One that has a vote is removed from the voters first.
//! - Needs Alter on the cluster.
//! - CONTROLLER_ID_NOT_REGISTERED if there is no such node.

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::commands::{ApiError, UnregisterController};
use stream_metadata::{Command, Reply};
use stream_security::acl::Operation;
use stream_types::{ErrorCode, NodeId};
use stream_wire::unregister_controller::{UnregisterControllerRequest, UnregisterControllerResponse};

use super::request::Request;
use crate::broker::Broker;
use crate::net::{Pending, Session};

/// The request does not say how long it may take.
const WAIT: Duration = Duration::from_secs(20);

/// Forgets a controller.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: UnregisterControllerRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may_on_cluster(&request.session, Operation::Alter) {
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        return request.ready(&UnregisterControllerResponse { error_code, error_message: None, ..Default::default() });
    }
    let (broker, responder, session) = (Arc::clone(broker), request.responder, request.session.clone());
    Pending::later(async move {
        let id = NodeId(body.controller_id);
        responder.respond(&match unregister(&broker, &session, id).await {
            Ok(()) => UnregisterControllerResponse { error_message: None, ..Default::default() },
            Err(error) => UnregisterControllerResponse {
                error_code: error.code.code(),
                error_message: Some(error.message.into()),
                ..Default::default()
            },
        })
    })
}

/// Those of Apache Kafka registered, and are remembered in a directory that was its; ours follow the quorum.
async fn unregister(broker: &Broker, session: &Session, controller_id: NodeId) -> Result<(), ApiError> {
    let followed = broker.remove_observer(session, controller_id, WAIT).await?;
    let command = Command::UnregisterController(UnregisterController { controller_id });
    match broker.change(session, command).await {
        Ok(Reply::UnregisterController(Err(_))) if followed => Ok(()),
        Ok(Reply::UnregisterController(reply)) => reply,
        Ok(_) => Err(ApiError::new(ErrorCode::UnknownServerError, "unexpected response from the controller")),
        Err(error) => Err(ApiError::new(error, "no controller has responded")),
    }
}
