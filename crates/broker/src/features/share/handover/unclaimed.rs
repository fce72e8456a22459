//! Handovers wait here until a worker's request loads their queue, and follow the partition's leadership meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_rpc::{Lane, Route};
use stream_types::share::ShareKey;
use stream_types::{InFlight, LeaderEpoch, Monotonic, NodeId};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::{Handover, WAIT_MAX, partition_of};
use crate::features::share::queue::count;
use crate::features::share::{Queues, http};

const ROUTE: Route = Route { lane: Lane::QueueAcknowledge, timeout: WAIT_MAX };
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// A handover is kept this long after its last lock or backoff has ended, because it spares the next load its wait.
const KEPT_MAX: Duration = Duration::from_secs(60);

/// The newest handover of each share partition.
#[derive(Debug, Default)]
pub(in crate::features::share) struct Unclaimed {
    by_key: Mutex<BTreeMap<ShareKey, Kept>>,
    /// Wakes the queues that are loading.
    arrived: Notify,
    /// Wakes the task that forwards.
    pub(in crate::features::share) changed: Notify,
}

#[derive(Debug)]
struct Kept {
    handover: Handover,
    /// Its times count from here.
    arrived: Monotonic,
    expires: Monotonic,
    is_being_sent: bool,
}

impl Kept {
    fn left_at(&self, now: Monotonic) -> Handover {
        self.handover.clone().after(now.since(self.arrived))
    }
}

impl Unclaimed {
    pub(super) fn insert(&self, now: Monotonic, handover: Handover) {
        let mut by_key = self.by_key.lock();
        if by_key.get(&handover.key).is_some_and(|kept| kept.handover.epochs() > handover.epochs()) {
            return;
        }
        let left_ms = handover.entries.iter().map(|entry| entry.left_ms).max().unwrap_or(0);
        let expires = now.plus(Duration::from_millis(left_ms.into()) + KEPT_MAX);
        by_key.insert(handover.key.clone(), Kept { handover, arrived: now, expires, is_being_sent: false });
        self.arrived.notify_waiters();
        self.changed.notify_one();
    }

    /// With its times counted from `now`.
    pub(in crate::features::share) fn take(&self, now: Monotonic, key: &ShareKey) -> Option<Handover> {
        self.by_key.lock().remove(key).map(|kept| kept.handover.after(now.since(kept.arrived)))
    }

    pub(super) fn keys(&self) -> Vec<ShareKey> {
        self.by_key.lock().keys().cloned().collect()
    }

    /// Waits for the handover of the leader of this epoch, or of a later one.
    pub(super) async fn wait_for(&self, key: &ShareKey, leader_epoch: LeaderEpoch) {
        loop {
            let arrived = self.arrived.notified();
            if self.by_key.lock().get(key).is_some_and(|kept| kept.handover.leader_epoch >= leader_epoch) {
                return;
            }
            arrived.await;
        }
    }
}

impl Queues {
    /// The locks and backoffs that wait for their queue's load on this broker, each with its group.
    pub(in crate::features::share) fn unclaimed_in_flight(
        &self,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Vec<(String, InFlight)> {
        let now = self.context.clock.monotonic();
        let mut rows = Vec::new();
        for key in self.handovers.keys().into_iter().filter(|key| is_wanted(&key.group_id)) {
            let id = (key.topic_id, key.partition);
            let Ok(partition) = self.led_partition(id) else { continue };
            if self.find(&key.group_id, id).is_some_and(|queue| queue.lock().machine.is_some()) {
                continue;
            }
            let Some(handover) = self.handovers.by_key.lock().get(&key).map(|kept| kept.left_at(now)) else { continue };
            let mut row =
                InFlight { topic: partition.id.topic.clone(), partition: key.partition.get(), ..InFlight::default() };
            for entry in &handover.entries {
                let total = if entry.owner.is_some() { &mut row.locked } else { &mut row.waiting };
                *total += count(&(entry.start..entry.end));
            }
            let locks = handover.entries.iter().filter_map(|entry| Some((entry.start, entry.owner.as_deref()?)));
            if let Some((offset, owner)) = locks.min() {
                row.oldest_locked_offset = Some(offset.get());
                row.holder = Some(http::public_name(owner).to_owned());
            }
            rows.push((key.group_id, row));
        }
        rows
    }

    /// Sends each handover to its partition's leader, whenever that is another broker.
    pub(in crate::features::share) async fn forward_handovers(self: Arc<Self>) {
        let mut images = self.context.metadata.changes();
        loop {
            self.start_sends();
            tokio::select! {
                biased;
                () = self.handovers.changed.notified() => {}
                Ok(()) = images.changed() => {}
            }
        }
    }

    fn start_sends(self: &Arc<Self>) {
        let image = self.context.image();
        let now = self.context.clock.monotonic();
        let mut by_key = self.handovers.by_key.lock();
        by_key.retain(|_, kept| now < kept.expires);
        for (key, kept) in by_key.iter_mut().filter(|(_, kept)| !kept.is_being_sent) {
            let Some(partition) = partition_of(&image, key) else { continue };
            let Some(leader) = partition.leader.filter(|leader| *leader != self.context.node_id()) else { continue };
            // Every hop needs a later epoch, so a broker whose metadata lags does not send the handover back.
            if partition.leader_epoch <= kept.handover.receiver_epoch.unwrap_or(kept.handover.leader_epoch) {
                continue;
            }
            // A load in progress becomes the last reader of the state, so only its own handover would be valid afterwards.
            let queue = self.find(&key.group_id, (key.topic_id, key.partition));
            if queue.is_some_and(|queue| queue.lock().machine.is_none()) {
                continue;
            }
            kept.is_being_sent = true;
            let mut handover = kept.left_at(now).without_session_locks();
            handover.receiver_epoch = Some(partition.leader_epoch);
            self.context.spawn("queue handover", Arc::clone(self).send_handover(leader, handover));
        }
    }

    /// The handover stays here until the leader has it, so that a stop in between saves it.
    async fn send_handover(self: Arc<Self>, leader: NodeId, handover: Handover) {
        let is_done = self.context.router.call(leader, ROUTE, &handover).await.is_ok();
        if !is_done {
            sleep(RETRY_BACKOFF).await;
        }
        let mut by_key = self.handovers.by_key.lock();
        // The leadership may have come back meanwhile, with a newer handover.
        let Some(kept) = by_key.get_mut(&handover.key).filter(|kept| kept.handover.epochs() < handover.epochs()) else {
            return;
        };
        if is_done {
            by_key.remove(&handover.key);
        } else {
            kept.is_being_sent = false;
            self.handovers.changed.notify_one();
        }
    }
}
