//! Recent batches in memory, for readers near the end of the log.
//!
//! A log that nobody reads keeps little: filling fresh memory for each of many partitions costs more than the append.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use smallvec::SmallVec;
use stream_types::Offset;

use crate::memory::MemoryBudget;

/// The size of a cache that has no reader (bytes).
const UNREAD_BYTES_MAX: usize = 64 * 1024;

/// A batch in two pieces: a header (or the whole batch, if it was small) and a body.
#[derive(Clone, Debug)]
pub(crate) struct Recent {
    pub(crate) base_offset: Offset,
    pub(crate) next_offset: Offset,
    /// Base offset of the segment that has the batch.
    pub(crate) segment: Offset,
    /// Where in the segment it begins (bytes).
    pub(crate) position: u64,
    pub(crate) head: Bytes,
    pub(crate) body: Bytes,
    /// Memory that the pieces keep from being freed, and what is remembered of them (bytes).
    pub(crate) pinned: usize,
}

impl Recent {
    /// What a cached batch takes beside its bytes.
    pub(crate) const OVERHEAD_BYTES: usize = size_of::<Recent>();

    pub(crate) fn len(&self) -> usize {
        self.head.len() + self.body.len()
    }

    pub(crate) fn piece_count(&self) -> usize {
        1 + usize::from(!self.body.is_empty())
    }
}

/// Batches that have left the cache. Once it is full, an append usually evicts one.
pub(crate) type Evicted = SmallVec<Recent, 2>;

/// A contiguous run of the newest batches, at most so many bytes of them.
#[derive(Debug)]
pub(crate) struct Tail {
    batches: VecDeque<Recent>,
    pinned: usize,
    bytes_max: usize,
    budget: Option<Arc<MemoryBudget>>,
    /// The budget asks this cache when it needs memory.
    is_keeper: bool,
    /// Something was added since the budget asked last.
    has_grown: bool,
    /// How much may still be added before the cache counts as having no reader (bytes). Each read renews it.
    reader_credit: AtomicUsize,
}

impl Tail {
    pub(crate) fn new(bytes_max: usize) -> Tail {
        Tail {
            batches: VecDeque::new(),
            pinned: 0,
            bytes_max,
            budget: None,
            is_keeper: false,
            has_grown: false,
            reader_credit: AtomicUsize::new(0),
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.bytes_max > 0
    }

    /// Changes the limits; what is over them goes with the next batch.
    pub(crate) fn set_limits(&mut self, bytes_max: usize, budget: Option<Arc<MemoryBudget>>) {
        self.clear();
        self.bytes_max = bytes_max;
        if budget.is_some() {
            self.budget = budget;
            self.is_keeper = false;
        }
    }

    /// Adds batches that follow the last; returns what had to go, to be freed without a lock held.
    pub(crate) fn extend(&mut self, batches: impl Iterator<Item = Recent>) -> Evicted {
        let before = self.pinned;
        for batch in batches {
            self.charge(batch.pinned);
            self.batches.push_back(batch);
        }
        self.has_grown = true;
        let credit = self.reader_credit.get_mut();
        let bytes_max = if *credit > 0 { self.bytes_max } else { self.bytes_max.min(UNREAD_BYTES_MAX) };
        *credit = credit.saturating_sub(self.pinned - before);
        self.shrink_to(bytes_max)
    }

    /// Whether the budget has to be told that there is something here: once.
    pub(crate) fn becomes_keeper(&mut self) -> bool {
        self.budget.is_some() && !self.batches.is_empty() && !std::mem::replace(&mut self.is_keeper, true)
    }

    /// Gives up memory that others need, to be freed without a lock held; and whether there is something left to ask for.
    pub(crate) fn give_way(&mut self) -> (Evicted, bool) {
        let left = if std::mem::take(&mut self.has_grown) { self.pinned / 2 } else { 0 };
        let given = self.shrink_to(left);
        if self.batches.is_empty() {
            self.batches = VecDeque::new();
            self.is_keeper = false;
        }
        (given, self.is_keeper)
    }

    fn shrink_to(&mut self, bytes: usize) -> Evicted {
        let mut evicted = Evicted::new();
        while self.pinned > bytes {
            let Some(batch) = self.batches.pop_front() else { break };
            self.release(batch.pinned);
            evicted.push(batch);
        }
        evicted
    }

    pub(crate) fn clear(&mut self) {
        self.release(self.pinned);
        self.batches = VecDeque::new();
    }

    /// Drops batches of segments before the one that begins at `segment`.
    pub(crate) fn forget_before(&mut self, segment: Offset) {
        while let Some(batch) = self.batches.pop_front_if(|batch| batch.segment < segment) {
            self.release(batch.pinned);
        }
    }

    /// Notes that the log has a reader, for which the cache may grow to its full size.
    pub(crate) fn note_reader(&self) {
        self.reader_credit.store(self.bytes_max, Ordering::Relaxed);
    }

    /// The batches from the one that holds `offset` on; `None` if that one is not here.
    pub(crate) fn from(&self, offset: Offset) -> Option<impl Iterator<Item = &Recent> + Clone> {
        if offset < self.batches.front()?.base_offset {
            return None;
        }
        let first = self.batches.partition_point(|batch| batch.next_offset <= offset);
        (first < self.batches.len()).then(|| self.batches.range(first..))
    }

    fn charge(&mut self, bytes: usize) {
        self.pinned += bytes;
        if let Some(budget) = &self.budget {
            budget.note_cached(bytes);
        }
    }

    fn release(&mut self, bytes: usize) {
        self.pinned -= bytes;
        if let Some(budget) = &self.budget {
            budget.note_uncached(bytes);
        }
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        self.clear();
    }
}
