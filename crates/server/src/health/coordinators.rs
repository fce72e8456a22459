//! Partitions of `__consumer_offsets` that this broker leads and whose groups it does not serve.

use std::time::Duration;

use stream_client::Finding;
use stream_metadata::MetadataImage;

use crate::broker::Broker;
use crate::coordinator::OFFSETS_TOPIC;

/// Loading after an election takes much less.
const STUCK_AFTER: Duration = Duration::from_secs(10);

pub(crate) fn stuck(broker: &Broker) -> Vec<String> {
    let now = broker.clock.monotonic();
    let stuck = broker.groups.loading().into_iter().filter(|(_, since)| now.since(*since) >= STUCK_AFTER);
    stuck.map(|(index, _)| format!("{OFFSETS_TOPIC}-{index}")).collect()
}

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let (node, stuck) = (broker.node_id(), stuck(broker));
    let Some(first) = stuck.first() else { return Vec::new() };
    let more = if stuck.len() > 1 { format!(" and {} more", stuck.len() - 1) } else { String::new() };
    let message = format!(
        "the group coordinator of broker {node} is stuck: it has not loaded {first}{more} within {} s, so these groups can neither \
         join nor commit; bring back missing replicas, and read the broker's log",
        STUCK_AFTER.as_secs()
    );
    vec![Finding::problem("stuck-coordinator", node.to_string(), message).with_partitions(stuck)]
}
