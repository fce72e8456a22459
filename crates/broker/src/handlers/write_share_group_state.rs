//! WriteShareGroupState (key 85), versions 0–1.
//!
//! - Needs ClusterAction. Brokers send each other the same operation in a NodeMessage (`share_state`).
//! - A write needs the epochs of the last read: FENCED_LEADER_EPOCH for an older leader, and otherwise FENCED_STATE_EPOCH.
//! - v1: the count of finished records (KIP-1226), which the coordinator computes itself.

use std::sync::Arc;

use stream_types::share::{DeliveryState, StateOperation, StateRange, StateResult, StateWrite};
use stream_types::{LeaderEpoch, Offset};
use stream_wire::write_share_group_state::{
    PartitionData, PartitionResult, WriteShareGroupStateRequest, WriteShareGroupStateResponse, WriteStateResult,
};

use super::request::Request;
use super::share_groups::{check_partition_count, serve_state, state_fields};
use crate::broker::Broker;
use crate::net::Pending;

/// Changes state for a leader.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: WriteShareGroupStateRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if let Err(pending) = check_partition_count(request, body.topics.iter().map(|it| it.partitions.len().max(1)).sum())
    {
        return pending;
    }
    let topics = body.topics.iter().map(|topic| (topic.topic_id, topic.partitions.iter().map(operation).collect()));
    serve_state(broker, request, body.group_id, topics.collect(), |topics| {
        let results = topics.into_iter().map(|(topic_id, partitions)| WriteStateResult {
            topic_id,
            partitions: partitions.into_iter().map(partition).collect(),
        });
        WriteShareGroupStateResponse { results: results.collect() }
    })
}

fn operation(data: &PartitionData) -> (i32, Option<StateOperation>) {
    let ranges = data.state_batches.iter().map(|batch| {
        let state = DeliveryState::from_code(batch.delivery_state)?;
        Some(StateRange {
            first: Offset(batch.first_offset),
            last: Offset(batch.last_offset),
            state,
            delivery_count: batch.delivery_count,
        })
    });
    let write = ranges.collect::<Option<_>>().map(|ranges| StateWrite {
        state_epoch: data.state_epoch,
        leader_epoch: LeaderEpoch(data.leader_epoch),
        start_offset: Offset(data.start_offset),
        ranges,
    });
    (data.partition, write.filter(|_| data.state_epoch >= 0 && data.leader_epoch >= 0).map(StateOperation::Write))
}

fn partition((partition, result): (i32, StateResult)) -> PartitionResult {
    PartitionResult { partition, error_code: state_fields(result).0, error_message: None }
}
