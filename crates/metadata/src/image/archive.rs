//! Which topics are archived, and how far.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::stored::metadata::ArchiveProgressRecord;
use stream_types::{ArchiveProgress, Offset, PartitionIndex, Uuid};

use super::{ConfigResource, MetadataImage};
use crate::config_def::topic_key;
use crate::error::MetadataError;
use crate::record::MetadataRecord;

/// The topic key that turns the archive on.
pub const ARCHIVE_KEY: &str = "hanzo.archive";
/// The topic key of the group that reports the archive's progress.
pub const ARCHIVE_GROUP_KEY: &str = "hanzo.archive.group";
/// The topic key of the time that a record waits for its object.
pub const ARCHIVE_INTERVAL_KEY: &str = "hanzo.archive.interval.ms";

/// Progress by topic id and partition. It outlasts `hanzo.archive=off`, so that no record is archived twice.
pub(crate) type ArchiveImage = BTreeMap<Uuid, Arc<BTreeMap<PartitionIndex, ArchiveProgress>>>;

/// The archive keys of a topic that is archived.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ArchiveSettings {
    /// `hanzo.archive.interval.ms`.
    pub interval: Duration,
    /// `hanzo.archive.group`.
    pub group: String,
}

impl ArchiveSettings {
    /// The settings in a topic's own values; `None` if it is not archived.
    pub fn of(configs: &BTreeMap<String, String>) -> Option<ArchiveSettings> {
        configs.get(ARCHIVE_KEY).filter(|format| format.trim() != "off")?;
        let value = |key| configs.get(key).map(|value| value.trim()).or_else(|| topic_key(key)?.default);
        let interval = Duration::from_millis(value(ARCHIVE_INTERVAL_KEY)?.parse().unwrap_or_default());
        Some(ArchiveSettings { interval, group: value(ARCHIVE_GROUP_KEY)?.to_owned() })
    }
}

impl MetadataImage {
    /// `None` if the topic is not archived.
    pub fn archive_settings(&self, topic: &str) -> Option<ArchiveSettings> {
        ArchiveSettings::of(self.configs.get(&ConfigResource::topic(topic))?)
    }

    /// The archived topics, by name.
    pub fn archived_topics(&self) -> impl Iterator<Item = (&str, ArchiveSettings)> {
        let configs = self.configs.parts().iter().flat_map(|part| part.iter());
        let archived: BTreeMap<_, _> =
            configs.filter_map(|(resource, own)| Some((resource.name.as_str(), ArchiveSettings::of(own)?))).collect();
        archived.into_iter()
    }

    /// How far the archive of a partition has come.
    pub fn archive_progress(&self, topic_id: Uuid, partition: PartitionIndex) -> ArchiveProgress {
        self.archive.get(&topic_id).and_then(|topic| topic.get(&partition)).copied().unwrap_or_default()
    }

    /// The next offset to archive; `None` if nothing was ever committed.
    pub fn archived_offset(&self, topic_id: Uuid, partition: PartitionIndex) -> Option<Offset> {
        Some(self.archive.get(&topic_id)?.get(&partition)?.offset)
    }

    /// The first offset that retention and compaction must leave alone; `None` if the topic is not archived.
    pub fn archive_limit(&self, topic: &str, partition: PartitionIndex) -> Option<Offset> {
        self.archive_settings(topic)?;
        Some(self.archive_progress(self.topic(topic)?.id, partition).offset)
    }

    pub(super) fn replay_archive_progress(&mut self, record: &ArchiveProgressRecord) -> Result<(), MetadataError> {
        let (topic_id, partition) = (record.topic_id, PartitionIndex(record.partition_id));
        let topic = self.topics.by_id(topic_id).ok_or(MetadataError::UnknownTopicId { topic_id })?;
        if topic.partition(partition).is_none() {
            return Err(MetadataError::UnknownPartition { topic: topic.name.to_string(), partition });
        }
        let progress =
            ArchiveProgress { offset: Offset(record.offset), claimed_day: record.claimed_day.try_into().ok() };
        Arc::make_mut(Arc::make_mut(&mut self.archive).entry(topic_id).or_default()).insert(partition, progress);
        Ok(())
    }

    pub(super) fn remove_archive_progress(&mut self, topic_id: Uuid) {
        if self.archive.contains_key(&topic_id) {
            Arc::make_mut(&mut self.archive).remove(&topic_id);
        }
    }

    pub(super) fn archive_records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.archive.iter().flat_map(|(topic_id, partitions)| {
            partitions.iter().map(|(index, progress)| archive_record(*topic_id, *index, *progress))
        })
    }
}

pub(crate) fn archive_record(topic_id: Uuid, partition: PartitionIndex, progress: ArchiveProgress) -> MetadataRecord {
    let claimed_day = progress.claimed_day.map_or(-1, i64::from);
    ArchiveProgressRecord { topic_id, partition_id: partition.get(), offset: progress.offset.get(), claimed_day }.into()
}
