//! Topics whose deduplication window is shortened for lack of memory. A follower counts too: it may become the leader.

use std::collections::BTreeMap;

use stream_admin::figure::duration;
use stream_client::Finding;
use stream_metadata::MetadataImage;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let (node, mut windows) = (broker.node_id(), BTreeMap::new());
    for partition in broker.partitions.all() {
        if let Some(stats) = partition.dedup_stats().filter(|stats| stats.is_shortened) {
            let shortest = windows.entry(partition.id.topic.clone()).or_insert(i64::MAX);
            *shortest = stats.window_ms.min(*shortest);
        }
    }
    let problem = |(topic, window_ms): (String, i64)| {
        let message = format!(
            "broker {node} has memory for only {} of the event ids of topic {topic}, so later repeats are stored: raise \
             hanzo.memory.bytes, or lower hanzo.dedup.window.ms",
            duration(window_ms as f64 / 1e3)
        );
        Finding::problem("dedup-window-shortened", topic, message)
    };
    windows.into_iter().map(problem).collect()
}
