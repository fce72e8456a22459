//! The ids of the window: a queue in offset order, with hash chains through it.
//!
//! Each entry links to the previous one of its bucket. So expiry only pops the front, truncation pops the back, and the memory is known
//! exactly: 28 bytes for each slot. A general hash table would need a second structure for the order, and doubles when it grows.

use std::collections::VecDeque;
use std::sync::Arc;

use stream_types::Offset;

use super::ids::IdHash;
use crate::memory::{IndexLoan, MemoryBudget};

const SLOT_BYTES: usize = size_of::<Entry>() + size_of::<u32>();
const SLOTS_MIN: usize = 64;
/// Entry numbers wrap at 32 bits.
const SLOTS_MAX: usize = 1 << 30;

#[derive(Clone, Copy, Debug)]
struct Entry {
    offset: Offset,
    hash: IdHash,
    /// The number of the previous entry of its bucket.
    previous: u32,
}

#[derive(Debug)]
pub(super) struct Index {
    entries: VecDeque<Entry>,
    /// The number of the first entry.
    first: u32,
    /// The number of each bucket's newest entry, one bucket for each slot. A stale number is harmless: hashes are compared in full.
    buckets: Vec<u32>,
    /// The newest offset in the window whose id was dropped for lack of memory.
    evicted: Option<Offset>,
    loan: IndexLoan,
}

impl Index {
    pub(super) fn new(budget: Arc<MemoryBudget>) -> Index {
        let loan = IndexLoan::new(budget);
        let mut index = Index { entries: VecDeque::new(), first: 0, buckets: Vec::new(), evicted: None, loan };
        index.resize(SLOTS_MIN);
        index
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.buckets.len() * SLOT_BYTES
    }

    pub(super) fn evicted(&self) -> Option<Offset> {
        self.evicted
    }

    /// Ascending.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Offset, IdHash)> {
        self.entries.iter().map(|entry| (entry.offset, entry.hash))
    }

    /// Makes room for this many ids at once, as far as the memory allows.
    pub(super) fn reserve(&mut self, count: usize) {
        self.resize(self.slots_for(self.len() + count).max(self.buckets.len()));
    }

    /// Reads the buckets of a batch in one loop, so that their cache misses overlap.
    pub(super) fn prefetch(&self, hashes: &[(i32, IdHash)]) {
        let entry = |number: u32| self.entries.get(number.wrapping_sub(self.first) as usize);
        let heads = hashes.iter().map(|(_, hash)| self.buckets[bucket_of(*hash, self.buckets.len())]);
        std::hint::black_box(heads.clone().fold(0, |all, head| all ^ head));
        let seconds = heads.filter_map(|head| Some(entry(head)?.previous));
        std::hint::black_box(seconds.clone().fold(0, |all, second| all ^ second));
        std::hint::black_box(seconds.filter_map(entry).fold(0, |all, second| all ^ second.previous));
    }

    pub(super) fn contains(&self, hash: IdHash) -> bool {
        let (mut number, mut end) = (self.buckets[bucket_of(hash, self.buckets.len())], self.entries.len());
        loop {
            let position = number.wrapping_sub(self.first) as usize;
            if position >= end {
                return false;
            }
            let entry = &self.entries[position];
            if entry.hash == hash {
                return true;
            }
            (number, end) = (entry.previous, position);
        }
    }

    /// Adds the id of the newest record. Without memory for it, the oldest id goes.
    pub(super) fn push(&mut self, hash: IdHash, offset: Offset) {
        let slots = self.buckets.len();
        if self.len() == slots {
            match self.wanted_slots() {
                // A small gain is not worth linking every entry again.
                wanted if wanted > slots + slots / 16 => self.resize(wanted),
                _ => self.evict(1),
            }
        }
        let (bucket, number) = (bucket_of(hash, self.buckets.len()), self.first.wrapping_add(self.len() as u32));
        let previous = std::mem::replace(&mut self.buckets[bucket], number);
        self.entries.push_back(Entry { offset, hash, previous });
    }

    /// Drops the ids below `start`.
    pub(super) fn expire(&mut self, start: Offset) {
        if self.entries.front().is_some_and(|entry| entry.offset < start) {
            self.drop_oldest(self.entries.partition_point(|entry| entry.offset < start));
        }
        self.evicted.take_if(|offset| *offset < start);
    }

    /// Drops the ids from `end` on.
    pub(super) fn truncate(&mut self, end: Offset) {
        while let Some(entry) = self.entries.pop_back_if(|entry| entry.offset >= end) {
            let bucket = bucket_of(entry.hash, self.buckets.len());
            self.buckets[bucket] = entry.previous;
        }
        self.evicted = self.evicted.map(|offset| offset.min(end.plus(-1)));
    }

    /// Returns the memory that is unused, or that other partitions have a claim to.
    pub(super) fn shrink(&mut self) {
        let (slots, wanted) = (self.buckets.len(), self.wanted_slots());
        let is_sparse = self.len() * 10 < slots * 7;
        if wanted < slots && (is_sparse || self.bytes() > self.loan.bytes_max()) {
            self.evict(self.len().saturating_sub(wanted));
            self.resize(wanted);
        }
    }

    fn wanted_slots(&self) -> usize {
        self.slots_for(self.len())
    }

    fn slots_for(&self, count: usize) -> usize {
        (count + count / 3).min(self.loan.bytes_max() / SLOT_BYTES).clamp(SLOTS_MIN, SLOTS_MAX)
    }

    fn evict(&mut self, count: usize) {
        if let Some(last) = count.checked_sub(1) {
            self.evicted = Some(self.entries[last].offset);
            self.drop_oldest(count);
        }
    }

    fn drop_oldest(&mut self, count: usize) {
        self.entries.drain(..count);
        self.first = self.first.wrapping_add(count as u32);
    }

    fn resize(&mut self, slots: usize) {
        assert!(self.len() <= slots, "every entry has a slot");
        self.loan.resize(slots * SLOT_BYTES);
        self.entries.shrink_to(slots);
        self.entries.reserve_exact(slots - self.len());
        self.buckets.clear();
        self.buckets.shrink_to(slots);
        self.buckets.reserve_exact(slots);
        self.buckets.resize(slots, 0);
        self.first = 1;
        for (number, entry) in (self.first..).zip(&mut self.entries) {
            entry.previous = std::mem::replace(&mut self.buckets[bucket_of(entry.hash, slots)], number);
        }
    }
}

fn bucket_of(hash: IdHash, buckets: usize) -> usize {
    ((u64::from(hash[0]) * buckets as u64) >> 32) as usize
}
