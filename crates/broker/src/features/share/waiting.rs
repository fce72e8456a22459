//! Fetches that wait for a queue. New records wake the one that has waited longest, and that wakes the next if it leaves some.
//!
//! A fetch that might not take what it finds, such as one with `min_bytes`, would hold up those behind it. It is woken every time.

use std::sync::Arc;

use super::Queue;
use super::read::readable_end;
use crate::storage::partitions::FetchWaiter;

/// A waiter at some queues, until it is dropped.
pub(super) struct Registered {
    queues: Vec<Arc<Queue>>,
    waiter: Arc<FetchWaiter>,
    is_in_line: bool,
}

impl Registered {
    pub(super) fn new(queues: Vec<Arc<Queue>>, is_in_line: bool) -> Registered {
        let waiter = Arc::new(FetchWaiter::default());
        for queue in &queues {
            if is_in_line {
                queue.line.lock().push_back(Arc::clone(&waiter));
            } else {
                queue.fetch_waiters.add(&waiter);
                queue.partition.fetch_waiters.add(&waiter);
            }
        }
        Registered { queues, waiter, is_in_line }
    }

    pub(super) async fn woken(&self) {
        self.waiter.woken().await;
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        for queue in &self.queues {
            if self.is_in_line {
                queue.line.lock().retain(|other| !Arc::ptr_eq(other, &self.waiter));
            } else {
                queue.fetch_waiters.remove(&self.waiter);
                queue.partition.fetch_waiters.remove(&self.waiter);
            }
        }
    }
}

impl Queue {
    /// Passes the news of the queue and its log on to the line. Never returns.
    pub(super) async fn wake_line(self: &Arc<Self>) {
        loop {
            let registered = Registered::new(vec![Arc::clone(self)], false);
            self.check_leadership();
            self.wake_next();
            registered.woken().await;
        }
    }

    /// Wakes the first in line, if there is something to acquire.
    pub(super) fn wake_next(&self) {
        if self.line.lock().is_empty() {
            return;
        }
        let Some(log) = self.partition.reader() else { return };
        let end = readable_end(log, self.config().is_read_committed);
        if self.update(|machine, _| machine.next_offset()).flatten().is_some_and(|next| next < end) {
            let first = self.line.lock().pop_front();
            first.inspect(|waiter| waiter.wake());
        }
    }

    /// When the queue is loaded or unloaded.
    pub(super) fn wake_all(&self) {
        self.fetch_waiters.wake_all();
        let line = std::mem::take(&mut *self.line.lock());
        line.iter().for_each(|waiter| waiter.wake());
    }
}
