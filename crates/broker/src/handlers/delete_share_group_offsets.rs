//! DeleteShareGroupOffsets (key 92), version 0.
//!
//! - Needs Delete on the group, and Read on each topic.
//! - NON_EMPTY_GROUP while the group has members. A topic in which it has no state is UNKNOWN_TOPIC_OR_PARTITION.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_coordinator::Rejection;
use stream_coordinator::share::ShareChange;
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, Uuid};
use stream_wire::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponseTopic as Topic,
};

use super::request::Request;
use super::share_groups::{admit, change_audited, check_id, check_partition_count, error_fields};
use crate::broker::Broker;
use crate::net::Pending;

/// Deletes a group's state in some topics.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DeleteShareGroupOffsetsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if let Err(pending) = check_partition_count(request, body.topics.len()) {
        return pending;
    }
    let (broker, request) = (Arc::clone(broker), request.clone());
    Pending::beginning(async move {
        request.ready(&match delete(&broker, &request, body).await.map_err(error_fields) {
            Ok(responses) => DeleteShareGroupOffsetsResponse { responses, ..Default::default() },
            Err((error_code, error_message)) => {
                DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
            }
        })
    })
}

async fn delete(
    broker: &Broker,
    request: &Request,
    body: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<Topic>, Rejection> {
    let (session, group_id) = (&request.session, &body.group_id);
    admit(broker, session, Operation::Delete, group_id).and(check_id(group_id))?;
    let is_allowed = |name| broker.may(session, Operation::Read, ResourceType::Topic, name);
    let allowed: Vec<bool> = body.topics.iter().map(|topic| is_allowed(&topic.topic_name)).collect();
    let known = if allowed.contains(&true) { broker.groups.share_topics(group_id).await? } else { Vec::new() };
    let (mut responses, mut deleted) = (Vec::new(), BTreeMap::new());
    for (topic, is_allowed) in body.topics.iter().zip(&allowed) {
        let (error, topic_id, message) = match known.binary_search_by(|known| known.name.cmp(&topic.topic_name)) {
            _ if !is_allowed => (ErrorCode::TopicAuthorizationFailed, Uuid::ZERO, None),
            Err(_) => {
                (ErrorCode::UnknownTopicOrPartition, Uuid::ZERO, Some("The group has no offsets in this topic.".into()))
            }
            Ok(index) => (ErrorCode::None, known[index].topic_id, None),
        };
        deleted.extend(error.is_none().then_some((topic_id, &topic.topic_name)));
        responses.push(Topic {
            topic_name: topic.topic_name.clone(),
            topic_id,
            error_code: error.code(),
            error_message: message,
        });
    }

    if allowed.contains(&true) {
        let change = ShareChange::DeleteTopics(deleted.keys().copied().collect());
        let texts = deleted.values().map(|topic| format!("topic {topic}")).collect();
        change_audited(broker, request, (group_id, change), ("DeleteShareGroupOffsets", texts)).await?;
    }
    Ok(responses)
}
