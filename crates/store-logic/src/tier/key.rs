//! Object names.
//!
//! ```text
//! tier/{topic id}/{partition}/{base offset}-{end offset}-{leader epoch}-{sequence}.{log,index,state}
//! tier/{topic id}/{partition}/manifest-{sequence}-{leader epoch}-{checksum}
//! tier/{topic id}/{partition}/page-{sequence}-{leader epoch}-{checksum}
//! ```

use stream_types::{LeaderEpoch, ManifestId, Offset, PartitionIndex, Uuid};

/// What each generation adds to the leader epoch in a segment's name.
const EPOCHS_PER_GENERATION: i32 = 1_000_000;
/// The generations that fit into an epoch.
const GENERATIONS: u64 = 2_000;

/// The epoch for the names of a leader's segments. After a takeover, another copy of the cluster may have uploaded other records with the
/// same offsets, leader epoch and sequence.
pub(super) fn naming_epoch(generation: u64, leader_epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(leader_epoch.0.saturating_add((generation % GENERATIONS) as i32 * EPOCHS_PER_GENERATION))
}

/// Whether the leader of `leader_epoch` has uploaded the segment, in any generation.
pub(super) fn is_uploaded_in(id: &SegmentId, leader_epoch: LeaderEpoch) -> bool {
    id.leader_epoch.0.wrapping_sub(leader_epoch.0) % EPOCHS_PER_GENERATION == 0
}

/// A partition, by topic id: a topic that is created again shares nothing with its predecessor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PartitionKey {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: PartitionIndex,
}

/// The name of a segment's three objects.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SegmentId {
    /// Its first offset. After DeleteRecords, its first batch may begin below.
    pub base: Offset,
    /// The offset after its last record.
    pub end: Offset,
    /// The epoch of the leader that uploaded it, plus a million for each generation of the store.
    pub leader_epoch: LeaderEpoch,
    /// The commit that it was uploaded for.
    pub sequence: i64,
}

/// What the name of a listed object says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ObjectName {
    /// One of its three objects.
    Segment(SegmentId),
    /// A manifest or a page.
    Listing(ManifestId),
}

/// The directory of all objects of a topic.
pub fn topic_directory(topic_id: Uuid) -> String {
    format!("tier/{topic_id}")
}

impl PartitionKey {
    /// The partition of a tiered object, and what the object is.
    pub fn of_object(key: &str) -> Option<(PartitionKey, ObjectName)> {
        let [_, topic_id, index, _] = key.split('/').collect::<Vec<_>>()[..] else { return None };
        let partition =
            PartitionKey { topic_id: topic_id.parse().ok()?, partition: PartitionIndex(index.parse().ok()?) };
        Some((partition, partition.parse(key)?))
    }

    /// The directory of the partition's objects.
    pub fn directory(&self) -> String {
        format!("{}/{}", topic_directory(self.topic_id), self.partition)
    }

    /// The object with the segment's batches.
    pub fn log(&self, id: &SegmentId) -> String {
        self.segment(id, "log")
    }

    /// The object with its [`SegmentIndex`](super::SegmentIndex).
    pub fn index(&self, id: &SegmentId) -> String {
        self.segment(id, "index")
    }

    /// The object with its [`SegmentState`](super::SegmentState).
    pub fn state(&self, id: &SegmentId) -> String {
        self.segment(id, "state")
    }

    /// The root object of a manifest.
    pub fn manifest(&self, id: &ManifestId) -> String {
        self.listing("manifest", id)
    }

    pub(super) fn page(&self, id: &ManifestId) -> String {
        self.listing("page", id)
    }

    /// `None` for a key that this broker would not have written.
    pub(super) fn parse(&self, key: &str) -> Option<ObjectName> {
        let name = key.rsplit('/').next()?;
        let (stem, suffix) = name.split_once('.').unwrap_or((name, ""));
        match stem.split('-').collect::<Vec<_>>()[..] {
            [kind @ ("manifest" | "page"), sequence, epoch, checksum] => {
                let id = ManifestId {
                    sequence: sequence.parse().ok()?,
                    leader_epoch: LeaderEpoch(epoch.parse().ok()?),
                    checksum: u32::from_str_radix(checksum, 16).ok()?,
                };
                (self.listing(kind, &id) == key).then_some(ObjectName::Listing(id))
            }
            [base, end, epoch, sequence] if matches!(suffix, "log" | "index" | "state") => {
                let id = SegmentId {
                    base: Offset(base.parse().ok()?),
                    end: Offset(end.parse().ok()?),
                    leader_epoch: LeaderEpoch(epoch.parse().ok()?),
                    sequence: sequence.parse().ok()?,
                };
                (self.segment(&id, suffix) == key).then_some(ObjectName::Segment(id))
            }
            _ => None,
        }
    }

    fn segment(&self, id: &SegmentId, suffix: &str) -> String {
        let SegmentId { base: Offset(base), end: Offset(end), leader_epoch: LeaderEpoch(epoch), sequence } = id;
        format!("{}/{base:020}-{end:020}-{epoch:010}-{sequence:010}.{suffix}", self.directory())
    }

    fn listing(&self, kind: &str, id: &ManifestId) -> String {
        let ManifestId { sequence, leader_epoch: LeaderEpoch(epoch), checksum } = id;
        format!("{}/{kind}-{sequence:010}-{epoch:010}-{checksum:08x}", self.directory())
    }
}
