//! One budget of memory for the tail caches of many logs and for everybody who borrows from it.
//!
//! ```text
//! lent + cached <= bytes_max, while there is a cache to take from
//! ```
//! Who borrows gets what he asks for, and caches give way: that of a log that nobody writes to as a whole, that of
//! another by its older half. Whether to ask for more than is left is for others to say.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use crate::producer::{ProducerBudget, ProducerLimits};
use crate::read::reader::LogReader;

/// When caches have to give way, they free this part of the budget, so that it is not again each time...
const FREED_PART: usize = 16;
/// ... but no more than this at once, because somebody waits for it (bytes).
const FREED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Deduplication indexes share at most this part of the budget.
const INDEXES_PART: usize = 2;

/// What a [`Charge`] is for. Its owner enforces the limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Usage {
    /// The logs' producer state.
    Producers,
    /// What partitions remember of batches that will be retried.
    RejectedBatches,
    /// The partitions that fetch sessions remember.
    FetchSessions,
    /// The unused part of the connections' read buffers.
    ReadBuffers,
    /// The logs' lists of segments and of aborted transactions. Only retention limits them.
    LogIndexes,
    /// Groups with their members and committed offsets.
    Groups,
    /// Transactional ids and their transactions.
    Transactions,
    /// What the share coordinator stores of share partitions.
    ShareState,
}

const USAGES: usize = Usage::ShareState as usize + 1;

/// Memory that caches and borrowers share.
#[derive(Debug)]
pub struct MemoryBudget {
    bytes_max: usize,
    lent: AtomicUsize,
    cached: AtomicUsize,
    /// The part of `lent` that deduplication indexes have, and their number.
    indexed: AtomicUsize,
    indexes: AtomicUsize,
    /// The parts of `lent` that are [`Charge`]s, by their [`Usage`].
    charged: [AtomicUsize; USAGES],
    /// Requests that were rejected at the limit of a [`Usage`].
    rejections: [AtomicU64; USAGES],
    pub(crate) producers: ProducerBudget,
    /// Logs with something in their tail caches; the first one has to give way next.
    keepers: Mutex<VecDeque<Weak<LogReader>>>,
}

impl MemoryBudget {
    /// A budget of `bytes_max` bytes that never evicts a leader's producers.
    pub fn new(bytes_max: usize) -> Arc<MemoryBudget> {
        MemoryBudget::with_producer_limits(bytes_max, ProducerLimits { bytes_max, idle_min: Duration::MAX })
    }

    /// A budget of `bytes_max` bytes, of which producer state takes a part.
    pub fn with_producer_limits(bytes_max: usize, limits: ProducerLimits) -> Arc<MemoryBudget> {
        let (lent, cached, indexed, indexes, charged, rejections, keepers) = Default::default();
        let producers = ProducerBudget::new(limits);
        Arc::new(MemoryBudget { bytes_max, lent, cached, indexed, indexes, charged, rejections, producers, keepers })
    }

    /// All there is (bytes).
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// What borrowers have now (bytes).
    pub fn lent(&self) -> usize {
        self.lent.load(Ordering::Relaxed)
    }

    /// What tail caches have now (bytes).
    pub fn cached(&self) -> usize {
        self.cached.load(Ordering::Relaxed)
    }

    /// What deduplication indexes have now (bytes). It is part of [`MemoryBudget::lent`].
    pub fn indexed(&self) -> usize {
        self.indexed.load(Ordering::Relaxed)
    }

    /// What is charged for `usage` now (bytes). It is part of [`MemoryBudget::lent`].
    pub fn charged(&self, usage: Usage) -> usize {
        self.charged[usage as usize].load(Ordering::Relaxed)
    }

    /// The part of [`MemoryBudget::lent`] that outlasts requests: the indexes and all charges (bytes).
    pub fn retained(&self) -> usize {
        self.indexed() + self.charged.iter().map(|bytes| bytes.load(Ordering::Relaxed)).sum::<usize>()
    }

    /// How many requests were rejected at the limit of `usage`.
    pub fn rejections(&self, usage: Usage) -> u64 {
        self.rejections[usage as usize].load(Ordering::Relaxed)
    }

    /// An empty charge.
    pub fn charge(self: &Arc<Self>, usage: Usage) -> Charge {
        Charge { budget: Arc::clone(self), usage, bytes: 0 }
    }

