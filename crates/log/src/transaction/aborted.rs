//! The aborted transactions that a log has in memory.

use std::ops::Range;

use stream_codec::batch::BatchHeader;
use stream_types::{Offset, ProducerId};

/// A transaction that was aborted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// Its first record.
    pub first_offset: Offset,
    /// The marker that ended it.
    pub last_offset: Offset,
}

impl AbortedTransaction {
    /// Whether the batch belongs to it.
    pub fn contains(&self, header: &BatchHeader) -> bool {
        header.attributes.is_transactional()
            && header.producer_id == self.producer_id
            && (self.first_offset..=self.last_offset).contains(&header.base_offset)
    }
}

/// An entry of a `.txnindex` file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct IndexEntry {
    pub(crate) transaction: AbortedTransaction,
    /// No transaction that ends later begins below this offset.
    pub(crate) last_stable: Offset,
}

/// Sorted by the offsets of the markers, which all ranges here refer to.
///
/// A lookup stops at an entry's `last_stable`. A replay across a hole misses transactions, and leaves that field too high, so
/// the index lowers it to the first offset of every later entry.
#[derive(Debug, Default)]
pub(crate) struct AbortedIndex {
    entries: Vec<IndexEntry>,
    removals: u64,
}

impl AbortedIndex {
    pub(crate) fn new(mut entries: Vec<IndexEntry>) -> AbortedIndex {
        entries.sort_by_key(|entry| entry.transaction.last_offset);
        entries.dedup_by_key(|entry| entry.transaction.last_offset);
        lower_last_stable(&mut entries);
        AbortedIndex { entries, removals: 0 }
    }

    pub(crate) fn push(&mut self, entry: IndexEntry) {
        // Unless the log had a hole, this finds no entry.
        let limit = entry.last_stable.min(entry.transaction.first_offset);
        for earlier in self.entries.iter_mut().rev().take_while(|earlier| earlier.last_stable > limit) {
            earlier.last_stable = limit;
        }
        self.entries.push(entry);
    }

    /// Adds the entries that are missing. Of two for one marker, the one with the earlier first offset stays.
    pub(crate) fn complete(&mut self, found: &[IndexEntry]) {
        self.entries.extend(found);
        self.entries.sort_by_key(|entry| entry.transaction.first_offset);
        self.entries = AbortedIndex::new(std::mem::take(&mut self.entries)).entries;
    }

    pub(crate) fn get(&self, markers: Range<Offset>) -> &[IndexEntry] {
        &self.entries[self.positions(markers)]
    }

    pub(crate) fn all(&self) -> &[IndexEntry] {
        &self.entries
    }

    pub(crate) fn remove(&mut self, markers: Range<Offset>) {
        self.replace(markers, &[]);
    }

    /// Keeps only `kept` of the entries in a range.
    pub(crate) fn replace(&mut self, markers: Range<Offset>, kept: &[IndexEntry]) {
        let positions = self.positions(markers);
        self.removals += u64::from(positions.len() != kept.len());
        self.entries.splice(positions, kept.iter().copied());
        if !kept.is_empty() {
            lower_last_stable(&mut self.entries);
        }
        self.entries.shrink_to(2 * self.entries.len());
    }

    /// Changes whenever entries are removed.
    pub(crate) fn removals(&self) -> u64 {
        self.removals
    }

    /// The transactions that have a record or their marker in `offsets`, or span them.
    pub(crate) fn overlapping(&self, offsets: &Range<Offset>) -> Vec<IndexEntry> {
        let mut found = Vec::new();
        for entry in self.get(offsets.start..Offset(i64::MAX)) {
            if entry.transaction.first_offset < offsets.end {
                found.push(*entry);
            }
            if entry.last_stable >= offsets.end {
                break;
            }
        }
        found
    }

    fn positions(&self, markers: Range<Offset>) -> Range<usize> {
        let position = |offset| self.entries.partition_point(|entry| entry.transaction.last_offset < offset);
        position(markers.start)..position(markers.end.max(markers.start))
    }
}

/// Makes the field ascend too, which [`AbortedIndex::push`] relies on.
fn lower_last_stable(entries: &mut [IndexEntry]) {
    let mut limit = Offset(i64::MAX);
    for entry in entries.iter_mut().rev() {
        entry.last_stable = entry.last_stable.min(limit);
        limit = entry.last_stable.min(entry.transaction.first_offset);
    }
}
