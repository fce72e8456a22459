//! Replaces a committed manifest whose root or page is lost.
//!
//! An earlier root and the segments since then have all that the object had. A listing only suggests those: the result
//! counts if it has the checksum in the object's name, which the controller has committed. If none does, an operator can
//! return to an earlier manifest.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use stream_codec::batch::Batch;
use stream_log::LogState;
use stream_types::{LeaderEpoch, ManifestId, TieredRange, WallMillis};

use super::key::{ObjectName, is_uploaded_in, naming_epoch};
use super::manifest::{decode_root, encode_page, encode_root};
use super::{
    Manifest, PAGE_SEGMENTS, PartitionKey, RemoteSegment, SegmentId, SegmentIndex, SegmentState, StoredObjects,
};

/// The root or a page of a committed manifest.
#[derive(Clone, Copy, Debug)]
pub struct LostObject {
    /// Its name.
    pub id: ManifestId,
    is_root: bool,
    range: TieredRange,
}

/// What a lost object may have listed, oldest first.
#[derive(Clone, Debug, Default)]
pub struct ManifestParts {
    /// Only a root has any.
    pub pages: Vec<ManifestId>,
    /// Those after the pages.
    pub segments: Vec<RemoteSegment>,
}

/// The end of the offsets that a return to an earlier manifest gives up.
#[derive(Debug)]
pub struct Gap {
    /// A batch without records, at the last of them.
    pub placeholder: Batch,
    /// That of the log behind it.
    pub state: LogState,
    /// The store's generation.
    pub generation: u64,
    /// The time of the return.
    pub now: WallMillis,
}

impl ManifestParts {
    /// `None` if the root is damaged.
    pub fn of_root(object: &[u8], id: &ManifestId) -> Option<ManifestParts> {
        decode_root(object, id).ok().map(|(pages, segments)| ManifestParts { pages, segments })
    }
}

impl LostObject {
    /// `key` is one that the loader of `range` has named.
    pub fn new(partition: &PartitionKey, key: &str, range: TieredRange) -> LostObject {
        let Some(ObjectName::Listing(id)) = partition.parse(key) else { unreachable!("{key} is a root or a page") };
        LostObject { id, is_root: partition.manifest(&id) == key, range }
    }

    /// The object, from a manifest that is still in memory.
    pub fn copy_from(&self, manifest: &Manifest) -> Option<Bytes> {
        let page = manifest.pages.iter().find(|page| page.id == self.id);
        let segments = if self.is_root { &manifest.tail } else { &page?.segments };
        self.rebuild(ManifestParts {
            pages: manifest.pages.iter().map(|page| page.id).collect(),
            segments: segments.clone(),
        })
    }

    /// The pages and segments that were probably committed after the commit `after`, and up to this object's.
    pub fn added_since(&self, stored: &StoredObjects, after: i64) -> (Vec<ManifestId>, Vec<SegmentId>) {
        // Only the leader of this object's own commit is known.
        let is_added = |sequence, is_of_leader| {
            after < sequence && (sequence < self.id.sequence || (sequence == self.id.sequence && is_of_leader))
        };
        let mut pages = Vec::new();
        let mut segments = BTreeMap::new();
        for key in &stored.keys {
            match stored.partition.parse(key) {
                Some(ObjectName::Listing(id))
                    if is_added(id.sequence, id.leader_epoch == self.id.leader_epoch)
                        && stored.partition.page(&id) == *key =>
                {
                    pages.push(id);
                }
                Some(ObjectName::Segment(id))
                    if is_added(id.sequence, is_uploaded_in(&id, self.id.leader_epoch)) && id.end <= self.range.end =>
                {
                    segments.insert((id.sequence, id.leader_epoch, id.base), id);
                }
                _ => {}
            }
        }

        // Of uploads that overlap, the later one was committed: it would not have been made otherwise.
        let mut chain: Vec<SegmentId> = Vec::new();
        for id in segments.into_values().rev() {
            if chain.last().is_none_or(|next| id.end <= next.base) {
                chain.push(id);
            }
        }
        chain.reverse();
        (pages, chain)
    }

