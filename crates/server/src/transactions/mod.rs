//! What brokers ask of each other in a transaction: a partition's leader asks the coordinator before it appends, and the
//! coordinator has leaders write markers. Both are local calls where one broker has both roles.

mod send_markers;
mod verify;

use std::sync::Arc;

use stream_client::Connection;
use stream_metadata::MetadataImage;
use stream_types::{ErrorCode, NodeId, TopicPartition};

use crate::broker::Broker;
use crate::broker_links::Traffic;

pub(crate) use send_markers::start;
pub(crate) use verify::{Verification, add_or_verify, verify};

/// The leader of a partition.
///
/// # Errors
/// UNKNOWN_TOPIC_OR_PARTITION or LEADER_NOT_AVAILABLE.
fn leader_of(image: &MetadataImage, partition: &TopicPartition) -> Result<NodeId, ErrorCode> {
    let found = image.topic(&partition.topic).and_then(|topic| topic.partition(partition.partition));
    found.ok_or(ErrorCode::UnknownTopicOrPartition)?.leader.ok_or(ErrorCode::LeaderNotAvailable)
}

async fn connect(broker: &Broker, node: NodeId, traffic: Traffic) -> Result<Arc<Connection>, String> {
    let config = &broker.config;
    broker
        .links
        .to(&broker.image(), node, traffic, &config.inter_broker_listener_name, &config.cluster.broker_security)
        .await
}

/// Runs `call` until it ends, or until `is_current` finds that its broker no longer leads what it was asked about.
async fn while_leader<T>(
    broker: &Broker,
    is_current: impl Fn(&MetadataImage) -> bool,
    call: impl Future<Output = T>,
) -> Option<T> {
    const CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(200);
    let has_moved =
        async { while broker.stopping.goes_on_after(CHECK_INTERVAL).await && is_current(&broker.image()) {} };
    tokio::select! {
        result = call => Some(result),
        () = has_moved => None,
    }
}

/// The partitions by topic, in their order.
pub(crate) fn by_topic(partitions: &[TopicPartition]) -> impl Iterator<Item = (stream_codec::Str, Vec<i32>)> {
    let topics = partitions.chunk_by(|one, next| one.topic == next.topic);
    topics.map(|same| ((&same[0].topic).into(), same.iter().map(|one| one.partition.get()).collect()))
}
