//! StreamsGroupHeartbeat (key 88), versions 0–1.
//!
//! - Needs Read on the group, and Describe on every topic of the topology.
//! - Missing internal topics are created with the member's permissions. A failure is a status, not an error.
//! - INVALID_GROUP_ID for a new group whose name `hanzo.catalog.enforce` does not allow.
//! - UNSUPPORTED_VERSION until `streams.version` is 1.
//! - v1: the status for missing client tags, which would end a client of version 0 (KAFKA-20744).

mod convert;
mod create_topics;

use std::sync::Arc;

use stream_coordinator::group::streams::{
    self, Accepted, Status, StreamsCommand, StreamsHeartbeat, StreamsReply, Topology, topic_names,
};
use stream_coordinator::{GroupCommand, GroupReply, Rejection};
use stream_metadata::commands::check_topic_name;
use stream_metadata::image::is_internal_topic;
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::streams_group_heartbeat::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::request::Request;
use crate::broker::Broker;
use crate::coordinators::shards::PendingReply;
use crate::net::{Pending, Session};

/// Joins, keeps or leaves a membership.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: StreamsGroupHeartbeatRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let heartbeat = match checked(broker, request, body) {
        Ok(heartbeat) => Box::new(heartbeat),
        Err(rejection) => return request.ready(&rejected(&request.session, rejection)),
    };
    let (broker, request) = (Arc::clone(broker), request.clone());
    Pending::beginning(async move {
        let member_id = heartbeat.member_id.clone();
        request.ready(&match submit(&broker, &request, heartbeat).await {
            Ok(accepted) => convert::response(member_id, accepted, request.version()),
            Err(rejection) => rejected(&request.session, rejection),
        })
    })
}

fn checked(
    broker: &Broker,
    request: &Request,
    body: StreamsGroupHeartbeatRequest,
) -> Result<StreamsHeartbeat, Rejection> {
    if !broker.may(&request.session, Operation::Read, ResourceType::Group, &body.group_id) {
        return Err(Rejection::new(ErrorCode::GroupAuthorizationFailed, ""));
    }
    let heartbeat = convert::command(request, body)?;
    if let Some(topology) = &heartbeat.topology {
        streams::validate_size(topology)?;
        check_topics(broker, &request.session, topology)?;
    }
    streams::validate(&heartbeat)?;
    Ok(heartbeat)
}

fn check_topics(broker: &Broker, session: &Session, topology: &Topology) -> Result<(), Rejection> {
    let invalid =
        |why: String| Rejection::new(ErrorCode::StreamsInvalidTopology, format!("The topology is invalid: {why}."));
    for name in topic_names(topology) {
        check_topic_name(name).map_err(|error| invalid(error.message))?;
        if is_internal_topic(name) {
            return Err(invalid(format!("{name} is an internal topic of the broker")));
        }
    }
    match topic_names(topology).find(|name| !broker.may(session, Operation::Describe, ResourceType::Topic, name)) {
        Some(name) => Err(Rejection::new(
            ErrorCode::TopicAuthorizationFailed,
            format!("The member needs Describe on topic {name}."),
        )),
        None => Ok(()),
    }
}

async fn submit(
    broker: &Arc<Broker>,
    request: &Request,
    heartbeat: Box<StreamsHeartbeat>,
) -> Result<Accepted, Rejection> {
    let group_id = heartbeat.group_id.clone();
    if heartbeat.member_epoch == 0 && broker.doubts_group(&group_id) && !broker.admits_group(&group_id).await {
        let message = "The application id breaks the naming rules of this cluster (hanzo.catalog.enforce).";
        return Err(Rejection::new(ErrorCode::InvalidGroupId, message));
    }
    let send = |command| broker.groups.submit(&group_id, GroupCommand::Streams(command));
    let mut accepted = match send(StreamsCommand::Heartbeat(heartbeat)).wait().await {
        Ok(GroupReply::Streams(StreamsReply::Heartbeat(reply))) => reply?,
        other => return Err(Rejection::new(other.err().unwrap_or(ErrorCode::UnknownServerError), "")),
    };
    if !accepted.topics_to_create.is_empty()
        && let Err(reason) = create_topics::create(broker, request, &accepted.topics_to_create).await
    {
        Status::add_creation_failure(&mut accepted.statuses, &reason);
        let _: PendingReply = send(StreamsCommand::NoteCreationFailure(group_id.detached(), reason));
    }
    Ok(accepted)
}

fn rejected(session: &Session, Rejection { error, message }: Rejection) -> StreamsGroupHeartbeatResponse {
    if error == ErrorCode::UnsupportedVersion {
        // The client replaces the message with its own.
        tracing::warn!(peer = %session.peer, "a Kafka Streams application was rejected. {message}");
    }
    let error_message = (!message.is_empty()).then(|| message.into());
    StreamsGroupHeartbeatResponse { error_code: error.code(), error_message, ..Default::default() }
}
