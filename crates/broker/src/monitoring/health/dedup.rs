//! Topics whose repeats may be stored. A follower counts too: it may become the leader.

use std::collections::BTreeMap;

use stream_admin::figure::duration;
use stream_client::Finding;
use stream_log::DedupStats;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let (node, mut topics) = (broker.node_id(), BTreeMap::<String, Vec<DedupStats>>::new());
    for partition in broker.partitions.all() {
        if let Some(stats) = partition.dedup_stats() {
            topics.entry(partition.id.topic.clone()).or_default().push(stats);
        }
    }
    let mut findings = Vec::new();
    for (topic, replicas) in topics {
        let shortest = |is_meant: fn(&DedupStats) -> bool| {
            let window_ms = replicas.iter().filter(|stats| is_meant(stats)).map(|stats| stats.window_ms).min()?;
            Some(duration(window_ms as f64 / 1e3))
        };
        if let Some(window) = shortest(|stats| stats.is_shortened) {
            let message = format!(
                "broker {node} has memory for only {window} of the event ids of topic {topic}, so later repeats are stored: raise \
                 hanzo.memory.bytes, or lower hanzo.dedup.window.ms"
            );
            findings.push(Finding::new(ProblemKind::DedupWindowShortened, &topic, message));
        }
        if let Some(window) = shortest(|stats| stats.unknown_below.is_some()) {
            let message = format!(
                "broker {node} knows the event ids of only the last {window} of topic {topic}, because earlier records are only in \
                 tiered storage; this ends within one window"
            );
            findings.push(Finding::new(ProblemKind::DedupWindowIncomplete, &topic, message));
        }
        let has_keyless = replicas.iter().any(|stats| stats.counts.keyless > 0);
        if has_keyless && image.topic(&topic).is_some_and(|found| found.partition_count() > 1) {
            let message = format!(
                "topic {topic} gets records without a key, whose repeats are stored if they go to another partition: give them a key"
            );
            findings.push(Finding::new(ProblemKind::DedupKeylessRecords, &topic, message));
        }
    }
    findings
}
