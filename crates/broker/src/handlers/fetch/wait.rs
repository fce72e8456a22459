//! Decides when a Fetch is complete, and waits for `min_bytes` or `max_wait_ms` until then. Kafka calls this a delayed fetch.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::remote::RemoteWait;
use super::{FetchPlan, ReadPass};
use crate::broker::Broker;
use crate::net::ResponseAction;
use crate::storage::partitions::{FetchWaiter, Partition, SYNC_WAIT_MAX};

/// How often a large Fetch that waits for bytes checks whether other requests need its memory.
const MEMORY_CHECK: Duration = Duration::from_secs(1);

impl FetchPlan {
    /// The final pass, if the Fetch can be completed without waiting for records or for the disk.
    pub(super) fn try_complete(&self, broker: &Broker) -> Option<ReadPass> {
        // Before the read: a sync may commit an acknowledged record just after the read has missed it.
        let may_wait = self.may_wait();
        if may_wait && self.is_caught_up() {
            return None;
        }

        let pass = self.read_cached(broker)?;
        if self.is_complete(&pass) || !(may_wait || pass.awaits_download()) {
            return Some(pass);
        }
        None
    }

    /// Responds when `min_bytes` are available or `deadline` has passed. Dropping the future removes its waiter.
    pub(super) async fn wait_for_bytes(
        mut self: Arc<FetchPlan>,
        broker: &Arc<Broker>,
        deadline: tokio::time::Instant,
    ) -> ResponseAction {
        let began = deadline - self.wait;
        self.activate_changed(broker);

        loop {
            // Register before reading. A commit then either shows in the read or wakes the waiter, so none is missed.
            // After the deadline the Fetch waits only for a sync, so every commit has to wake it, however small.
            let counts_bytes = self.follower.is_none() && self.bytes_min > 1 && !broker.clock.has_passed(deadline);
            let registration = Registration::new(&self, counts_bytes, &broker.metrics.waiting_fetches);

            // A client expects to read a record that was acknowledged, so its sync gets a little more time.
            let sync_wait = if self.awaits_sync() { SYNC_WAIT_MAX } else { Duration::ZERO };
            let mut deadline = deadline;
            let mut remote = None;

            // The pass ends with this block, so a waiting Fetch keeps no records in memory and no files open.
            if !self.is_caught_up() || self.is_due(broker, deadline + sync_wait) {
                let pass = match self.read_cached(broker) {
                    Some(pass) => pass,
                    None => self.read_from_disk(broker).await,
                };

                deadline = pass.deadline(broker, began, deadline);
                remote = pass.remote;
                if self.is_complete(&pass) || self.is_due(broker, deadline + sync_wait) {
                    return self.respond(broker, pass);
                }

                // With `min_bytes` 0, counting would wake the waiter at once.
                if pass.available_bytes < self.bytes_min {
                    registration.waiter.count(pass.available_bytes as u64);
                }
            }

            let mut wake_at = if counts_bytes { deadline } else { deadline + sync_wait };
            if self.is_large {
                wake_at = wake_at.min(broker.clock.deadline(MEMORY_CHECK));
            }

            // It does not matter which event ends the wait, because the next read decides.
            tokio::select! {
                biased;
                _ = tokio::time::timeout_at(wake_at, registration.waiter.woken()) => {}
                () = self.idle_change() => {}
                () = broker.stopping.requested() => {}
                () = RemoteWait::over(remote, broker) => {}
            }
            drop(registration);
            self.activate_changed(broker);

            // Where one record is enough, the event has most likely completed the Fetch, which then need not register again.
            if self.bytes_min <= 1
                && let Some(pass) = self.try_complete(broker)
            {
                return self.respond(broker, pass);
            }
        }
    }

    /// Whether a pass is the response, however much time is left.
    fn is_complete(&self, pass: &ReadPass) -> bool {
        pass.is_urgent || (pass.available_bytes >= self.bytes_min && !pass.awaits_download())
    }

    /// Whether the Fetch needs records, and no partition has any for it.
    fn is_caught_up(&self) -> bool {
        self.bytes_min > 0 && self.reads_nothing()
    }

    /// Whether the Fetch has to respond now, even with less than `min_bytes`.
    fn is_due(&self, broker: &Broker, deadline: tokio::time::Instant) -> bool {
        let blocks_other_requests = self.is_large && broker.memory.is_full();
        broker.clock.has_passed(deadline)
            || blocks_other_requests
            || broker.stopping.is_requested()
            || self.has_news_for_follower()
    }

    fn may_wait(&self) -> bool {
        // A client closes its session with a Fetch that has no partitions.
        if self.fetches.is_empty() && self.idle.is_none() {
            return false;
        }
        !self.wait.is_zero() || self.awaits_sync()
    }

    /// Whether a consumer requests a record that is acknowledged, and becomes readable with the next sync.
    fn awaits_sync(&self) -> bool {
        if self.follower.is_some() {
            return false;
        }
        self.fetches.iter().any(|fetch| fetch.partition.as_ref().is_ok_and(|partition| partition.owes(fetch.offset())))
    }

    /// Consumers wait for commits, and so do followers that serve consumers.
    fn waits_for_commits(&self) -> bool {
        self.follower.is_none() || self.reads_closest
    }

    fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.fetches.iter().filter_map(|fetch| fetch.partition.as_ref().ok())
    }
}

/// Keeps a waiter registered with the partitions of a Fetch, until it is dropped.
struct Registration<'a> {
    plan: &'a FetchPlan,
    waiter: Arc<FetchWaiter>,
    waiting_fetches: &'a AtomicUsize,
}

impl<'a> Registration<'a> {
    fn new(plan: &'a FetchPlan, counts_bytes: bool, waiting_fetches: &'a AtomicUsize) -> Registration<'a> {
        let waiter = Arc::new(FetchWaiter::with_min_bytes(plan.bytes_min as u64));
        waiting_fetches.fetch_add(1, Ordering::Relaxed);

        for partition in plan.partitions() {
            if plan.follower.is_some() {
                partition.follower_waiters.add(&waiter);
            }
            if plan.waits_for_commits() {
                let progress = if counts_bytes { partition.progress() } else { None };
                partition.fetch_waiters.add_counting(&waiter, progress);
            }
        }
        Registration { plan, waiter, waiting_fetches }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.waiting_fetches.fetch_sub(1, Ordering::Relaxed);

        for partition in self.plan.partitions() {
            if self.plan.follower.is_some() {
                partition.follower_waiters.remove(&self.waiter);
            }
            if self.plan.waits_for_commits() {
                partition.fetch_waiters.remove(&self.waiter);
            }
        }
    }
}
