//! ReadShareGroupStateSummary (key 87), versions 0–1.
//!
//! - Needs ClusterAction. Brokers send each other the same operation in a NodeMessage (`share_state`).
//! - State that does not exist has the start offset -1. No leader is fenced.
//! - v1: the count of finished records after the start offset (KIP-1226).

use std::sync::Arc;

use stream_types::share::{StateOperation, StateResult};
use stream_wire::read_share_group_state_summary::{
    PartitionData, PartitionResult, ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
    ReadStateSummaryResult,
};

use super::request::Request;
use super::share_groups::{check_partition_count, serve_state, state_fields};
use crate::broker::Broker;
use crate::net::Pending;

/// Reads start offsets.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ReadShareGroupStateSummaryRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if let Err(pending) = check_partition_count(request, body.topics.iter().map(|it| it.partitions.len().max(1)).sum())
    {
        return pending;
    }
    let topics = body.topics.iter().map(|topic| (topic.topic_id, topic.partitions.iter().map(operation).collect()));
    serve_state(broker, request, body.group_id, topics.collect(), |topics| {
        let results = topics.into_iter().map(|(topic_id, partitions)| ReadStateSummaryResult {
            topic_id,
            partitions: partitions.into_iter().map(partition).collect(),
        });
        ReadShareGroupStateSummaryResponse { results: results.collect() }
    })
}

fn operation(data: &PartitionData) -> (i32, Option<StateOperation>) {
    (data.partition, Some(StateOperation::Describe))
}

fn partition((partition, result): (i32, StateResult)) -> PartitionResult {
    let (error_code, state) = state_fields(result);
    PartitionResult {
        partition,
        error_code,
        error_message: None,
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch.get(),
        start_offset: state.start_offset.get(),
        delivery_complete_count: state.delivery_complete_count(),
    }
}
