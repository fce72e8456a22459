//! Bounds the producer state of all logs of a broker.
//!
//! ```text
//! 0              1/2                     3/4                                  bytes_max
//! | all are kept | idle ones are evicted | the fullest logs take no new ones  |
//! ```
//! - A forgotten producer's retry is stored twice, so a leader keeps each for `idle_min`, and rejects new ones instead.
//! - Followers and logs that are being opened cannot reject anything, and do not know when their batches were written.
//!   Together they have half of the limit, and the fullest forget their lowest offsets. So a new leader has room.
//! - One log has at most a quarter. That bounds the copies too: a snapshot, a derivation, the plan of a compaction.
//! - An open transaction is never forgotten.
//!
//! The thread that adds entries evicts, from any log. It holds the lock of one log's producers at a time.
//! See docs/contributors/adr/2027-01-04-producer-state-is-bounded.md.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use stream_types::{Monotonic, Now};

use super::eviction_round::Rounds;
use crate::log::Log;
use crate::memory::{Charge, MemoryBudget, Usage};
use crate::read::reader::LogReader;

/// The limit of a log that shares no budget, as in the tools for a stopped node (bytes).
pub(crate) const LOG_BYTES_MAX_DEFAULT: usize = 32 * 1024 * 1024;

/// The limits of a broker's producer state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerLimits {
    /// `hanzo.producer.state.max.bytes`
    pub bytes_max: usize,
    /// `hanzo.producer.state.min.idle.ms`
    pub idle_min: Duration,
}

impl ProducerLimits {
    /// The limit of one log (bytes).
    pub fn log_bytes_max(&self) -> usize {
        self.bytes_max / 4
    }
}

/// The producer state of all logs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ProducerStats {
    /// One for each producer in each log.
    pub entries: usize,
    /// Their memory.
    pub bytes: usize,
    /// Its limit.
    pub bytes_max: usize,
    /// Entries that were forgotten after `idle_min`, and before they expired.
    pub idle_evictions: u64,
    /// Entries that a follower or a start has forgotten regardless of their age.
    pub early_evictions: u64,
}

/// The producer state of one log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerUsage {
    /// One for each producer.
    pub entries: usize,
    /// When it last rejected a new producer.
    pub last_rejection: Option<Monotonic>,
}

/// The part of a [`MemoryBudget`] that producer state may have.
#[derive(Debug)]
pub(crate) struct ProducerBudget {
    pub(super) limits: ProducerLimits,
    entries: AtomicUsize,
    /// The bytes of the logs that do not lead.
    pub(super) follower_bytes: AtomicUsize,
    /// The bytes of the fullest log; more if that has shrunk since the last round.
    pub(super) largest_bytes: AtomicUsize,
    pub(super) idle_evictions: AtomicU64,
    pub(super) early_evictions: AtomicU64,
    pub(super) logs: Mutex<Vec<Weak<LogReader>>>,
    pub(super) rounds: Mutex<Rounds>,
}

impl ProducerBudget {
    pub(crate) fn new(limits: ProducerLimits) -> ProducerBudget {
        ProducerBudget {
            limits,
            entries: AtomicUsize::new(0),
            follower_bytes: AtomicUsize::new(0),
            largest_bytes: AtomicUsize::new(0),
            idle_evictions: AtomicU64::new(0),
            early_evictions: AtomicU64::new(0),
            logs: Mutex::default(),
            rounds: Mutex::default(),
        }
    }

    fn add_log(&self, reader: &Arc<LogReader>) {
        let mut logs = self.logs.lock();
        if logs.len() == logs.capacity() {
            logs.retain(|log| log.strong_count() > 0);
            let len = logs.len();
            logs.reserve(len);
        }
        logs.push(Arc::downgrade(reader));
    }
}

impl MemoryBudget {
    /// The limits of producer state.
    pub fn producer_limits(&self) -> ProducerLimits {
        self.producers.limits
    }

    /// What the logs know of producers.
    pub fn producer_stats(&self) -> ProducerStats {
        let producers = &self.producers;
        ProducerStats {
            entries: producers.entries.load(Relaxed),
            bytes: self.charged(Usage::Producers),
            bytes_max: producers.limits.bytes_max,
            idle_evictions: producers.idle_evictions.load(Relaxed),
            early_evictions: producers.early_evictions.load(Relaxed),
        }
    }
}

