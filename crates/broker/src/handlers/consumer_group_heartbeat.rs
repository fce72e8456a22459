//! ConsumerGroupHeartbeat (key 68), versions 0–1.
//!
//! - Needs Read on the group, and Describe on every topic that it subscribes to by name.
//! - A regular expression matches only topics that the client may describe. It is resolved on a blocking thread, as are large
//!   assignments, so that neither delays other groups.
//! - INVALID_GROUP_ID for a new group whose name `hanzo.catalog.enforce` does not allow.
//! - UNSUPPORTED_VERSION until `group.version` is 1.
//! - v1: member ids made by the client (KIP-1082), and regular expressions.

use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::{
    AcceptedHeartbeat, AssignmentJob, ConsumerHeartbeat, ConsumerHeartbeatReply, GroupCommand, GroupReply, Rejection,
    ResolvedRegex, TopicRegex, by_topic,
};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_types::panics::isolated;
use stream_wire::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};

use super::join_group::client_host;
use super::request::Request;
use crate::broker::Broker;
use crate::coordinators::shards::PendingReply;
use crate::net::{Pending, Session};

/// Joins, keeps or leaves a membership.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ConsumerGroupHeartbeatRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may(&request.session, Operation::Read, ResourceType::Group, &body.group_id) {
        return request.ready(&failed(ErrorCode::GroupAuthorizationFailed));
    }
    let may_describe = |topic: &Str| broker.may(&request.session, Operation::Describe, ResourceType::Topic, topic);
    if !body.subscribed_topic_names.iter().flatten().all(may_describe) {
        return request.ready(&failed(ErrorCode::TopicAuthorizationFailed));
    }
    let heartbeat = command(request, body);
    let (broker, session, responder) = (Arc::clone(broker), request.session.clone(), request.responder);
    // The heartbeat may be submitted twice, so the connection's next request waits for it.
    Pending::beginning(async move {
        let is_doubtful = heartbeat.member_epoch == 0 && broker.doubts_group(&heartbeat.group_id);
        let response = if is_doubtful && !broker.admits_group(&heartbeat.group_id).await {
            let message = "The group id breaks the naming rules of this cluster (hanzo.catalog.enforce).";
            rejected(&session, Rejection { error: ErrorCode::InvalidGroupId, message: message.to_owned() })
        } else {
            decide(&broker, &session, heartbeat).await
        };
        Pending::Ready(responder.respond(&response))
    })
}

fn command(request: &Request, body: ConsumerGroupHeartbeatRequest) -> ConsumerHeartbeat {
    let partitions = |topic: TopicPartitions| topic.partitions.into_iter().map(move |number| (topic.topic_id, number));
    ConsumerHeartbeat {
        group_id: body.group_id,
        member_id: body.member_id,
        requires_member_id: request.version() >= 1,
        member_epoch: body.member_epoch,
        instance_id: body.instance_id,
        rack_id: body.rack_id,
        client_id: request.client_id.clone().unwrap_or_default(),
        client_host: client_host(request.session.peer),
        rebalance_timeout_ms: Some(body.rebalance_timeout_ms).filter(|timeout| *timeout != -1),
        topics: body.subscribed_topic_names,
        regex: body.subscribed_topic_regex,
        assignor: body.server_assignor,
        owned: body.topic_partitions.map(|topics| topics.into_iter().flat_map(partitions).collect()),
        resolved: None,
    }
}

async fn decide(
    broker: &Arc<Broker>,
    session: &Session,
    mut heartbeat: ConsumerHeartbeat,
) -> ConsumerGroupHeartbeatResponse {
    loop {
        let command = GroupCommand::ConsumerHeartbeat(Box::new(heartbeat.clone()));
        let reply = match broker.groups.submit(&heartbeat.group_id, command).wait().await {
            Ok(GroupReply::ConsumerHeartbeat(reply)) => reply,
            Ok(_) => return failed(ErrorCode::UnknownServerError),
            Err(error) => return failed(error),
        };
        match reply {
            ConsumerHeartbeatReply::Accepted(mut accepted) => {
                if let Some(job) = accepted.job.take() {
                    tokio::spawn(isolated(assign(Arc::clone(broker), heartbeat.group_id.detached(), job)));
                }
                return response(accepted);
            }
            ConsumerHeartbeatReply::Rejected(rejection) => return rejected(session, rejection),
            // Another request of this member has changed its expression meanwhile. The client retries.
            ConsumerHeartbeatReply::ResolveRegex(_) if heartbeat.resolved.is_some() => {
                return failed(ErrorCode::CoordinatorLoadInProgress);
            }
            ConsumerHeartbeatReply::ResolveRegex(regex) => {
                let (broker, owned_session) = (Arc::clone(broker), session.clone());
                match broker.permits.assignments.clone().run(move || resolve(&broker, &owned_session, regex)).await {
                    Ok(Ok(resolved)) => heartbeat.resolved = Some(resolved),
                    Ok(Err(rejection)) => return rejected(session, rejection),
                    Err(_) => return failed(ErrorCode::CoordinatorNotAvailable),
                }
            }
        }
    }
}

fn resolve(broker: &Broker, session: &Session, regex: Str) -> Result<ResolvedRegex, Rejection> {
    let compiled = TopicRegex::new(&regex)?;
    let (image, metadata_version) = broker.group_metadata.image();
    let names = image.topics().iter().map(|topic| &*topic.name).filter(|name| compiled.matches(name));
    let names = names.filter(|name| broker.would_let(session, Operation::Describe, ResourceType::Topic, name));
    Ok(ResolvedRegex { regex, topics: names.map(Str::from).collect(), metadata_version })
}

async fn assign(broker: Arc<Broker>, group_id: Str, job: Box<AssignmentJob>) {
    if let Ok(computed) = broker.permits.assignments.run(move || job.run()).await {
        // A result that is lost is computed again.
        let _: PendingReply = broker.groups.submit(&group_id, GroupCommand::StoreAssignment(computed));
    }
}

fn response(accepted: AcceptedHeartbeat) -> ConsumerGroupHeartbeatResponse {
    let topic = |(topic_id, partitions)| TopicPartitions { topic_id, partitions };
    let assignment =
        |partitions| Assignment { topic_partitions: by_topic(partitions).into_iter().map(topic).collect() };
    ConsumerGroupHeartbeatResponse {
        member_id: Some(accepted.member_id),
        member_epoch: accepted.member_epoch,
        heartbeat_interval_ms: accepted.heartbeat_interval_ms,
        assignment: accepted.assignment.map(assignment),
        ..failed(ErrorCode::None)
    }
}

fn rejected(session: &Session, Rejection { mut error, message }: Rejection) -> ConsumerGroupHeartbeatResponse {
    if error == ErrorCode::UnsupportedVersion {
        // librdkafka does not show the message.
        tracing::warn!(peer = %session.peer, "a consumer was rejected. {message}");
    }
    // The Java consumer replaces the message of UNSUPPORTED_VERSION with its own, and ours names the command that enables the
    // protocol. Both codes are fatal to it. Other clients need Kafka's code to fall back to the classic protocol.
    let is_java = session.visit.software().is_some_and(|software| software.name == "apache-kafka-java");
    if error == ErrorCode::UnsupportedVersion && is_java {
        error = ErrorCode::InvalidRequest;
    }
    ConsumerGroupHeartbeatResponse { error_message: Some(message.into()), ..failed(error) }
}

fn failed(error: ErrorCode) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: None,
        member_id: None,
        assignment: None,
        ..Default::default()
    }
}
