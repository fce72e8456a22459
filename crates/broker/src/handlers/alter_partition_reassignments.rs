//! AlterPartitionReassignments (key 45), versions 0–1.
//!
//! - Gives partitions other replicas (KIP-455); null replicas take a reassignment back that is under way.
//! - v1 says whether a partition may get more or fewer replicas than it has (KIP-860).
//! - Needs Alter on the cluster.
//! - Answered when the reassignment has begun; ListPartitionReassignments says what is still under way.

use std::sync::Arc;

use stream_metadata::commands::{AlterPartitionReassignments, ApiError, PartitionReassignment};
use stream_metadata::{Command, Reply};
use stream_security::acl::Operation;
use stream_types::{ErrorCode, PartitionIndex, TopicPartition};
use stream_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartitionResponse,
    ReassignableTopic, ReassignableTopicResponse,
};

use super::request::Request;
use crate::broker::Broker;
use crate::net::Pending;

/// Begins and takes back reassignments.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: AlterPartitionReassignmentsRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !broker.may_on_cluster(&request.session, Operation::Alter) {
        let error = ErrorCode::ClusterAuthorizationFailed;
        return request.ready(&AlterPartitionReassignmentsResponse {
            responses: answers(&body.topics, || (error.code(), None)),
            ..refused(error)
        });
    }
    let partitions = body.topics.iter().flat_map(reassignments).collect();
    let allow_replication_factor_change = body.allow_replication_factor_change;
    let command = AlterPartitionReassignments { partitions, allow_replication_factor_change };
    let (broker, responder, session) = (Arc::clone(broker), request.responder, request.session.clone());
    Pending::later(async move {
        let response = match broker.change(&session, Command::AlterPartitionReassignments(command)).await {
            Ok(Reply::AlterPartitionReassignments(reply)) => {
                let mut results = reply.results.into_iter().map(|result: Result<(), ApiError>| match result {
                    Ok(()) => (0, None),
                    Err(error) => (error.code.code(), Some(error.message)),
                });
                let next = || results.next().unwrap_or((ErrorCode::UnknownServerError.code(), None));
                AlterPartitionReassignmentsResponse {
                    responses: answers(&body.topics, next),
                    ..refused(ErrorCode::None)
                }
            }
            Ok(_) => refused(ErrorCode::UnknownServerError),
            Err(error) => refused(error),
        };
        responder.respond(&AlterPartitionReassignmentsResponse { allow_replication_factor_change, ..response })
    })
}

fn reassignments(topic: &ReassignableTopic) -> impl Iterator<Item = PartitionReassignment> {
    topic.partitions.iter().map(|wanted| PartitionReassignment {
        partition: TopicPartition::new(&*topic.name, PartitionIndex(wanted.partition_index)),
        replicas: wanted.replicas.clone(),
    })
}

/// An answer for each partition, in the order of the request.
fn answers(
    topics: &[ReassignableTopic],
    mut next: impl FnMut() -> (i16, Option<String>),
) -> Vec<ReassignableTopicResponse> {
    let mut answer = |partition_index| {
        let (error_code, error_message) = next();
        ReassignablePartitionResponse { partition_index, error_code, error_message: error_message.map(Into::into) }
    };
    let of_topic = |topic: &ReassignableTopic| ReassignableTopicResponse {
        name: topic.name.clone(),
        partitions: topic.partitions.iter().map(|partition| answer(partition.partition_index)).collect(),
    };
    topics.iter().map(of_topic).collect()
}

fn refused(error: ErrorCode) -> AlterPartitionReassignmentsResponse {
    AlterPartitionReassignmentsResponse { error_code: error.code(), error_message: None, ..Default::default() }
}
