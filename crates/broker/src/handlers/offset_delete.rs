//! OffsetDelete (key 47), version 0.
//!
//! - Needs Delete on the group and Read on each topic.
//! - Partitions of topics that the group still consumes are GROUP_SUBSCRIBED_TO_TOPIC; those that do not exist,
//!   UNKNOWN_TOPIC_OR_PARTITION. An error of the whole group comes without topics.

use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::{
    DeleteOffsets, DeleteOffsetsReply, GroupCommand, GroupReply, PartitionResult, TopicPartitions,
};
use stream_metadata::MetadataImage;
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, PartitionIndex};
use stream_wire::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestTopic, OffsetDeleteResponse, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
};

use super::by_topic::ByTopic;
use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;
use crate::security::audit::AuditedChange;

/// Forgets committed offsets.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: OffsetDeleteRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may(&request.session, Operation::Delete, ResourceType::Group, &body.group_id) {
        let error_code = ErrorCode::GroupAuthorizationFailed.code();
        return request.ready(&OffsetDeleteResponse { error_code, ..Default::default() });
    }
    let image = broker.image();
    let (mut topics, mut refused) = (Vec::new(), Answers::new());
    for topic in body.topics {
        if broker.may(&request.session, Operation::Read, ResourceType::Topic, &topic.name) {
            sort_out(&image, topic, &mut topics, &mut refused);
        } else {
            let all = topic.partitions.iter().map(|partition| PartitionIndex(partition.partition_index));
            add(&mut refused, all_refused(topic.name.clone(), all, ErrorCode::TopicAuthorizationFailed));
        }
    }

    let command = DeleteOffsets { group_id: body.group_id, topics };
    let deleted =
        broker.audit.run(&request.session, request.body.len(), |change| delete(Arc::clone(broker), change, command));
    let responder = request.responder;
    Pending::later(async move {
        responder.respond(&match deleted.await.unwrap_or_else(|error| Err(error.coordinator_code())) {
            Ok(reply) => response(reply, refused),
            Err(error) => OffsetDeleteResponse { error_code: error.code(), ..Default::default() },
        })
    })
}

/// Has the coordinator delete the offsets, and audits those that are gone.
async fn delete(
    broker: Arc<Broker>,
    change: AuditedChange,
    command: DeleteOffsets,
) -> Result<DeleteOffsetsReply, ErrorCode> {
    let group_id = command.group_id.clone();
    if !broker.groups.coordinates(&group_id) {
        return Err(ErrorCode::NotCoordinator);
    }

    // One attempt for all topics, because a request can repeat a topic any number of times.
    let topics: String = command.topics.iter().map(|topic| audit_text(&topic.name, &topic.partitions)).collect();
    let attempt = change.attempt("OffsetDelete", format_args!("group {group_id}{topics}"));
    let result = match broker.groups.submit(&group_id, GroupCommand::DeleteOffsets(command)).wait().await {
        Ok(GroupReply::DeleteOffsets(reply)) if reply.error.is_none() => Ok(reply),
        Ok(GroupReply::DeleteOffsets(reply)) => Err(reply.error),
        Ok(_) => Err(ErrorCode::UnknownServerError),
        Err(error) => Err(error),
    };

    match &result {
        Ok(reply) => {
            audit(&change, &group_id, reply);
            attempt.dismiss();
        }
        Err(error) => attempt.end(*error),
    }
    result
}

/// One event for each topic that has lost offsets.
fn audit(change: &AuditedChange, group_id: &str, reply: &DeleteOffsetsReply) {
    for topic in &reply.topics {
        let deleted = topic.partitions.iter().filter(|result| result.error.is_none());
        let deleted: Vec<PartitionIndex> = deleted.map(|result| result.partition).collect();
        if !deleted.is_empty() {
            change.changed("OffsetDelete", format_args!("group {group_id}{}", audit_text(&topic.name, &deleted)));
        }
    }
}

fn audit_text(topic: &str, partitions: &[PartitionIndex]) -> String {
    let partitions: Vec<String> = partitions.iter().map(PartitionIndex::to_string).collect();
    format!(" topic={topic} partitions={}", partitions.join(","))
}

fn sort_out(
    image: &MetadataImage,
    topic: OffsetDeleteRequestTopic,
    topics: &mut Vec<TopicPartitions>,
    refused: &mut Answers,
) {
    let found = image.topic(&topic.name);
    let (known, unknown): (Vec<PartitionIndex>, Vec<PartitionIndex>) = topic
        .partitions
        .into_iter()
        .map(|partition| PartitionIndex(partition.partition_index))
        .partition(|index| found.is_some_and(|found| found.partition(*index).is_some()));
    if !unknown.is_empty() {
        let error = ErrorCode::UnknownTopicOrPartition;
        add(refused, all_refused(topic.name.clone(), unknown.into_iter(), error));
    }
    if !known.is_empty() {
        topics.push(TopicPartitions { name: topic.name, partitions: known });
    }
}

fn all_refused(
    name: Str,
    partitions: impl Iterator<Item = PartitionIndex>,
    error: ErrorCode,
) -> OffsetDeleteResponseTopic {
    let partition = |index: PartitionIndex| OffsetDeleteResponsePartition {
        partition_index: index.get(),
        error_code: error.code(),
    };
    OffsetDeleteResponseTopic { name, partitions: partitions.map(partition).collect() }
}

/// The answer's topics.
type Answers = ByTopic<Str, OffsetDeleteResponseTopic>;

fn add(answers: &mut Answers, topic: OffsetDeleteResponseTopic) {
    let OffsetDeleteResponseTopic { name, partitions } = topic;
    let entry = answers.entry(name.clone(), || OffsetDeleteResponseTopic { name, partitions: Vec::new() });
    entry.partitions.extend(partitions);
}

/// What was refused first, then the group's results; each topic once, unless nothing was refused, as in Kafka's answers.
fn response(reply: DeleteOffsetsReply, mut refused: Answers) -> OffsetDeleteResponse {
    let partition = |result: PartitionResult| OffsetDeleteResponsePartition {
        partition_index: result.partition.get(),
        error_code: result.error.code(),
    };
    let results = reply.topics.into_iter().map(|topic| OffsetDeleteResponseTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(partition).collect(),
    });
    let topics = if refused.is_empty() {
        results.collect()
    } else {
        results.for_each(|topic| add(&mut refused, topic));
        refused.into_topics()
    };
    OffsetDeleteResponse { error_code: ErrorCode::None.code(), throttle_time_ms: 0, topics }
}
