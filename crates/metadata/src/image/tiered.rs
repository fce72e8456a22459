//! The committed manifest of each tiered partition, and the deleted topics that still have objects in the store.
//!
//! This state is kept beside the topics, so that a commit does not look like a partition change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stream_codec::stored::metadata::{TieredManifestRecord, TieredTopicRemovalRecord};
use stream_types::{LeaderEpoch, ManifestId, Offset, PartitionIndex, TieredRange, Uuid};

use super::{ConfigResource, MetadataImage, TopicImage};
use crate::error::MetadataError;
use crate::record::MetadataRecord;

type Partitions = BTreeMap<PartitionIndex, TieredRange>;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TieredImage {
    /// A range that ends at [`Offset::NONE`] was cleared when tiering was disabled. It only keeps the sequence number.
    topics: BTreeMap<Uuid, Arc<Partitions>>,
    deleted: BTreeSet<Uuid>,
}

impl MetadataImage {
    /// Whether the topic sets `remote.storage.enable`, which has no broker default.
    pub fn is_tiered(&self, topic: &str) -> bool {
        let value = self.configs.value(&ConfigResource::topic(topic), "remote.storage.enable");
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// The partition's committed manifest. `None` before the first commit, and after tiering was disabled.
    pub fn tiered(&self, topic_id: Uuid, index: PartitionIndex) -> Option<TieredRange> {
        self.tiered_entry(topic_id, index).filter(|range| range.end != Offset::NONE)
    }

    /// The sequence number of the partition's last commit, or 0. Disabling tiering counts as a commit.
    pub fn tiered_sequence(&self, topic_id: Uuid, index: PartitionIndex) -> i64 {
        self.tiered_entry(topic_id, index).map_or(0, |range| range.manifest.sequence)
    }

    /// Every partition with a committed manifest.
    pub fn tiered_partitions(&self) -> impl Iterator<Item = (Uuid, PartitionIndex, TieredRange)> {
        self.tiered_entries().filter(|(_, _, range)| range.end != Offset::NONE)
    }

    /// The partitions whose manifest was committed or cleared since `before`. Those of deleted topics are left out.
    pub fn tiered_changed_since(&self, before: &MetadataImage) -> Vec<(Uuid, PartitionIndex)> {
        let mut changed = Vec::new();
        if Arc::ptr_eq(&self.tiered, &before.tiered) {
            return changed;
        }
        for (topic_id, partitions) in &self.tiered.topics {
            let old = before.tiered.topics.get(topic_id);
            if old.is_some_and(|old| Arc::ptr_eq(old, partitions)) {
                continue;
            }
            let differing =
                partitions.iter().filter(|(index, range)| old.and_then(|old| old.get(index)) != Some(range));
            changed.extend(differing.map(|(index, _)| (*topic_id, *index)));
        }
        changed
    }

    /// The deleted topics whose objects have not been deleted yet.
    pub fn deleted_tiered_topics(&self) -> impl Iterator<Item = Uuid> {
        self.tiered.deleted.iter().copied()
    }

    fn tiered_entry(&self, topic_id: Uuid, index: PartitionIndex) -> Option<TieredRange> {
        self.tiered.topics.get(&topic_id)?.get(&index).copied()
    }

    fn tiered_entries(&self) -> impl Iterator<Item = (Uuid, PartitionIndex, TieredRange)> {
        let topics = self.tiered.topics.iter();
        topics.flat_map(|(id, partitions)| partitions.iter().map(move |(index, range)| (*id, *index, *range)))
    }

    pub(super) fn replay_tiered_manifest(&mut self, record: &TieredManifestRecord) -> Result<(), MetadataError> {
        let (topic_id, partition) = (record.topic_id, PartitionIndex(record.partition_id));
        let topic = self.topics.by_id(topic_id).ok_or(MetadataError::UnknownTopicId { topic_id })?;
        if topic.partition(partition).is_none() {
            return Err(MetadataError::UnknownPartition { topic: topic.name.to_string(), partition });
        }
        let range = TieredRange {
            manifest: ManifestId {
                sequence: record.sequence,
                leader_epoch: LeaderEpoch(record.leader_epoch),
                checksum: record.checksum.cast_unsigned(),
            },
            start: Offset(record.start_offset),
            end: Offset(record.end_offset),
            last_epoch: LeaderEpoch(record.last_epoch),
            bytes: record.size.cast_unsigned(),
            segments: record.segments.cast_unsigned(),
            max_timestamp: record.max_timestamp,
        };
        let partitions = Arc::make_mut(&mut self.tiered).topics.entry(topic_id).or_default();
        Arc::make_mut(partitions).insert(partition, range);
        Ok(())
    }

    pub(super) fn replay_tiered_topic_removal(&mut self, record: &TieredTopicRemovalRecord) {
        let deleted = &mut Arc::make_mut(&mut self.tiered).deleted;
        if record.is_complete {
            deleted.remove(&record.topic_id);
        } else {
            deleted.insert(record.topic_id);
        }
    }

    /// Runs before the topic's configuration is removed: a topic without a commit can have objects too.
    pub(super) fn remove_tiered_topic(&mut self, topic: &TopicImage) {
        if self.is_tiered(&topic.name) || self.tiered.topics.contains_key(&topic.id) {
            let tiered = Arc::make_mut(&mut self.tiered);
            tiered.topics.remove(&topic.id);
            tiered.deleted.insert(topic.id);
        }
    }

    pub(super) fn forget_manifests(&mut self, topic_id: Uuid) {
        Arc::make_mut(&mut self.tiered).topics.remove(&topic_id);
    }

    pub(super) fn tiered_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let manifests = self.tiered_entries().map(|(id, index, range)| manifest_record(id, index, &range));
        let removal = |topic_id| MetadataRecord::from(TieredTopicRemovalRecord { topic_id, is_complete: false });
        manifests.chain(self.deleted_tiered_topics().map(removal))
    }
}

pub(crate) fn manifest_record(topic_id: Uuid, index: PartitionIndex, range: &TieredRange) -> MetadataRecord {
    let record = TieredManifestRecord {
        topic_id,
        partition_id: index.get(),
        sequence: range.manifest.sequence,
        leader_epoch: range.manifest.leader_epoch.get(),
        checksum: range.manifest.checksum.cast_signed(),
        start_offset: range.start.get(),
        end_offset: range.end.get(),
        last_epoch: range.last_epoch.get(),
        size: range.bytes.cast_signed(),
        segments: range.segments.cast_signed(),
        max_timestamp: range.max_timestamp,
    };
    record.into()
}
