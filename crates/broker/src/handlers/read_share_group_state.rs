//! ReadShareGroupState (key 84), version 0.
//!
//! - Needs ClusterAction. Brokers send each other the same operation in a NodeMessage (`share_state`).
//! - It stores a higher leader epoch, and a lower one is FENCED_LEADER_EPOCH. State that is not initialized is INVALID_REQUEST.

use std::sync::Arc;

use stream_types::share::{StateOperation, StateResult};
use stream_types::{ErrorCode, LeaderEpoch};
use stream_wire::read_share_group_state::{
    PartitionData, PartitionResult, ReadShareGroupStateRequest, ReadShareGroupStateResponse, ReadStateResult,
    StateBatch,
};

use super::request::Request;
use super::share_groups::{check_partition_count, serve_state, state_fields};
use crate::broker::Broker;
use crate::net::Pending;

/// Reads state for a leader.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ReadShareGroupStateRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if let Err(pending) = check_partition_count(request, body.topics.iter().map(|it| it.partitions.len().max(1)).sum())
    {
        return pending;
    }
    let topics = body.topics.iter().map(|topic| (topic.topic_id, topic.partitions.iter().map(operation).collect()));
    serve_state(broker, request, body.group_id, topics.collect(), |topics| {
        let results = topics.into_iter().map(|(topic_id, partitions)| ReadStateResult {
            topic_id,
            partitions: partitions.into_iter().map(partition).collect(),
        });
        ReadShareGroupStateResponse { results: results.collect() }
    })
}

fn operation(data: &PartitionData) -> (i32, Option<StateOperation>) {
    let read = StateOperation::Read { leader_epoch: LeaderEpoch(data.leader_epoch), truncation: None };
    (data.partition, (data.leader_epoch >= 0).then_some(read))
}

fn partition((partition, result): (i32, StateResult)) -> PartitionResult {
    let (error_code, state) = state_fields(result.and_then(|state| state.ok_or(ErrorCode::InvalidRequest).map(Some)));
    let batches = state.ranges.iter().map(|range| StateBatch {
        first_offset: range.first.get(),
        last_offset: range.last.get(),
        delivery_state: range.state as i8,
        delivery_count: range.delivery_count,
    });
    PartitionResult {
        partition,
        error_code,
        error_message: None,
        state_epoch: state.state_epoch,
        start_offset: state.start_offset.get(),
        state_batches: batches.collect(),
    }
}
