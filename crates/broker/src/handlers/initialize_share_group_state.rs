//! InitializeShareGroupState (key 83), version 0.
//!
//! - Needs ClusterAction. Brokers send each other the same operation in a NodeMessage (`share_state`).
//! - FENCED_STATE_EPOCH for an older state epoch, and for the same one once a leader has read the state.

use std::sync::Arc;

use stream_types::Offset;
use stream_types::share::{StateOperation, StateResult};
use stream_wire::initialize_share_group_state::{
    InitializeShareGroupStateRequest, InitializeShareGroupStateResponse, InitializeStateResult, PartitionData,
    PartitionResult,
};

use super::request::Request;
use super::share_groups::{check_partition_count, serve_state, state_fields};
use crate::broker::Broker;
use crate::net::Pending;

/// Creates or replaces state.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: InitializeShareGroupStateRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if let Err(pending) = check_partition_count(request, body.topics.iter().map(|it| it.partitions.len().max(1)).sum())
    {
        return pending;
    }
    let topics = body.topics.iter().map(|topic| (topic.topic_id, topic.partitions.iter().map(operation).collect()));
    serve_state(broker, request, body.group_id, topics.collect(), |topics| {
        let results = topics.into_iter().map(|(topic_id, partitions)| InitializeStateResult {
            topic_id,
            partitions: partitions.into_iter().map(partition).collect(),
        });
        InitializeShareGroupStateResponse { results: results.collect() }
    })
}

fn operation(data: &PartitionData) -> (i32, Option<StateOperation>) {
    let (state_epoch, start_offset) = (data.state_epoch, Offset(data.start_offset));
    (
        data.partition,
        (state_epoch >= 0).then_some(StateOperation::Initialize { state_epoch, start_offset, is_reset: true }),
    )
}

fn partition((partition, result): (i32, StateResult)) -> PartitionResult {
    PartitionResult { partition, error_code: state_fields(result).0, error_message: None }
}