    /// Lends `bytes`, whatever is left.
    pub fn lend(self: &Arc<Self>, bytes: usize) -> Loan {
        let mut loan = Loan { budget: Arc::clone(self), bytes: 0 };
        loan.resize(bytes);
        loan
    }

    pub(crate) fn note_cached(&self, bytes: usize) {
        self.cached.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn note_uncached(&self, bytes: usize) {
        let before = self.cached.fetch_sub(bytes, Ordering::Relaxed);
        assert!(before >= bytes, "more bytes leave the caches than they have");
    }

    /// Adds a log that has something in its tail cache. Nobody may have its view locked.
    pub(crate) fn add_keeper(&self, reader: &Arc<LogReader>) {
        let mut keepers = self.keepers.lock();
        // Only a full budget removes the entries of deleted logs otherwise.
        if keepers.len() == keepers.capacity() {
            keepers.retain(|keeper| keeper.strong_count() > 0);
            let len = keepers.len();
            keepers.reserve(len);
        }
        keepers.push_back(Arc::downgrade(reader));
    }

    /// Lets caches go until no more is used than there is. Nobody may have the view of a log locked.
    pub(crate) fn make_room(&self) {
        if self.used() <= self.bytes_max {
            return;
        }
        let used_max = self.bytes_max - (self.bytes_max / FREED_PART).min(FREED_BYTES_MAX);
        while self.used() > used_max {
            let Some(keeper) = self.keepers.lock().pop_front() else { return };
            let Some(reader) = keeper.upgrade() else { continue };
            let (given, is_keeper) = reader.view.write().tail.give_way();
            // Freed without a lock held.
            drop(given);
            if is_keeper {
                self.keepers.lock().push_back(keeper);
            }
        }
    }

    fn used(&self) -> usize {
        self.lent() + self.cached()
    }
}

/// Bytes of a [`MemoryBudget`] that somebody has; given back when it is dropped.
#[derive(Debug)]
pub struct Loan {
    budget: Arc<MemoryBudget>,
    bytes: usize,
}

impl Loan {
    /// How much it is (bytes).
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Makes it `bytes`, whatever is left.
    pub fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            self.budget.lent.fetch_add(bytes - before, Ordering::Relaxed);
            self.budget.make_room();
        } else if bytes < before {
            let lent = self.budget.lent.fetch_sub(before - bytes, Ordering::Relaxed);
            assert!(lent >= before - bytes, "more bytes given back than were lent");
        }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// Counts state that outlasts a request, until it is dropped.
///
/// Unlike a [`Loan`] it takes no lock, so its owner may hold any. The caches give way at the next loan.
#[derive(Debug)]
pub struct Charge {
    budget: Arc<MemoryBudget>,
    usage: Usage,
    bytes: usize,
}

impl Charge {
    /// The budget that it is part of.
    pub fn budget(&self) -> &Arc<MemoryBudget> {
        &self.budget
    }

    /// Its size (bytes).
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts requests that were rejected, because its usage is at its limit.
    pub fn count_rejections(&self, count: u64) {
        self.budget.rejections[self.usage as usize].fetch_add(count, Ordering::Relaxed);
    }

    /// Sets its size, also beyond the budget.
    pub fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes != before {
            // The additions wrap, and so subtract when it shrinks.
            self.budget.charged[self.usage as usize].fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
            self.budget.lent.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// The memory of one deduplication index.
#[derive(Debug)]
pub(crate) struct IndexLoan(Loan);

impl IndexLoan {
    pub(crate) fn new(budget: Arc<MemoryBudget>) -> IndexLoan {
        budget.indexes.fetch_add(1, Ordering::Relaxed);
        IndexLoan(Loan { budget, bytes: 0 })
    }

    /// What the other indexes leave, and at least an equal share: one that has more then has to shrink.
    pub(crate) fn bytes_max(&self) -> usize {
        let Loan { budget, bytes } = &self.0;
        let (all, others) = (budget.bytes_max / INDEXES_PART, budget.indexed() - bytes);
        all.saturating_sub(others).max(all / budget.indexes.load(Ordering::Relaxed))
    }

    pub(crate) fn resize(&mut self, bytes: usize) {
        // The addition wraps, and so subtracts when the index shrinks.
        self.0.budget.indexed.fetch_add(bytes.wrapping_sub(self.0.bytes), Ordering::Relaxed);
        self.0.resize(bytes);
    }
}

impl Drop for IndexLoan {
    fn drop(&mut self) {
        self.resize(0);
        self.0.budget.indexes.fetch_sub(1, Ordering::Relaxed);
    }
}
