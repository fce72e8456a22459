//! Names the topics and groups that a restore leaves inconsistent when the backup is not continuous.
//!
//! Such a backup has every group's offsets, but only the records of tiered and compacted topics. Nothing in it says
//! which application wrote the records that it lacks. So every group and, with transactions, every topic is a suspect.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_admin::text::escaped;
use stream_broker::offline::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use stream_codec::batch::BatchIter;
use stream_codec::stored::share_state::ShareSnapshotKey;
use stream_codec::stored::{GroupRecord, decode_key};
use stream_metadata::MetadataImage;
use stream_metadata::image::{SCHEMAS_TOPIC, is_internal_topic};
use stream_types::{Offset, TopicPartition, limits};

use super::plan::Plan;
use crate::offline::stopped_node::{list, print_fact};

/// The partitions in which consumer groups and share groups have an offset. Pieces may be added in any order, and
/// repeatedly.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupOffsets(BTreeMap<OffsetKey, NewestRecord>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct OffsetKey {
    group: String,
    topic: String,
    partition: i32,
}

#[derive(Clone, Copy, Debug)]
struct NewestRecord {
    offset: Offset,
    is_tombstone: bool,
}

impl GroupOffsets {
    /// Adds the batches of a piece that are below `end`, if it is from a group coordinator's log.
    pub(super) fn add(&mut self, image: &MetadataImage, partition: &TopicPartition, piece: &Bytes, end: Offset) {
        let is_share_state = *partition.topic == *SHARE_STATE_TOPIC;
        if !is_share_state && *partition.topic != *OFFSETS_TOPIC {
            return;
        }

        let batches = BatchIter::new(piece.clone()).map_while(Result::ok);
        for batch in batches.take_while(|batch| batch.header().base_offset < end) {
            if batch.header().attributes.is_control() {
                continue;
            }
            let Ok(records) = batch.records(limits::DECOMPRESSED_BATCH_BYTES_MAX) else { continue };

            for record in records.map_while(Result::ok) {
                let found = NewestRecord { offset: batch.offset_of(&record), is_tombstone: record.value.is_none() };
                let key =
                    record.key.and_then(|key| if is_share_state { share_key(image, key) } else { commit_key(key) });
                let Some(key) = key else { continue };

                let newest = self.0.entry(key).or_insert(found);
                if found.offset > newest.offset {
                    *newest = found;
                }
            }
        }
    }

    /// The groups that have an offset in one of the topics.
    fn groups_of(&self, topics: &BTreeSet<&str>) -> BTreeSet<&str> {
        let live = self.0.iter().filter(|(key, newest)| !newest.is_tombstone && topics.contains(key.topic.as_str()));
        live.map(|(key, _)| key.group.as_str()).collect()
    }
}

/// Prints nothing if the backup is continuous, or if the `empty` topics had no records.
pub(super) fn print(plan: &Plan, empty: &[&str]) {
    let empty: BTreeSet<&str> = empty.iter().copied().collect();
    let mut lost = BTreeSet::new();
    let mut kept = BTreeSet::new();
    for partition in &plan.partitions {
        let topic: &str = &partition.name.topic;
        if !empty.contains(topic) {
            if partition.has_records() && !is_internal_topic(topic) && topic != SCHEMAS_TOPIC {
                kept.insert(topic);
            }
        } else if partition.records.end > partition.records.log_start {
            lost.insert(topic);
        }
    }
    if plan.is_continuous || lost.is_empty() {
        return;
    }

    let readers = plan.group_offsets.groups_of(&lost);
    let writers = plan.group_offsets.groups_of(&kept);
    if !plan.has_transactions() {
        kept.clear();
    }

    print_fact("inconsistent", "the backup is not continuous (hanzo.backup.continuous), so check these:");
    for (label, names) in [
        ("topics that lost their records", lost),
        ("topics that may keep a part of a transaction with those", kept),
        ("groups that lose what they had not read of those", readers),
        ("groups that do not repeat any output that they wrote to those", writers),
    ] {
        if !names.is_empty() {
            print_fact("", &format!("{label}: {}", escaped(&list(&Vec::from_iter(names)))));
        }
    }
}

fn commit_key(key: Bytes) -> Option<OffsetKey> {
    let (group, topic, partition) = match GroupRecord::decode(key, None).ok()? {
        GroupRecord::OffsetCommit(key, _) => (key.group, key.topic, key.partition),
        GroupRecord::LegacyOffsetCommit(key, _) => (key.group, key.topic, key.partition),
        _ => return None,
    };
    Some(OffsetKey { group: group.to_string(), topic: topic.to_string(), partition })
}

/// Updates are skipped: a share partition's state begins with a snapshot, and ends with the snapshot's tombstone.
fn share_key(image: &MetadataImage, key: Bytes) -> Option<OffsetKey> {
    let ShareSnapshotKey { group_id, topic_id, partition } = decode_key(key).ok()?;
    let topic = image.topics().by_id(topic_id)?;
    Some(OffsetKey { group: group_id.to_string(), topic: String::from(&*topic.name), partition })
}
