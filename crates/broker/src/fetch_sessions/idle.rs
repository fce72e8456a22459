//! The partitions of a follower's session in which nothing happens. A Fetch skips them, so that its cost does not grow with their number.
//!
//! An idle partition becomes active when the follower names it, and when it wakes its waiters. All become active at an interval, so that
//! the leader records that the follower is still in sync, and when the follower's registration changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use stream_types::Monotonic;

use super::{CachedPartition, FetchSession, RequestedPartition, topic};
use crate::storage::partitions::{ChangedPartitions, FetchWaiter, Partition};

#[derive(Debug, Default)]
pub(super) struct IdlePartitions {
    by_place: BTreeMap<u64, (CachedPartition, Watch)>,
    changed: Arc<ChangedPartitions>,
    last_full_visit: Monotonic,
    /// The follower's broker epoch at that visit.
    broker_epoch: Option<i64>,
}

/// A waiter at a partition, until this is dropped.
#[derive(Debug)]
struct Watch {
    /// Weak, because the session of a dead follower must not keep a deleted log open.
    partition: Weak<Partition>,
    waiter: Arc<FetchWaiter>,
}

impl IdlePartitions {
    pub(super) fn remove(&mut self, place: u64) -> Option<CachedPartition> {
        self.by_place.remove(&place).map(|(cached, _)| cached)
    }
}

impl FetchSession {
    pub(crate) fn idle_count(&self) -> usize {
        self.idle.by_place.len()
    }

    /// Where a Fetch waits for the idle partitions, if there are any.
    pub(crate) fn idle_changes(&self) -> Option<Arc<ChangedPartitions>> {
        (self.idle_count() > 0).then(|| Arc::clone(&self.idle.changed))
    }

    /// Makes a partition idle if `is_idle` holds for the high watermark of the last response. That is checked after the waiter is
    /// registered, so that no change is missed.
    pub(crate) fn make_idle(
        &mut self,
        requested: &RequestedPartition,
        partition: &Arc<Partition>,
        is_idle: impl FnOnce(i64) -> bool,
    ) {
        let places = self.places.get(&topic(requested));
        let Some(&place) = places.and_then(|places| places.get(&requested.partition.partition)) else { return };
        let current = self.order.get(&place).filter(|cached| cached.partition == requested.partition);
        let Some((high_watermark, ..)) = current.and_then(|cached| cached.last_sent) else { return };
        let watch = Watch::new(partition, FetchWaiter::reporting_to(&self.idle.changed, place));
        if is_idle(high_watermark)
            && let Some(cached) = self.order.remove(&place)
        {
            self.idle.by_place.insert(place, (cached, watch));
        }
    }

    /// The idle partitions that a new request has to visit. `broker_epoch` is none unless it comes from a registered follower.
    pub(crate) fn activate_due(
        &mut self,
        now: Monotonic,
        broker_epoch: Option<i64>,
        interval: Duration,
    ) -> Vec<RequestedPartition> {
        let idle = &mut self.idle;
        if broker_epoch.is_some() && broker_epoch == idle.broker_epoch && now.since(idle.last_full_visit) < interval {
            return self.activate_changed();
        }
        (idle.last_full_visit, idle.broker_epoch) = (now, broker_epoch);
        idle.changed.take();
        let all = idle.by_place.keys().copied().collect();
        self.activate(all)
    }

    /// The idle partitions in which something has happened.
    pub(crate) fn activate_changed(&mut self) -> Vec<RequestedPartition> {
        self.activate(self.idle.changed.take())
    }

    fn activate(&mut self, places: Vec<u64>) -> Vec<RequestedPartition> {
        let mut activated = Vec::with_capacity(places.len());
        for place in places {
            let Some(cached) = self.idle.remove(place) else { continue };
            activated.push(cached.requested());
            self.order.insert(place, cached);
        }
        activated
    }
}

impl Watch {
    fn new(partition: &Arc<Partition>, waiter: FetchWaiter) -> Watch {
        let waiter = Arc::new(waiter);
        partition.follower_waiters.add(&waiter);
        partition.fetch_waiters.add(&waiter);
        Watch { partition: Arc::downgrade(partition), waiter }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let Some(partition) = self.partition.upgrade() {
            partition.follower_waiters.remove(&self.waiter);
            partition.fetch_waiters.remove(&self.waiter);
        }
    }
}

#[cfg(test)]
mod tests {
    use stream_log::MemoryBudget;
    use stream_types::NodeId;
    use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};

    use super::*;
    use crate::fetch_sessions::FetchSessions;

    #[test]
    fn all_partitions_are_visited_after_the_interval_and_for_another_registration() {
        let topics = vec![FetchTopic { partitions: vec![FetchPartition::default()], ..FetchTopic::default() }];
        let request = FetchRequest { session_epoch: 0, topics, ..FetchRequest::default() };
        let sessions = FetchSessions::new(1, &MemoryBudget::new(1 << 20));
        let (context, _) = sessions.open(Monotonic::default(), 15, Some(NodeId(2)), || 1, request).unwrap();
        let mut session = context.lock().unwrap();
        let steps = [
            (0, Some(7), 1),
            (999, Some(7), 0),
            (1000, Some(7), 1),
            (1001, Some(8), 1),
            (1002, None, 1),
            (1003, None, 1),
        ];
        for (millis, broker_epoch, expected) in steps {
            if let Some((place, cached)) = session.order.pop_first() {
                session.idle.by_place.insert(place, (cached, Watch { partition: Weak::new(), waiter: Arc::default() }));
            }
            let visited = session.activate_due(Monotonic::from_millis(millis), broker_epoch, Duration::from_secs(1));
            assert_eq!(visited.len(), expected, "at {millis} ms");
        }
    }
}
