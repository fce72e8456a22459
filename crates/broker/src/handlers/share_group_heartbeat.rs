//! ShareGroupHeartbeat (key 76), version 1.
//!
//! - Needs Read on the group, and Describe on every subscribed topic.
//! - INVALID_GROUP_ID for a new group whose name `hanzo.catalog.enforce` does not allow.
//! - UNSUPPORTED_VERSION until `share.version` is 1.

use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::share::{ShareCommand, ShareHeartbeat, ShareReply};
use stream_coordinator::{AcceptedHeartbeat, Rejection, by_topic};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};

use super::join_group::client_host;
use super::request::Request;
use super::share_groups::{admit, check_naming_rules, error_fields};
use crate::broker::Broker;
use crate::net::Pending;

/// Joins, keeps or leaves a membership.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ShareGroupHeartbeatRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let (broker, request) = (Arc::clone(broker), request.clone());
    Pending::beginning(async move {
        let response = heartbeat(&broker, &request, body).await.map(accepted).unwrap_or_else(|rejection| {
            if rejection.error == ErrorCode::UnsupportedVersion {
                // Clients replace the message with their own.
                tracing::warn!(peer = %request.session.peer, "a share consumer was rejected. {}", rejection.message);
            }
            let (error_code, error_message) = error_fields(rejection);
            ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
        });
        request.ready(&response)
    })
}

async fn heartbeat(
    broker: &Broker,
    request: &Request,
    body: ShareGroupHeartbeatRequest,
) -> Result<AcceptedHeartbeat, Rejection> {
    admit(broker, &request.session, Operation::Read, &body.group_id)?;
    let may_describe = |topic: &Str| broker.may(&request.session, Operation::Describe, ResourceType::Topic, topic);
    if !body.subscribed_topic_names.iter().flatten().all(may_describe) {
        return Err(Rejection::new(ErrorCode::TopicAuthorizationFailed, ""));
    }
    if body.member_epoch == 0 {
        check_naming_rules(broker, &body.group_id).await?;
    }
    let heartbeat = ShareHeartbeat {
        member_id: body.member_id,
        member_epoch: body.member_epoch,
        rack_id: body.rack_id,
        client_id: request.client_id.clone().unwrap_or_default(),
        client_host: client_host(request.session.peer),
        topics: body.subscribed_topic_names,
    };
    match broker.groups.share(&body.group_id, ShareCommand::Heartbeat(heartbeat)).await? {
        ShareReply::Heartbeat(accepted) => Ok(accepted),
        _ => Err(Rejection::new(ErrorCode::UnknownServerError, "")),
    }
}

fn accepted(accepted: AcceptedHeartbeat) -> ShareGroupHeartbeatResponse {
    let topic = |(topic_id, partitions)| TopicPartitions { topic_id, partitions };
    let assignment =
        |partitions| Assignment { topic_partitions: by_topic(partitions).into_iter().map(topic).collect() };
    ShareGroupHeartbeatResponse {
        member_id: Some(accepted.member_id),
        member_epoch: accepted.member_epoch,
        heartbeat_interval_ms: accepted.heartbeat_interval_ms,
        assignment: accepted.assignment.map(assignment),
        ..Default::default()
    }
}
