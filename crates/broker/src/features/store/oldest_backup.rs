//! The tiered partitions in this broker's oldest kept backup. Tiering deletes only what was garbage there already.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use stream_metadata::MetadataImage;
use stream_store_logic::tier::{OldestBackup, PartitionKey};
use stream_types::Uuid;

/// Keeps everything until it is set, and again after a takeover.
#[derive(Debug, Default)]
pub(super) struct OldestImage(Mutex<Tiered>);

#[derive(Debug, Default)]
struct Tiered {
    generation: u64,
    partitions: BTreeMap<PartitionKey, OldestBackup>,
    deleted_topics: BTreeSet<Uuid>,
}

impl OldestImage {
    pub(super) fn set(&self, image: &MetadataImage) {
        let mut partitions = BTreeMap::new();
        for topic in image.topics().iter() {
            for partition in topic.partitions.keys().copied() {
                let (sequence, range) = (image.tiered_sequence(topic.id, partition), image.tiered(topic.id, partition));
                let oldest = OldestBackup { sequence, start: range.map(|range| range.start) };
                partitions.extend((sequence > 0).then_some((PartitionKey { topic_id: topic.id, partition }, oldest)));
            }
        }
        let deleted_topics = image.deleted_tiered_topics().collect();
        *self.0.lock() = Tiered { generation: image.store_generation(), partitions, deleted_topics };
    }

    pub(super) fn partition(&self, generation: u64, key: PartitionKey) -> OldestBackup {
        let tiered = self.0.lock();
        tiered.partitions.get(&key).copied().filter(|_| tiered.generation == generation).unwrap_or_default()
    }

    pub(super) fn was_deleted(&self, generation: u64, topic_id: Uuid) -> bool {
        let tiered = self.0.lock();
        tiered.generation == generation && tiered.deleted_topics.contains(&topic_id)
    }
}