/// One log's part of the budget.
#[derive(Debug)]
pub(super) struct Account {
    charge: Charge,
    entries: usize,
    /// The log has been given a batch to append as the leader, and has not lost that role since. A leader that only
    /// opened its log does not count, or a start could not fit its logs.
    is_leading: bool,
    last_rejection: Option<Monotonic>,
}

impl Account {
    pub(super) fn resize(&mut self, entries: usize, bytes: usize) {
        let (entries_before, bytes_before) = (std::mem::replace(&mut self.entries, entries), self.charge.bytes());
        self.charge.resize(bytes);

        // The additions wrap, and so subtract when the log shrinks.
        let budget = self.budget();
        budget.entries.fetch_add(entries.wrapping_sub(entries_before), Relaxed);
        budget.largest_bytes.fetch_max(bytes, Relaxed);
        if !self.is_leading {
            budget.follower_bytes.fetch_add(bytes.wrapping_sub(bytes_before), Relaxed);
        }
    }

    pub(super) fn is_leading(&self) -> bool {
        self.is_leading
    }

    fn set_leading(&mut self, is_leading: bool) {
        if std::mem::replace(&mut self.is_leading, is_leading) == is_leading {
            return;
        }

        let (follower_bytes, bytes) = (&self.budget().follower_bytes, self.charge.bytes());
        if is_leading {
            follower_bytes.fetch_sub(bytes, Relaxed);
        } else {
            follower_bytes.fetch_add(bytes, Relaxed);
        }
    }

    /// The last quarter of the limit is reserved for logs with fewer than half as many producers as the fullest. That
    /// bar falls to zero as the reserve fills, so a second flood cannot take all of it either.
    pub(super) fn has_room(&self) -> bool {
        let (budget, bytes) = (self.budget(), self.charge.bytes());
        if bytes >= budget.limits.log_bytes_max() {
            return false;
        }

        let reserve = budget.limits.bytes_max / 4;
        let free = budget.limits.bytes_max.saturating_sub(self.charge.budget().charged(Usage::Producers));
        if free > reserve {
            return true;
        }

        let largest = budget.largest_bytes.load(Relaxed);
        (bytes as u128) * 2 * (reserve as u128) < (largest as u128) * (free as u128)
    }

    pub(super) fn record_rejection(&mut self, now: Monotonic) {
        self.last_rejection = Some(now);
        self.charge.count_rejections(1);
    }

    pub(super) fn count_early_evictions(&self, count: usize) {
        self.budget().early_evictions.fetch_add(count as u64, Relaxed);
    }

    fn budget(&self) -> &ProducerBudget {
        &self.charge.budget().producers
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.resize(0, 0);
    }
}

impl Log {
    /// Counts this log's producers in `budget`, and evicts those that the broker has no room for.
    pub(crate) fn share_producer_budget(&self, budget: &Arc<MemoryBudget>) {
        let mut producers = self.reader.producers.lock();
        let charge = budget.charge(Usage::Producers);
        let account = Account { charge, entries: 0, is_leading: false, last_rejection: None };
        account.count_early_evictions(std::mem::take(&mut producers.early_evictions));
        producers.entries.set_account(account);
        producers.bytes_max = budget.producers.limits.log_bytes_max();
        producers.evict_above_limit();
        drop(producers);

        budget.producers.add_log(&self.reader);
    }

    /// Call it before an append, with no lock of a log held.
    pub(crate) fn make_room_for_producers(&self, now: Now, is_leading: bool) {
        let Some(budget) = &self.memory else { return };
        if let Some(account) = self.reader.producers.lock().entries.account_mut() {
            account.set_leading(is_leading);
        }
        budget.evict_producers(now);
    }
}

impl LogReader {
    /// The replica does not lead, so its producers are no longer kept for the minimum.
    pub fn stop_leading(&self) {
        if let Some(account) = self.producers.lock().entries.account_mut() {
            account.set_leading(false);
        }
    }

    /// How many producers the log knows, and whether it has rejected any.
    pub fn producer_usage(&self) -> ProducerUsage {
        let producers = self.producers.lock();
        let last_rejection = producers.entries.account().and_then(|account| account.last_rejection);
        ProducerUsage { entries: producers.entries.len(), last_rejection }
    }
}
