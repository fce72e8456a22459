//! DeleteShareGroupState (key 86), version 0.
//!
//! - Needs ClusterAction. Brokers send each other the same operation in a NodeMessage (`share_state`).
//! - State that does not exist is no error.

use std::sync::Arc;

use stream_types::share::{StateOperation, StateResult};
use stream_wire::delete_share_group_state::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, DeleteStateResult, PartitionData, PartitionResult,
};

use super::request::Request;
use super::share_groups::{check_partition_count, serve_state, state_fields};
use crate::broker::Broker;
use crate::net::Pending;

/// Deletes state.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: DeleteShareGroupStateRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if let Err(pending) = check_partition_count(request, body.topics.iter().map(|it| it.partitions.len().max(1)).sum())
    {
        return pending;
    }
    let topics = body.topics.iter().map(|topic| (topic.topic_id, topic.partitions.iter().map(operation).collect()));
    serve_state(broker, request, body.group_id, topics.collect(), |topics| {
        let results = topics.into_iter().map(|(topic_id, partitions)| DeleteStateResult {
            topic_id,
            partitions: partitions.into_iter().map(partition).collect(),
        });
        DeleteShareGroupStateResponse { results: results.collect() }
    })
}

fn operation(data: &PartitionData) -> (i32, Option<StateOperation>) {
    (data.partition, Some(StateOperation::Delete { state_epoch: i32::MAX }))
}

fn partition((partition, result): (i32, StateResult)) -> PartitionResult {
    PartitionResult { partition, error_code: state_fields(result).0, error_message: None }
}
