//! OffsetCommit (key 8), versions 2–10.
//!
//! - Each partition has its own result; partitions that do not exist are refused here and never reach the group.
//! - The answer leaves when the offsets are committed as every other record is.
//! - Needs Read on the group and on each topic.
//! - Of a long one a group stores a piece at a time, so that other groups of its coordinator come in between.
//! - Generation -1 and no member: a consumer that assigns partitions to itself.
//! - v2–4: retention of its own. v6: leader epochs (KIP-320). v7: static members. v9: member epochs (KIP-848).
//!   v10: topics by id.

use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::{CommitOffsets, CommitPartition, CommitTopic, GroupCommand, GroupReply};
use stream_metadata::TopicImage;
use stream_security::acl::{Operation, ResourceType};
use stream_types::panics::isolated;
use stream_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Uuid};
use stream_wire::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};

use super::by_topic::ByTopic;
use super::request::{Request, Responder};
use crate::broker::Broker;
use crate::net::{Pending, ResponseAction, Session};

/// The first version that members of the consumer protocol may use.
const MEMBER_EPOCH_VERSION: i16 = 9;
/// The first version that names topics by id.
const ID_VERSION: i16 = 10;

/// Partitions of a piece: about as many as one batch of the coordinator's log holds.
const PARTITIONS_AT_A_TIME: usize = 4000;

/// Stores offsets of a group.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: OffsetCommitRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may(&request.session, Operation::Read, ResourceType::Group, &body.group_id) {
        let refuse = |topic| refuse(topic, ErrorCode::GroupAuthorizationFailed);
        let topics = body.topics.into_iter().map(refuse).collect();
        return request.ready(&OffsetCommitResponse { throttle_time_ms: 0, topics });
    }
    let (known, refused) = check_topics(broker, &request.session, request.version() >= ID_VERSION, body.topics);
    if known.is_empty() {
        return request.ready(&OffsetCommitResponse { throttle_time_ms: 0, topics: refused.topics.into_topics() });
    }
    let command = CommitOffsets {
        group_id: body.group_id,
        generation_id_or_member_epoch: body.generation_id_or_member_epoch,
        member_id: body.member_id,
        group_instance_id: body.group_instance_id,
        supports_member_epoch: request.version() >= MEMBER_EPOCH_VERSION,
        retention_time_ms: body.retention_time_ms,
        transaction: None,
        topics: Vec::new(),
    };
    let responder = request.responder;
    // Whoever has joined has been asked already.
    if !command.member_id.is_empty() || !broker.doubts_group(&command.group_id) {
        return store(broker, responder, command, known, refused);
    }
    let broker = Arc::clone(broker);
    Pending::beginning(async move {
        if broker.admits_group(&command.group_id).await {
            return store(&broker, responder, command, known, refused);
        }
        let mut results: Vec<OffsetCommitResponseTopic> = known.iter().map(unanswered).collect();
        note(Err(ErrorCode::InvalidGroupId), results.iter_mut().flat_map(|topic| &mut topic.partitions));
        let topics = merged(refused, results);
        Pending::Ready(responder.respond(&OffsetCommitResponse { throttle_time_ms: 0, topics }))
    })
}

/// The offsets that may be committed, and the responses for the others.
pub(super) fn check_topics(
    broker: &Broker,
    session: &Session,
    by_id: bool,
    topics: Vec<OffsetCommitRequestTopic>,
) -> (Vec<CommitTopic>, Answers) {
    let image = broker.image();
    let (mut known, mut refused) = (Vec::new(), Answers { by_id, topics: ByTopic::new() });
    for topic in topics {
        let found = if by_id { image.topics().by_id(topic.topic_id) } else { image.topic(&topic.name) };
        let name = found.map_or(&*topic.name, |found| &found.name);
        // What is not known by its id has no name to be denied by.
        let has_name = found.is_some() || !by_id;
        if has_name && !broker.may(session, Operation::Read, ResourceType::Topic, name) {
            refused.add(refuse(topic, ErrorCode::TopicAuthorizationFailed));
        } else {
            sort_out(found, topic, &mut known, &mut refused);
        }
    }
    (known, refused)
}

/// Has the group that `command` names store the offsets of `topics`, and answers for them and for what was refused.
fn store(
    broker: &Arc<Broker>,
    responder: Responder,
    command: CommitOffsets,
    topics: Vec<CommitTopic>,
    refused: Answers,
) -> Pending {
    let mut results: Vec<OffsetCommitResponseTopic> = topics.iter().map(unanswered).collect();
    let mut pieces = pieces(topics);
    let broker = Arc::clone(broker);
    let ask = move |topics| {
        let command = CommitOffsets { topics, ..command.clone() };
        broker.groups.submit(&command.group_id.clone(), GroupCommand::CommitOffsets(command))
    };
    let respond = move |results| {
        responder.respond(&OffsetCommitResponse { throttle_time_ms: 0, topics: merged(refused, results) })
    };
    if pieces.len() == 1 {
        let reply = ask(pieces.remove(0));
        return Pending::later(async move {
            note(reply.wait().await, results.iter_mut().flat_map(|topic| &mut topic.partitions));
            respond(results)
        });
    }
    // A task, as all of it is stored even if the client leaves.
    let stored = tokio::spawn(isolated(async move {
        let mut unanswered = results.iter_mut().flat_map(|topic| &mut topic.partitions);
        for piece in pieces {
            let count = piece.iter().map(|topic| topic.partitions.len()).sum();
            note(ask(piece).wait().await, unanswered.by_ref().take(count));
        }
        respond(results)
    }));
    Pending::beginning(async move {
        let ended = |error| ResponseAction::Close(format!("an OffsetCommit request ended without a response: {error}"));
        Pending::Ready(stored.await.unwrap_or_else(ended))
    })
}

