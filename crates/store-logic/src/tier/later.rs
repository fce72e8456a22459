//! Segments that were tiered after the last backup.
//!
//! Their manifest may never have been committed. A restore can use it all the same: a leader uploads only committed records, and stores a
//! manifest after its segments.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use stream_types::{LeaderEpoch, ManifestId, Offset};

use super::key::{ObjectName, naming_epoch};
use super::{Manifest, PartitionKey, SegmentId};

/// The listing of one partition's directory.
#[derive(Debug)]
pub struct StoredObjects {
    /// The partition.
    pub partition: PartitionKey,
    /// Its objects.
    pub keys: BTreeSet<String>,
}

impl StoredObjects {
    /// The manifests after the commit `sequence`, by the leader of `leader_epoch` or a later one; newest first.
    pub fn manifests_after(&self, sequence: i64, leader_epoch: LeaderEpoch) -> Vec<ManifestId> {
        let roots = self.keys.iter().filter_map(|key| match self.partition.parse(key)? {
            ObjectName::Listing(id) if self.partition.manifest(&id) == *key => Some(id),
            _ => None,
        });
        let mut later: Vec<_> = roots.filter(|id| id.sequence > sequence && id.leader_epoch >= leader_epoch).collect();
        later.sort_by_key(|id| Reverse((id.leader_epoch, id.sequence)));
        later
    }

    /// Whether the manifest adds segments to the commit `sequence`, all of them stored and of `generation`: another has other records.
    pub fn continues(&self, manifest: &Manifest, sequence: i64, generation: u64) -> bool {
        let mut added = manifest.segments().map(|segment| &segment.id).filter(|id| id.sequence > sequence).peekable();
        added.peek().is_some() && added.all(|id| is_of(id, generation) && self.has(id))
    }

    /// The highest end of the complete segments since `generation`.
    pub fn end(&self, generation: u64) -> Option<Offset> {
        self.segments(generation).map(|id| id.end).max()
    }

    /// The `.log` objects of those that end after `offset`.
    pub fn logs_after(&self, generation: u64, offset: Offset) -> BTreeSet<String> {
        self.segments(generation).filter(|id| id.end > offset).map(|id| self.partition.log(&id)).collect()
    }

    fn segments(&self, generation: u64) -> impl Iterator<Item = SegmentId> {
        self.keys.iter().filter_map(move |key| match self.partition.parse(key)? {
            ObjectName::Segment(id) if is_since(&id, generation) && self.has(&id) => Some(id),
            _ => None,
        })
    }

    fn has(&self, id: &SegmentId) -> bool {
        [self.partition.log(id), self.partition.index(id), self.partition.state(id)]
            .iter()
            .all(|key| self.keys.contains(key))
    }
}

fn is_of(id: &SegmentId, generation: u64) -> bool {
    is_since(id, generation) && !is_since(id, generation.saturating_add(1))
}

fn is_since(id: &SegmentId, generation: u64) -> bool {
    id.leader_epoch >= naming_epoch(generation, LeaderEpoch(0))
}
