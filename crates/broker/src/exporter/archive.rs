//! The metrics of archived topics.

use stream_metadata::MetadataImage;

use super::families::Kind;
use super::series::Series;
use crate::broker::Broker;
use crate::features::store::ArchiveCounts;

/// One archived topic on this broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ArchivedTopic {
    name: String,
    counts: ArchiveCounts,
    /// Offsets between the archive and the last stable offset, in the partitions that this broker leads.
    pending: u64,
}

pub(super) fn take(broker: &Broker, image: &MetadataImage) -> Vec<ArchivedTopic> {
    let topics = image.archived_topics().filter_map(|(name, _)| image.topic(name));
    let topics = topics.map(|topic| {
        let pending = topic.partitions.keys().filter_map(|index| {
            let partition = broker.partitions.get(topic.id, *index).filter(|partition| partition.is_leading())?;
            let reader = partition.reader()?;
            let archived = image.archive_progress(topic.id, *index).offset.max(reader.log_start());
            u64::try_from(reader.last_stable_offset().get() - archived.get()).ok()
        });
        let counts = broker.store.archive.counts.lock().get(&topic.id).copied().unwrap_or_default();
        ArchivedTopic { name: topic.name.to_string(), counts, pending: pending.sum() }
    });
    topics.collect()
}

pub(super) fn write(series: &mut Series<'_>, topics: &[ArchivedTopic]) {
    let mut family = |name, kind, help, value: fn(&ArchivedTopic) -> u64| {
        series.family((name, kind, help), topics.iter(), |family, topic| {
            family.integer(&[("topic", &topic.name)], value(topic));
        });
    };
    let help = "Archive objects that this broker has stored, by topic.";
    family("hanzo_archive_objects_total", Kind::Counter, help, |topic| topic.counts.objects);
    let help = "Records in the archive objects that this broker has stored, by topic.";
    family("hanzo_archive_records_total", Kind::Counter, help, |topic| topic.counts.records);
    let help = "Compressed bytes of the archive objects that this broker has stored, by topic.";
    family("hanzo_archive_bytes_total", Kind::Counter, help, |topic| topic.counts.bytes);
    let help = "Committed offsets that are not archived yet in the partitions that this broker leads, by topic.";
    family("hanzo_archive_pending_records", Kind::Gauge, help, |topic| topic.pending);
}
