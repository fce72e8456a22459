//! Consumers read from a replica in their own rack (KIP-392), if `replica.selector.class` is set.

use stream_metadata::MetadataImage;
use stream_types::{NodeId, Offset};

use super::PartitionFetch;
use crate::broker::Broker;

/// The first version in which a client may be sent to another replica.
pub(super) const CLOSEST_VERSION: i16 = 11;

/// The preferred read replica for a consumer in `rack`; `None` for this broker, the leader.
pub(super) fn closest(broker: &Broker, image: &MetadataImage, fetch: &PartitionFetch, rack: &str) -> Option<NodeId> {
    let partition = fetch.partition.as_ref().ok()?;
    if rack.is_empty() || broker.config.rack.as_deref() == Some(rack) {
        return None;
    }
    let offset = Offset(fetch.requested.partition.fetch_offset);
    let is_there =
        |node: NodeId| image.broker(node).is_some_and(|known| known.is_active() && known.rack.as_deref() == Some(rack));
    let followers = partition.in_sync_followers().into_iter();
    let able = followers.filter(|(node, log_end)| *log_end >= offset && is_there(*node));
    able.max_by_key(|(node, log_end)| (*log_end, *node)).map(|(node, _)| node)
}
