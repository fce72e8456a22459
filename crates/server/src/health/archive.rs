//! Archives that cannot run or cannot report. The store's findings cover uploads that fail.

use stream_client::Finding;
use stream_metadata::MetadataImage;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let mut findings = Vec::new();
    if broker.store.client.is_none() {
        let topics = image.archived_topics().filter_map(|(name, _)| image.topic(name));
        let partitions = topics.flat_map(|topic| {
            let led = topic.partitions.iter().filter(|(_, partition)| partition.leader == Some(broker.node_id()));
            led.map(|(index, _)| format!("{}-{index}", topic.name))
        });
        let partitions: Vec<String> = partitions.collect();
        if !partitions.is_empty() {
            let message = "the broker has no object store, so nothing is archived and retention waits; set \
                           hanzo.store.url, or hanzo.archive=off on the topics";
            findings.push(Finding::problem("archive-without-store", "", message).with_partitions(partitions));
        }
    }
    for group in broker.store.archive.groups_with_members.lock().iter() {
        let message = format!(
            "the archive goes on, but group '{group}' has members and does not show its progress; stop them, or change \
             hanzo.archive.group"
        );
        findings.push(Finding::note("archive-group", group.clone(), message));
    }
    findings
}
