//! Tiered topics on a broker that has no tiered storage. Failed uploads are findings of the object store.

use stream_client::Finding;
use stream_metadata::{MetadataImage, TopicImage};
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    if broker.static_config.has_tiered_storage() {
        return Vec::new();
    }
    let node = broker.node_id();
    let is_here = |topic: &TopicImage| topic.partitions.values().any(|partition| partition.replicas.contains(&node));
    let mut tiered = image.topics().iter().filter(|topic| image.is_tiered(&topic.name) && is_here(topic));
    let Some(first) = tiered.next() else { return Vec::new() };
    let more = Some(tiered.count()).filter(|more| *more > 0).map(|more| format!(" (and {more} more)"));
    let message = format!(
        "broker {node} has replicas of the tiered topic {}{} and uploads nothing, so its disk fills: set \
         remote.log.storage.system.enable=true and hanzo.store.url",
        first.name,
        more.unwrap_or_default()
    );
    vec![Finding::new(ProblemKind::TieringDisabled, node.to_string(), message)]
}
