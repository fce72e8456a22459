//! TopicProblems (key 10001), version 0.
//!
//! - The last records of a topic that did not fit their schema, as this broker saw them: each leader knows its own partitions'.
//! - An API of our own, for `hanzo-stream topics problems`; not advertised.
//! - Needs Describe on the topic, and Read for paths and reasons.

use std::sync::Arc;

use bytes::Bytes;
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::topic_problems::{TopicProblemsRequest, TopicProblemsResponse};

use super::request::Request;
use crate::broker::Broker;
use crate::features::validation::REDACTED;
use crate::net::Pending;

/// Tells what was wrong with a topic's records.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: TopicProblemsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let refused = |error: ErrorCode| TopicProblemsResponse { error_code: error.code(), ..Default::default() };
    if !broker.may(&request.session, Operation::Describe, ResourceType::Topic, &body.topic) {
        return request.ready(&refused(ErrorCode::TopicAuthorizationFailed));
    }
    if broker.image().topic(&body.topic).is_none() {
        return request.ready(&refused(ErrorCode::UnknownTopicOrPartition));
    }
    let mut problems = broker.validation.invalid_records.of(&broker.image(), &body.topic).unwrap_or_default();
    if !broker.would_let(&request.session, Operation::Read, ResourceType::Topic, &body.topic) {
        for problem in &mut problems.last {
            (problem.path, problem.message) = (String::new(), REDACTED.to_owned());
        }
    }
    match serde_json::to_vec(&problems) {
        Ok(content) => request.ready(&TopicProblemsResponse { content: Bytes::from(content), ..Default::default() }),
        Err(_) => request.ready(&refused(ErrorCode::UnknownServerError)),
    }
}
