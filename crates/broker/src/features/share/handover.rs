//! A leader that resigns sends its locks and backoffs to the next one, which waits a moment for them before it delivers.
//!
//! Only HTTP workers keep their locks: Kafka's clients discard their acknowledgements when the leader changes. Nothing depends on a
//! handover. Without one, the records are delivered again at once, as after a crash.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use stream_metadata::MetadataImage;
use stream_partition::share::{SharePartition, Unavailable};
use stream_rpc::{Lane, NodeRequest, Route, json_content};
use stream_types::share::ShareKey;
use stream_types::{LeaderEpoch, Monotonic, Offset, planted};
use stream_wire::node_message::MessageKind;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::{Queue, Queues, http};

/// How long either leader waits for the other.
const WAIT_MAX: Duration = Duration::from_secs(1);
const ROUTE: Route = Route { lane: Lane::QueueAcknowledge, timeout: WAIT_MAX };
/// A handover is kept for a worker's request this long after its last lock or backoff has ended.
const KEPT_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Handover {
    key: ShareKey,
    state_epoch: i32,
    /// The sender's.
    leader_epoch: LeaderEpoch,
    entries: Vec<Entry>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    start: Offset,
    end: Offset,
    delivery_count: i16,
    owner: Option<String>,
    left_ms: u32,
}

json_content!(Handover);

impl NodeRequest for Handover {
    const KIND: MessageKind = MessageKind::QueueHandover;
    type Response = ();
}

/// Handovers whose queues are not loaded yet, with the time of their arrival.
#[derive(Debug, Default)]
pub(super) struct Received {
    by_key: Mutex<HashMap<ShareKey, (Handover, Monotonic)>>,
    arrived: Notify,
}

impl Queues {
    /// Keeps a handover for the next load.
    pub(crate) fn serve_handover(&self, handover: Handover) {
        let (now, mut by_key) = (self.context.clock.monotonic(), self.handovers.by_key.lock());
        by_key.retain(|_, (handover, arrived)| {
            let left_ms = handover.entries.iter().map(|entry| entry.left_ms).max().unwrap_or(0);
            now.since(*arrived) < Duration::from_millis(left_ms.into()) + KEPT_MAX
        });
        by_key.insert(handover.key.clone(), (handover, now));
        self.handovers.arrived.notify_waiters();
    }

    /// Waits until the queues of the partitions that other brokers take over are handed over, for a broker that stops.
    pub(crate) async fn finish_handovers(&self) {
        let is_moving = |queue: &Queue| {
            let (image, key) = (self.context.image(), &queue.key);
            let partition = image.topics().by_id(key.topic_id).and_then(|topic| topic.partition(key.partition));
            partition.is_some_and(|it| it.leader.is_some() && it.isr.iter().any(|id| *id != self.context.node_id()))
        };
        let deadline = self.context.clock.deadline(WAIT_MAX);
        while self.all().iter().any(|queue| is_moving(queue)) && !self.context.clock.has_passed(deadline) {
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// For a closed queue. It does nothing unless the leadership has changed.
    pub(super) async fn hand_over(&self, queue: &Queue) {
        let (key, leader_epoch) = (&queue.key, queue.led_epoch());
        if queue.partition.leader_epoch() == leader_epoch || planted::is("a-leader-keeps-its-locks-to-itself") {
            return;
        }
        let next_leader = |image: &MetadataImage| match image
            .topics()
            .by_id(key.topic_id)
            .and_then(|topic| topic.partition(key.partition))
        {
            Some(partition) => (partition.leader_epoch > leader_epoch).then_some(partition.leader),
            None => Some(None),
        };
        let _ = timeout(WAIT_MAX, self.context.metadata.changes().wait_for(|image| next_leader(image).is_some())).await;
        let Some(leader) = next_leader(&self.context.image()).flatten() else { return };
        let (is_own, now) = (leader == self.context.node_id(), self.context.clock.monotonic());
        let handover = queue.lock().machine.as_ref().map(|machine| {
            let kept = machine.unavailable(now).filter(|it| is_own || it.owner.as_deref().is_none_or(http::is_worker));
            let entries = kept.map(Entry::from).collect();
            Handover { key: key.clone(), state_epoch: machine.state_epoch(), leader_epoch, entries }
        });
        match handover {
            Some(handover) if is_own => self.serve_handover(handover),
            Some(handover) => _ = self.context.router.call(leader, ROUTE, &handover).await,
            None => {}
        }
    }

    /// Before a new leader fences the previous one, whose last acknowledgements can be stored meanwhile.
    pub(super) async fn await_handover(&self, key: &ShareKey) {
        let arrival = async {
            loop {
                let arrived = self.handovers.arrived.notified();
                if self.handovers.by_key.lock().contains_key(key) {
                    return;
                }
                arrived.await;
            }
        };
        if self.context.image().brokers().nth(1).is_some() {
            let _ = timeout(WAIT_MAX, arrival).await;
        }
    }

    /// Applies the handover to a machine that was just loaded, unless a reset or a loss has given its offsets another meaning.
    pub(super) fn take_over(&self, queue: &Queue, machine: &mut SharePartition, log_end: Offset) {
        let Some((handover, arrived)) = self.handovers.by_key.lock().remove(&queue.key) else { return };
        let image = self.context.image();
        let partition = image.topics().by_id(queue.key.topic_id).and_then(|topic| topic.partition(queue.key.partition));
        let has_lost =
            partition.and_then(|it| it.recovery.loss).is_some_and(|it| it.leader_epoch > handover.leader_epoch);
        if has_lost || handover.state_epoch != machine.state_epoch() {
            return;
        }
        for Entry { start, end, delivery_count, owner, left_ms } in handover.entries {
            let (owner, left) = (owner.map(Into::into), Duration::from_millis(left_ms.into()));
            if start < end && end <= log_end {
                machine.resume(arrived, Unavailable { offsets: start..end, delivery_count, owner, left });
            }
        }
    }
}

impl From<Unavailable> for Entry {
    fn from(Unavailable { offsets, delivery_count, owner, left }: Unavailable) -> Entry {
        let (owner, left_ms) = (owner.as_deref().map(str::to_owned), left.as_millis().try_into().unwrap_or(u32::MAX));
        Entry { start: offsets.start, end: offsets.end, delivery_count, owner, left_ms }
    }
}
