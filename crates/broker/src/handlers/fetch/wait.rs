//! A Fetch that waits for `min_bytes` or `max_wait_ms`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use stream_types::Offset;

use super::remote::RemoteWait;
use super::{FetchPlan, PartitionFetch};
use crate::broker::Broker;
use crate::net::ResponseAction;
use crate::storage::partitions::{FetchWaiter, FetchWaiters, Partition, SYNC_WAIT_MAX};

/// How often a large Fetch that waits for bytes checks whether other requests need its memory.
const MEMORY_CHECK: Duration = Duration::from_secs(1);

impl FetchPlan {
    /// Waits until enough bytes are there or the time is over.
    pub(super) async fn wait_for_bytes(
        mut self: Arc<FetchPlan>,
        broker: &Arc<Broker>,
        deadline: tokio::time::Instant,
    ) -> ResponseAction {
        let began = deadline - self.wait;
        loop {
            self.activate_changed(broker);
            let waiter = Arc::new(FetchWaiter::with_min_bytes(self.bytes_min as u64));
            // After the deadline any commit may be the one that is owed.
            let counts_bytes = self.follower.is_none() && self.bytes_min > 1 && !broker.clock.has_passed(deadline);
            let registered = Registered::new(&self, &waiter, counts_bytes, &broker.metrics.waiting_fetches);
            let is_owed = self.is_owed();
            // Read again after registering, because an append since the last pass has woken no waiter.
            let pass = self.pass_in_time(broker).await;
            let (deadline, remote) = (pass.deadline(broker, began, deadline), pass.remote);
            let is_in_the_way = self.is_large && broker.memory.is_full();
            // What was acknowledged is worth a little more time: its sync wakes this.
            let until = if is_owed { deadline + SYNC_WAIT_MAX } else { deadline };
            let over = broker.clock.has_passed(until) || broker.stopping.is_requested() || is_in_the_way;
            if self.is_complete(&pass) || over || self.has_news_for_follower() {
                return self.respond(broker, pass);
            }
            // With `min_bytes` 0, counting would wake this at once.
            if pass.available_bytes < self.bytes_min {
                waiter.count(pass.available_bytes as u64);
            }
            drop(pass);
            let until = if counts_bytes { deadline } else { until };
            let until = if self.is_large { until.min(broker.clock.deadline(MEMORY_CHECK)) } else { until };
            // Either way the next pass decides.
            tokio::select! {
                _ = tokio::time::timeout_at(until, waiter.woken()) => {}
                () = self.idle_change() => {}
                () = broker.stopping.requested() => {}
                () = RemoteWait::over(remote, broker) => {}
            }
            drop(registered);
        }
    }

    /// Whether nothing is worth waiting for: the client does not want to, or it reads no partition, as when it leaves.
    pub(super) fn has_no_time(&self) -> bool {
        self.fetches.is_empty() && self.idle.is_none() || self.wait.is_zero() && !self.is_owed()
    }

    /// Whether a requested record is acknowledged, and becomes readable with the next sync.
    fn is_owed(&self) -> bool {
        let owes = |fetch: &PartitionFetch| {
            fetch
                .partition
                .as_ref()
                .is_ok_and(|partition| partition.owes(Offset(fetch.requested.partition.fetch_offset)))
        };
        self.follower.is_none() && self.fetches.iter().any(owes)
    }

    fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.fetches.iter().filter_map(|fetch| fetch.partition.as_ref().ok())
    }

    /// The events that this Fetch waits for. Followers need appends, and those that serve consumers also need commits.
    fn waiters(&self) -> impl Iterator<Item = &FetchWaiters> {
        let (is_follower, is_spread) = (self.follower.is_some(), self.is_spread);
        self.partitions().flat_map(move |partition| {
            let records = is_follower.then_some(&partition.follower_waiters);
            let committed = (!is_follower || is_spread).then_some(&partition.fetch_waiters);
            records.into_iter().chain(committed)
        })
    }
}

/// Registers a waiting Fetch with its partitions, until it completes or its connection closes.
struct Registered<'a> {
    plan: &'a FetchPlan,
    waiter: &'a Arc<FetchWaiter>,
    count: &'a AtomicUsize,
}

impl<'a> Registered<'a> {
    fn new(
        plan: &'a FetchPlan,
        waiter: &'a Arc<FetchWaiter>,
        counts_bytes: bool,
        count: &'a AtomicUsize,
    ) -> Registered<'a> {
        count.fetch_add(1, Ordering::Relaxed);
        if counts_bytes {
            plan.partitions().for_each(|partition| partition.fetch_waiters.add_counting(waiter, partition.progress()));
        } else {
            plan.waiters().for_each(|waiters| waiters.add(waiter));
        }
        Registered { plan, waiter, count }
    }
}

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
        self.plan.waiters().for_each(|waiters| waiters.remove(self.waiter));
    }
}