    /// The object, if some of these parts give its checksum. Retention may have dropped the first ones.
    pub fn rebuild(&self, ManifestParts { pages, mut segments }: ManifestParts) -> Option<Bytes> {
        let matching = |(object, checksum)| (checksum == self.id.checksum).then_some(object);
        if !self.is_root {
            return segments.windows(PAGE_SEGMENTS).map(encode_page).find_map(matching);
        }

        // An unclean election cuts the end.
        segments.retain(|segment| segment.id.base < self.range.end);
        if let Some(last) = segments.last_mut() {
            last.end = last.end.min(self.range.end);
            last.last_epoch = self.range.last_epoch;
        }

        // All pages are full, and only the first has expired segments. So the tail's length decides their number.
        let count = self.range.segments as usize;
        (0..=segments.len().min(count).min(PAGE_SEGMENTS)).find_map(|in_tail| {
            let first_page = pages.len().checked_sub((count - in_tail).div_ceil(PAGE_SEGMENTS))?;
            matching(encode_root(&pages[first_page..], &segments[segments.len() - in_tail..]))
        })
    }
}

impl StoredObjects {
    /// The roots that were written for commits before `sequence`, newest first. Not all of them were committed.
    pub fn manifests_before(&self, sequence: i64) -> Vec<ManifestId> {
        let mut earlier = self.manifests_after(0, LeaderEpoch(0));
        earlier.retain(|id| id.sequence < sequence);
        earlier.sort_by_key(|id| Reverse((id.sequence, id.leader_epoch)));
        earlier
    }

    /// The roots before `committed` whose leader went on to the next commit, each with the root that shows it.
    ///
    /// A leader proposes a manifest only when the one before it is committed, and no other leader commits in its epoch.
    /// If it has made two proposals for one commit, neither counts.
    pub fn continued_manifests(&self, committed: ManifestId) -> Vec<(ManifestId, ManifestId)> {
        let roots = self.manifests_before(committed.sequence);
        let mut by_commit = BTreeMap::from([((committed.sequence, committed.leader_epoch), vec![committed])]);
        for id in &roots {
            by_commit.entry((id.sequence, id.leader_epoch)).or_default().push(*id);
        }

        let sole = roots.into_iter().filter(|id| by_commit[&(id.sequence, id.leader_epoch)].len() == 1);
        sole.filter_map(|id| Some((id, by_commit.get(&(id.sequence + 1, id.leader_epoch))?[0]))).collect()
    }
}

impl Manifest {
    /// Makes this earlier manifest the successor of the `lost` one. Returns the objects to store, the root last.
    ///
    /// Readers, followers and backups need a manifest that reaches the local log, so a `gap` ends with a segment of one
    /// offset. The rest stays uncovered, which keeps a sweep from deleting the objects there before they expire.
    pub fn succeed(
        &mut self,
        key: &PartitionKey,
        lost: &TieredRange,
        leader_epoch: LeaderEpoch,
        gap: Option<Gap>,
    ) -> Vec<(String, Bytes)> {
        assert!(self.id.sequence < lost.manifest.sequence, "only an earlier manifest replaces a lost one");
        self.id = lost.manifest;
        self.trim_start(self.start);

        let mut objects = Vec::new();
        if let Some(Gap { placeholder, state, generation, now }) = gap {
            let header = placeholder.header();
            assert_eq!(header.next_offset(), state.offset, "the state follows the placeholder");
            let id = SegmentId {
                base: header.base_offset,
                end: state.offset,
                leader_epoch: naming_epoch(generation, leader_epoch),
                sequence: lost.manifest.sequence + 1,
            };
            let segment = RemoteSegment {
                id,
                end: id.end,
                size: header.size() as u64,
                max_timestamp: header.max_timestamp,
                last_epoch: header.partition_leader_epoch,
                // It expires when the lost records would have.
                retention_timestamp: if lost.max_timestamp >= 0 { lost.max_timestamp } else { now.0 },
            };
            let mut index = SegmentIndex::default();
            index.add(header, 0, -1);
            index.describe(&segment);

            objects.push((key.log(&id), placeholder.bytes().clone()));
            objects.push((key.index(&id), index.encode(&id)));
            objects
                .push((key.state(&id), SegmentState { epochs: state.epochs, producers: state.producers }.encode(&id)));
            self.push(segment);
        }

        objects.extend(self.seal(key, leader_epoch, PAGE_SEGMENTS));
        objects
    }
}

