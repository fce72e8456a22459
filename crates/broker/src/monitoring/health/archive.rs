//! Archives that cannot run, cannot report, or have a gap. The store's findings cover uploads that fail.

use stream_client::Finding;
use stream_metadata::image::ARCHIVE_GAP_KEY;
use stream_metadata::{MetadataImage, TopicImage};
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let mut findings: Vec<Finding> =
        image.archived_topics().filter_map(|(name, _)| gaps(image, image.topic(name)?)).collect();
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
            findings.push(Finding::new(ProblemKind::ArchiveWithoutStore, "", message).with_partitions(partitions));
        }
    }
    for group in broker.store.archive.groups_with_members.lock().iter() {
        let message = format!(
            "the archive goes on, but group '{group}' has members and does not show its progress; stop them, or change \
             hanzo.archive.group"
        );
        findings.push(Finding::new(ProblemKind::ArchiveGroup, group.clone(), message));
    }
    findings
}

fn gaps(image: &MetadataImage, topic: &TopicImage) -> Option<Finding> {
    let gaps = || topic.partitions.keys().filter_map(|index| Some((index, image.archive_gap(topic, *index)?)));
    let (name, latest) = (&*topic.name, gaps().map(|(_, gap)| gap.timestamp.0).max()?);
    let ranges: Vec<String> =
        gaps().map(|(index, gap)| format!("{name}-{index} offsets {} to {}", gap.start, gap.end.plus(-1))).collect();
    let message = format!(
        "an election lost archived records, and new records at their offsets are not archived: {}; copy those, then \
         acknowledge it with 'hanzo-stream topics alter {name} --config {ARCHIVE_GAP_KEY}={latest}'",
        ranges.join(", ")
    );
    Some(Finding::new(ProblemKind::ArchiveGap, name, message))
}
