//! DeleteTopics (key 20), versions 1–6.
//!
//! - Needs Delete on the cluster or on each topic; without Describe nobody learns whether there is one, or what it is called.
//! - v6: by name or by id (KIP-516): an unknown id is UNKNOWN_TOPIC_ID.
//! - v5: what is above `controller_mutation_rate` is THROTTLING_QUOTA_EXCEEDED (KIP-599).
//! - v3: TOPIC_DELETION_DISABLED (KIP-322). Older clients do not know that code, and get INVALID_REQUEST.
//! - The answer leaves when this broker no longer serves the topics.

use std::sync::Arc;

use stream_metadata::commands::{DeleteTopics, DeletedTopic, TopicSelector};
use stream_metadata::{Command, Reply};
use stream_security::acl::Operation;
use stream_types::{ErrorCode, Uuid};
use stream_wire::delete_topics::{DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse};

use super::duplicates::remove_duplicates;
use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

/// Deletes topics.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DeleteTopicsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let by_name = body.topic_names.into_iter().map(|name| TopicSelector::Name(name.to_string()));
    let selected = body.topics.into_iter().map(|topic| match topic.name {
        Some(name) => TopicSelector::Name(name.to_string()),
        None => TopicSelector::Id(topic.topic_id),
    });
    let (topics, mut denied) = authorize(broker, request, by_name.chain(selected));
    let client = (&request.session, request.client_id.as_deref());
    let image = broker.image();
    let sorted = broker.quotas.sort_changes(request.version() >= 5, client, topics, |topic| {
        let known = match topic {
            TopicSelector::Name(name) => image.topic(name),
            TopicSelector::Id(id) => image.topics().by_id(*id),
        };
        known.map_or(0, |known| u32::try_from(known.partition_count()).unwrap_or(u32::MAX))
    });
    let (topics, throttle_time_ms) = (sorted.granted, sorted.throttle_time_ms);
    denied.extend(sorted.refused.into_iter().map(|topic| refused(topic, ErrorCode::ThrottlingQuotaExceeded)));
    if topics.is_empty() && !denied.is_empty() {
        return request.ready(&DeleteTopicsResponse { throttle_time_ms, responses: denied });
    }
    let broker = Arc::clone(broker);
    let responder = request.responder;
    let session = request.session.clone();
    Pending::later(async move {
        let asked = topics.clone();
        let mut responses: Vec<_> = match broker.change(&session, Command::DeleteTopics(DeleteTopics { topics })).await
        {
            Ok(Reply::DeleteTopics(reply)) => {
                reply.topics.into_iter().map(|topic| result(responder.version, topic)).collect()
            }
            Ok(_) => asked.into_iter().map(|topic| refused(topic, ErrorCode::UnknownServerError)).collect(),
            Err(error) => asked.into_iter().map(|topic| refused(topic, error)).collect(),
        };
        responses.append(&mut denied);
        responder.respond(&DeleteTopicsResponse { throttle_time_ms, responses })
    })
}

/// Returns the topics that count against the client's quota, and the results for the others.
fn authorize(
    broker: &Broker,
    request: &Request,
    topics: impl Iterator<Item = TopicSelector>,
) -> (Vec<TopicSelector>, Vec<DeletableTopicResult>) {
    let mut topics: Vec<TopicSelector> = topics.collect();
    let mut denied = Vec::new();
    for topic in remove_duplicates(&mut topics, TopicSelector::clone) {
        let error = topic.duplicate_error();
        denied.push(DeletableTopicResult { error_message: Some(error.message.into()), ..refused(topic, error.code) });
    }

    // For this client, `Broker::change` first looks for the ids that this broker does not know yet.
    if broker.would_let_on_cluster(&request.session, Operation::Delete) {
        return (topics, denied);
    }

    let mut allowed = Vec::new();
    for topic in topics {
        match broker.authorize_deletion(&request.session, &topic) {
            Ok(()) => allowed.push(topic),
            Err(rejected) => denied.push(result(request.version(), rejected)),
        }
    }
    (allowed, denied)
}

fn result(version: i16, topic: DeletedTopic) -> DeletableTopicResult {
    let (error_code, error_message) = match topic.error {
        Some(error) if error.code == ErrorCode::TopicDeletionDisabled && version < 3 => {
            (ErrorCode::InvalidRequest, None)
        }
        Some(error) if error.message.is_empty() => (error.code, None),
        Some(error) => (error.code, Some(error.message.into())),
        None => (ErrorCode::None, None),
    };
    DeletableTopicResult {
        name: topic.name.map(Into::into),
        topic_id: topic.topic_id,
        error_code: error_code.code(),
        error_message,
    }
}

fn refused(topic: TopicSelector, error: ErrorCode) -> DeletableTopicResult {
    let (name, topic_id) = match topic {
        TopicSelector::Name(name) => (Some(name.into()), Uuid::ZERO),
        TopicSelector::Id(id) => (None, id),
    };
    DeletableTopicResult { name, topic_id, error_code: error.code(), error_message: None }
}