#[cfg(test)]
mod tests {
    use stream_types::{Offset, PartitionIndex, Uuid};

    use super::*;

    const KEY: PartitionKey = PartitionKey { topic_id: Uuid::ZERO, partition: PartitionIndex(0) };
    const EPOCH: LeaderEpoch = LeaderEpoch(3);

    fn segment(id: SegmentId) -> RemoteSegment {
        let time = id.end.get();
        RemoteSegment { id, end: id.end, size: 9, max_timestamp: time, last_epoch: EPOCH, retention_timestamp: time }
    }

    #[test]
    fn every_root_and_page_is_rebuilt_from_the_root_before_it() {
        let mut manifest = Manifest::empty(ManifestId::default(), Offset::ZERO, EPOCH);
        let mut previous = ManifestParts::default();
        for sequence in 1..60 {
            let mut stored = StoredObjects { partition: KEY, keys: Default::default() };
            for _ in 0..15 {
                let id = SegmentId { base: manifest.end, end: manifest.end.plus(10), leader_epoch: EPOCH, sequence };
                let of_former_leader = SegmentId { leader_epoch: LeaderEpoch(2), end: id.end.plus(-3), ..id };
                stored.keys.extend([KEY.log(&id), KEY.log(&of_former_leader)]);
                manifest.push(segment(id));
            }
            manifest.trim_start(Offset(sequence * 50));
            let objects = manifest.seal(&KEY, EPOCH, PAGE_SEGMENTS);
            stored.keys.extend(objects.iter().map(|(key, _)| key.clone()));

            for (key, object) in &objects {
                let lost = LostObject::new(&KEY, key, manifest.range());
                let (pages, added) = lost.added_since(&stored, sequence - 1);
                let mut parts = previous.clone();
                parts.pages.extend(pages);
                parts.segments.extend(added.into_iter().map(segment));
                assert_eq!(lost.rebuild(parts.clone()).as_ref(), Some(object), "{key}");
                assert_eq!(lost.copy_from(&manifest).as_ref(), Some(object), "{key}");

                parts.pages.clear();
                parts.segments.iter_mut().for_each(|segment| segment.size += 1);
                assert_eq!(lost.rebuild(parts), None, "{key}");
            }
            previous = ManifestParts::of_root(&objects[objects.len() - 1].1, &manifest.id).expect("it is intact");
        }
        assert!(manifest.pages.len() > 1);
    }

    #[test]
    fn a_root_was_committed_only_if_its_leader_went_on_from_it() {
        let id = |sequence, epoch, checksum| ManifestId { sequence, leader_epoch: LeaderEpoch(epoch), checksum };
        let roots = [id(1, 0, 0), id(2, 0, 0), id(2, 0, 1), id(3, 0, 0), id(3, 1, 0), id(4, 1, 0)];
        let stored = StoredObjects { partition: KEY, keys: roots.iter().map(|id| KEY.manifest(id)).collect() };

        let proved = |committed| Vec::from_iter(stored.continued_manifests(committed).into_iter().map(|(id, _)| id));
        assert_eq!(proved(id(5, 1, 0)), [id(4, 1, 0), id(3, 1, 0), id(1, 0, 0)]);
        assert_eq!(proved(id(5, 2, 0)), [id(3, 1, 0), id(1, 0, 0)]);
    }
}
