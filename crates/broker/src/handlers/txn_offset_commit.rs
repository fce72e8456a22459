//! TxnOffsetCommit (key 28), versions 0–6.
//!
//! - Stores offsets that count only when the producer's transaction commits. Topics and partitions are checked as in OffsetCommit.
//! - The transaction coordinator confirms the transaction first, under a guard that the transaction's marker invalidates (KIP-890).
//! - Needs Write on the transactional id, and Read on the group and on each topic.
//! - v2: leader epochs, COORDINATOR_LOAD_IN_PROGRESS. v3: the member is validated (KIP-447). v4: TRANSACTION_ABORTABLE. v5: adds the
//!   group to the transaction itself (KIP-890). v6: topics by id, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH (KIP-1319).

use std::sync::Arc;

use stream_codec::Str;
use stream_coordinator::{CommitOffsets, CommitTopic, GroupCommand, GroupReply, TxnGuard, TxnProducer};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, TopicPartition};
use stream_wire::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponseTopic};
use stream_wire::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

use super::offset_commit::{check_topics, merged, note, pieces, refuse, unanswered};
use super::request::{Request, Responder};
use super::transactional::admit;
use crate::broker::Broker;
use crate::coordinators::shards::OFFSETS_TOPIC;
use crate::coordinators::transactions::Verification;
use crate::net::{Pending, ResponseAction, Session};

const LOADING_VERSION: i16 = 2;
const ABORTABLE_VERSION: i16 = 4;
const IMPLICIT_ADD_VERSION: i16 = 5;
const ID_VERSION: i16 = 6;

/// A commit without its offsets.
#[derive(Debug)]
struct TxnCommit {
    transactional_id: Str,
    producer: TxnProducer,
    verification: Verification,
    command: CommitOffsets,
}

/// Stores offsets of a group within a transaction.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: TxnOffsetCommitRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let (responder, version) = (request.responder, request.version());
    let checked = check(broker, &request.session, &body);
    let topics = body.topics.into_iter().map(as_plain_topic);
    if let Err(error) = checked {
        return Pending::Ready(respond(responder, topics.map(|topic| refuse(topic, error)).collect()));
    }
    let (known, refused) = check_topics(broker, &request.session, version >= ID_VERSION, topics.collect());
    if known.is_empty() {
        return Pending::Ready(respond(responder, merged(refused, Vec::new())));
    }
    let commit = TxnCommit {
        transactional_id: body.transactional_id,
        producer: TxnProducer::new(body.producer_id, body.producer_epoch),
        verification: if version >= IMPLICIT_ADD_VERSION { Verification::Add } else { Verification::Verify },
        command: CommitOffsets {
            group_id: body.group_id,
            generation_id_or_member_epoch: body.generation_id,
            member_id: body.member_id,
            group_instance_id: body.group_instance_id,
            ..CommitOffsets::default()
        },
    };
    let broker = Arc::clone(broker);
    // The connection's next request waits, so that it cannot overtake these offsets.
    Pending::beginning(async move {
        let results = commit.store(&broker, known).await;
        Pending::Ready(respond(responder, merged(refused, results)))
    })
}

fn check(broker: &Broker, session: &Session, body: &TxnOffsetCommitRequest) -> Result<(), ErrorCode> {
    admit(broker, session, Operation::Write, &body.transactional_id)?;
    if !broker.may(session, Operation::Read, ResourceType::Group, &body.group_id) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    if body.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    Ok(())
}

impl TxnCommit {
    async fn store(&self, broker: &Arc<Broker>, topics: Vec<CommitTopic>) -> Vec<OffsetCommitResponseTopic> {
        let mut results: Vec<OffsetCommitResponseTopic> = topics.iter().map(unanswered).collect();
        let mut partitions = results.iter_mut().flat_map(|topic| &mut topic.partitions);
        match self.verified_guard(broker).await {
            Ok(guard) => {
                for topics in pieces(topics) {
                    let count = topics.iter().map(|topic| topic.partitions.len()).sum();
                    let command = CommitOffsets { transaction: Some(guard), topics, ..self.command.clone() };
                    let reply = broker.groups.submit(&self.command.group_id, GroupCommand::CommitOffsets(command));
                    note(reply.wait().await, partitions.by_ref().take(count));
                }
            }
            Err(error) => note(Err(error), partitions),
        }
        results
    }

    async fn verified_guard(&self, broker: &Arc<Broker>) -> Result<TxnGuard, ErrorCode> {
        let group_id = &self.command.group_id;
        if self.command.member_id.is_empty() && broker.doubts_group(group_id) && !broker.admits_group(group_id).await {
            return Err(ErrorCode::InvalidGroupId);
        }
        let reply = broker.groups.submit(group_id, GroupCommand::GuardTransaction(self.producer)).wait().await?;
        let GroupReply::GuardTransaction(guard) = reply else { return Err(ErrorCode::CoordinatorNotAvailable) };
        let guard = guard?;
        if !guard.needs_verification {
            return Ok(guard);
        }
        let partition = broker.groups.partition_of(group_id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let partitions = vec![TopicPartition::new(OFFSETS_TOPIC, partition)];
        match broker
            .transactions
            .verify(&self.transactional_id, self.producer, partitions, self.verification)
            .await
            .pop()
        {
            Some(ErrorCode::None) => Ok(guard),
            // Errors of the transaction coordinator must not send the client looking for another group coordinator.
            None
            | Some(
                ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator,
            ) => Err(ErrorCode::CoordinatorLoadInProgress),
            Some(error) => Err(error),
        }
    }
}

fn as_plain_topic(topic: TxnOffsetCommitRequestTopic) -> OffsetCommitRequestTopic {
    let partition = |partition: TxnOffsetCommitRequestPartition| OffsetCommitRequestPartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        committed_metadata: partition.committed_metadata,
    };
    let partitions = topic.partitions.into_iter().map(partition).collect();
    OffsetCommitRequestTopic { name: topic.name, topic_id: topic.topic_id, partitions }
}

fn respond(responder: Responder, topics: Vec<OffsetCommitResponseTopic>) -> ResponseAction {
    let topic = |topic: OffsetCommitResponseTopic| {
        let partitions = topic.partitions.iter().map(|partition| TxnOffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: known_in(responder.version, partition.error_code),
        });
        TxnOffsetCommitResponseTopic { partitions: partitions.collect(), name: topic.name, topic_id: topic.topic_id }
    };
    responder.respond(&TxnOffsetCommitResponse { throttle_time_ms: 0, topics: topics.into_iter().map(topic).collect() })
}

/// Replaces an error that clients of this version do not know.
fn known_in(version: i16, code: i16) -> i16 {
    let older = match ErrorCode::from_code(code) {
        Some(ErrorCode::CoordinatorLoadInProgress) if version < LOADING_VERSION => ErrorCode::CoordinatorNotAvailable,
        Some(ErrorCode::TransactionAbortable) if version < ABORTABLE_VERSION => ErrorCode::InvalidTxnState,
        Some(ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch) if version < ID_VERSION => {
            ErrorCode::IllegalGeneration
        }
        _ => return code,
    };
    older.code()
}
