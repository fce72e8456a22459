//! A Fetch that waits for more bytes, registered with each partition it reads.
//!
//! A Fetch with `min_bytes` is not woken by every commit, because it would read all its partitions each time. The partition subtracts
//! the committed bytes from what the Fetch lacks. That count may be too high, never too low: the Fetch reads again and decides.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use stream_log::CommitPosition;
use stream_types::LeaderEpoch;
use tokio::sync::Notify;

/// How far a leader has committed. `None` where that is not known in bytes, which wakes every Fetch.
pub(crate) type Progress = Option<(LeaderEpoch, CommitPosition)>;

/// Wakes one waiting Fetch.
#[derive(Debug, Default)]
pub(crate) struct FetchWaiter {
    notify: Notify,
    min_bytes: u64,
    available_bytes: AtomicU64,
    /// For an idle partition of a fetch session: where it reports, and with which number.
    session: Option<(Arc<ChangedPartitions>, u64)>,
}

/// The idle partitions of one fetch session that have woken their waiters.
#[derive(Debug, Default)]
pub(crate) struct ChangedPartitions {
    numbers: Mutex<Vec<u64>>,
    notify: Notify,
}

impl ChangedPartitions {
    pub(crate) fn take(&self) -> Vec<u64> {
        std::mem::take(&mut self.numbers.lock())
    }

    /// Waits until a partition has changed.
    pub(crate) async fn any(&self) {
        while self.numbers.lock().is_empty() {
            self.notify.notified().await;
        }
    }
}

impl FetchWaiter {
    /// A waiter that [`FetchWaiter::count`] wakes at `min_bytes`.
    pub(crate) fn with_min_bytes(min_bytes: u64) -> FetchWaiter {
        FetchWaiter { min_bytes, ..FetchWaiter::default() }
    }

    /// A waiter that adds `number` to `changed` when it is woken.
    pub(crate) fn reporting_to(changed: &Arc<ChangedPartitions>, number: u64) -> FetchWaiter {
        FetchWaiter { session: Some((Arc::clone(changed), number)), ..FetchWaiter::default() }
    }

    /// Waits until a registered partition changes. Returns at once if one has changed since the registration.
    pub(crate) async fn woken(&self) {
        self.notify.notified().await;
    }

    /// Wakes the Fetch, because a partition has changed.
    pub(crate) fn wake(&self) {
        if let Some((changed, number)) = &self.session {
            // Push before notifying, or the Fetch could find an empty list and wait again.
            changed.numbers.lock().push(*number);
            changed.notify.notify_one();
        } else {
            self.notify.notify_one();
        }
    }

    /// Adds bytes that the Fetch could read, and wakes it at `min_bytes`.
    pub(crate) fn count(&self, bytes: u64) {
        if self.available_bytes.fetch_add(bytes, Ordering::AcqRel) + bytes >= self.min_bytes {
            self.wake();
        }
    }
}

/// The Fetches that wait for one partition, each with the progress up to which its bytes are counted.
#[derive(Debug, Default)]
pub(crate) struct FetchWaiters {
    waiting: Mutex<Vec<(Arc<FetchWaiter>, Progress)>>,
}

impl FetchWaiters {
    /// Registers `waiter` until it is woken or removed.
    pub(crate) fn add(&self, waiter: &Arc<FetchWaiter>) {
        self.add_counting(waiter, None);
    }

    /// As [`FetchWaiters::add`], but commits after `progress` only count towards the waiter's `min_bytes`.
    pub(crate) fn add_counting(&self, waiter: &Arc<FetchWaiter>, progress: Progress) {
        self.waiting.lock().push((Arc::clone(waiter), progress));
    }

    /// Removes `waiter`, whose Fetch is complete.
    pub(crate) fn remove(&self, waiter: &Arc<FetchWaiter>) {
        self.waiting.lock().retain(|(other, _)| !Arc::ptr_eq(other, waiter));
    }

    /// Wakes every waiting Fetch; those that want more register again.
    pub(crate) fn wake_all(&self) {
        self.advance(|| None);
    }

    /// Counts newly committed bytes. Wakes the waiters that do not count, and all of them if anything else has changed.
    pub(crate) fn advance(&self, progress: impl FnOnce() -> Progress) {
        let mut waiting = self.waiting.lock();

        // Read under the lock, so that concurrent commits are counted in order.
        let is_counting = waiting.iter().any(|(_, counted)| counted.is_some());
        let current = if is_counting { progress() } else { None };

        if current.is_none() {
            // Unlock first, because a woken Fetch takes this lock to remove its waiter.
            let woken = std::mem::take(&mut *waiting);
            drop(waiting);
            for (waiter, _) in woken {
                waiter.wake();
            }
            return;
        }

        waiting.retain_mut(|(waiter, counted)| {
            let Some(bytes) = bytes_between(*counted, current) else {
                waiter.wake();
                return false;
            };
            *counted = current;
            waiter.count(bytes);
            true
        });
    }
}

fn bytes_between(earlier: Progress, later: Progress) -> Option<u64> {
    let (earlier_epoch, earlier) = earlier?;
    let (later_epoch, later) = later?;

    // The log may have been truncated between two epochs, so their positions cannot be compared.
    if earlier_epoch != later_epoch {
        return None;
    }
    later.bytes_since(earlier)
}
