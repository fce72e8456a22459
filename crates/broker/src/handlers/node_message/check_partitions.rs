//! Whether partitions would take a producer's records now. HTTP requests that span several partitions ask before they send anything.

use bytes::Bytes;
use stream_client::{CheckPartitions, PartitionRefusal};
use stream_metadata::TopicImage;
use stream_rpc::{from_json, to_json};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;

use crate::broker::Broker;
use crate::net::Session;
use crate::storage::partitions::AppendOutcome;

/// Above what an HTTP request may write to.
const PARTITIONS_MAX: usize = 4096;

pub(super) fn serve(broker: &Broker, session: &Session, content: &Bytes) -> Result<Bytes, ErrorCode> {
    let request: CheckPartitions = from_json(content).ok_or(ErrorCode::InvalidRequest)?;
    if request.partitions.len() > PARTITIONS_MAX {
        return Err(ErrorCode::InvalidRequest);
    }

    // The Produce that follows audits a denial.
    if !broker.would_let(session, Operation::Write, ResourceType::Topic, &request.topic) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    let image = broker.image();
    let topic = image.topic(&request.topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;

    let mut refusals = Vec::new();
    for partition in request.partitions {
        if let Some(outcome) = refusal(broker, topic, partition) {
            refusals.push(PartitionRefusal { partition, code: outcome.error.code(), message: outcome.message });
        }
    }
    Ok(to_json(&refusals))
}

fn refusal(broker: &Broker, topic: &TopicImage, index: i32) -> Option<AppendOutcome> {
    let partition = match broker.partition(topic, index) {
        Ok(partition) => partition,
        Err(error) => return Some(AppendOutcome::refused(error, None)),
    };
    if let Some(refusal) = partition.refusal_of_acks_all() {
        return Some(partition.outcome_of(&refusal));
    }
    broker.disk_space.refuses_producers(&partition).then(AppendOutcome::disk_full)
}