/// The same topics in lists of at most [`PARTITIONS_AT_A_TIME`] partitions, in their order.
pub(super) fn pieces(topics: Vec<CommitTopic>) -> Vec<Vec<CommitTopic>> {
    let mut pieces = Vec::new();
    let (mut piece, mut room) = (Vec::new(), PARTITIONS_AT_A_TIME);
    for mut topic in topics {
        while topic.partitions.len() > room {
            let rest = topic.partitions.split_off(room);
            let partitions = std::mem::replace(&mut topic.partitions, rest);
            piece.push(CommitTopic { name: topic.name.clone(), topic_id: topic.topic_id, partitions });
            pieces.push(std::mem::take(&mut piece));
            room = PARTITIONS_AT_A_TIME;
        }
        room -= topic.partitions.len();
        piece.push(topic);
    }
    pieces.push(piece);
    pieces
}

/// Takes over what a group answered for these partitions.
pub(super) fn note<'a>(
    reply: Result<GroupReply, ErrorCode>,
    partitions: impl Iterator<Item = &'a mut OffsetCommitResponsePartition>,
) {
    match reply {
        Ok(GroupReply::CommitOffsets(reply)) => {
            let results = reply.topics.iter().flat_map(|topic| &topic.partitions);
            for (partition, result) in partitions.zip(results) {
                partition.error_code = result.error.code();
            }
        }
        Ok(_) => {}
        Err(error) => partitions.for_each(|partition| partition.error_code = error.code()),
    }
}

pub(super) fn refuse(topic: OffsetCommitRequestTopic, error: ErrorCode) -> OffsetCommitResponseTopic {
    let partition = |partition: OffsetCommitRequestPartition| OffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        error_code: error.code(),
    };
    let OffsetCommitRequestTopic { name, topic_id, partitions } = topic;
    OffsetCommitResponseTopic { name, topic_id, partitions: partitions.into_iter().map(partition).collect() }
}

/// Parts a topic into what can be committed and what is refused.
fn sort_out(
    found: Option<&Arc<TopicImage>>,
    topic: OffsetCommitRequestTopic,
    known: &mut Vec<CommitTopic>,
    refused: &mut Answers,
) {
    let by_id = refused.by_id;
    let error = if by_id && found.is_none() { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition };
    let (mut commits, mut refusals) = (Vec::new(), Vec::new());
    for partition in topic.partitions {
        let index = PartitionIndex(partition.partition_index);
        if found.is_some_and(|found| found.partition(index).is_some()) {
            commits.push(CommitPartition {
                partition: index,
                offset: Offset(partition.committed_offset),
                leader_epoch: LeaderEpoch(partition.committed_leader_epoch),
                metadata: partition.committed_metadata,
            });
        } else {
            refusals.push(OffsetCommitResponsePartition { partition_index: index.get(), error_code: error.code() });
        }
    }
    if let Some(found) = found.filter(|_| !commits.is_empty()) {
        let name = Str::from(&*found.name);
        known.push(CommitTopic { name, topic_id: found.id, partitions: commits });
    }
    if !refusals.is_empty() {
        let name = found.map_or(topic.name, |found| Str::from(&*found.name));
        let topic_id = topic.topic_id;
        refused.add(OffsetCommitResponseTopic { name, topic_id, partitions: refusals });
    }
}

pub(super) fn unanswered(topic: &CommitTopic) -> OffsetCommitResponseTopic {
    let partition = |partition: &CommitPartition| OffsetCommitResponsePartition {
        partition_index: partition.partition.get(),
        error_code: ErrorCode::UnknownServerError.code(),
    };
    OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(partition).collect(),
    }
}

/// The answer's topics, each once.
pub(super) struct Answers {
    /// Versions that name topics by id have no names in their answers.
    by_id: bool,
    topics: ByTopic<(Str, Uuid), OffsetCommitResponseTopic>,
}

impl Answers {
    fn add(&mut self, topic: OffsetCommitResponseTopic) {
        let OffsetCommitResponseTopic { name, topic_id, partitions } = topic;
        let key = if self.by_id { (Str::EMPTY, topic_id) } else { (name.clone(), Uuid::ZERO) };
        let new = || OffsetCommitResponseTopic { name, topic_id, partitions: Vec::new() };
        self.topics.entry(key, new).partitions.extend(partitions);
    }
}

/// What was refused first, then the group's results; each topic once, unless nothing was refused, as in Kafka's answers.
pub(super) fn merged(mut refused: Answers, results: Vec<OffsetCommitResponseTopic>) -> Vec<OffsetCommitResponseTopic> {
    if refused.topics.is_empty() {
        return results;
    }
    results.into_iter().for_each(|topic| refused.add(topic));
    refused.topics.into_topics()
}
