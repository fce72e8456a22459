//! A leader's request to its followers: whether their disks would have room for producers.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_rpc::{Lane, NodeRequest, Route, json_content};
use stream_types::{PartitionIndex, Uuid};
use stream_wire::node_message::MessageKind;

use crate::context::Context;
use crate::storage::partitions::Partition;

const ROUTE: Route = Route { lane: Lane::LeaderLogs, timeout: Duration::from_secs(2) };

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HasRoomRequest {
    topic_id: Uuid,
    partition: PartitionIndex,
}

json_content!(HasRoomRequest);

impl NodeRequest for HasRoomRequest {
    const KIND: MessageKind = MessageKind::ReplicaHasRoom;
    type Response = bool;
}

/// Whether every in-sync follower has room. The controller may elect any of them.
pub(crate) async fn all_followers(context: &Context, partition: &Partition) -> bool {
    let request = HasRoomRequest { topic_id: partition.topic_id, partition: partition.id.partition };
    let image = context.image();
    let Some(assigned) = image.topics().by_id(request.topic_id).and_then(|topic| topic.partition(request.partition))
    else {
        return false;
    };

    for &node in assigned.isr.iter() {
        if node != context.node_id() && !matches!(context.router.call(node, ROUTE, &request).await, Ok(true)) {
            return false;
        }
    }
    true
}

pub(crate) fn serve(context: &Context, request: &HasRoomRequest) -> bool {
    let partition = context.partitions.get(request.topic_id, request.partition);
    partition.is_some_and(|partition| partition.reader().is_some() && !context.disk_space.refuses_producers(&partition))
}
