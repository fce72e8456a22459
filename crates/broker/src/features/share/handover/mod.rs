//! A leader that resigns sends its locks and backoffs to the next one, which waits a moment for them before it delivers.
//!
//! Only HTTP workers keep their locks: Kafka's clients discard their acknowledgements when the leader changes. Nothing depends on a
//! handover. Without one, the records are delivered again at once, as after a crash.

mod file;
mod unclaimed;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_metadata::{MetadataImage, PartitionImage};
use stream_partition::share::{SharePartition, Unavailable};
use stream_rpc::{NodeRequest, json_content};
use stream_types::share::ShareKey;
use stream_types::{LeaderEpoch, Monotonic, Offset};
use stream_wire::node_message::MessageKind;
use tokio::time::{sleep, timeout};

use super::{Queue, Queues, http};

pub(crate) use file::HandoverFile;
pub(super) use unclaimed::Unclaimed;

/// How long either leader waits for the other.
const WAIT_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Handover {
    key: ShareKey,
    state_epoch: i32,
    /// Of the leader that had the queue loaded.
    leader_epoch: LeaderEpoch,
    /// Of the leader that it was last sent to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    receiver_epoch: Option<LeaderEpoch>,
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

impl Queues {
    /// Keeps a handover for the next load, on this broker or on a later leader.
    pub(crate) fn serve_handover(&self, handover: Handover) {
        self.handovers.insert(self.context.clock.monotonic(), handover);
    }

    /// Waits until the queues of the partitions that other brokers take over are handed over, for a broker that stops.
    pub(crate) async fn finish_handovers(&self) {
        let is_moving = |key: &ShareKey| {
            partition_of(&self.context.image(), key)
                .is_some_and(|it| it.leader.is_some() && it.isr.iter().any(|id| *id != self.context.node_id()))
        };
        // In this order, because a queue leaves its handover before it is unloaded.
        let is_pending =
            || self.all().iter().any(|queue| is_moving(&queue.key)) || self.handovers.keys().iter().any(is_moving);
        let deadline = self.context.clock.deadline(WAIT_MAX);
        while is_pending() && !self.context.clock.has_passed(deadline) {
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// For a closed queue. It does nothing unless the leadership has changed.
    pub(super) fn hand_over(&self, queue: &Queue) {
        let current_epoch = queue.partition.leader_epoch();
        if current_epoch == queue.led_epoch() {
            return;
        }
        let now = self.context.clock.monotonic();
        let Some(handover) = Handover::of(queue, now) else { return };
        let still_leads = current_epoch != LeaderEpoch::NONE;
        self.handovers.insert(now, if still_leads { handover } else { handover.without_session_locks() });
    }

    /// Before a new leader fences the `previous` one, whose last acknowledgements can be stored meanwhile.
    pub(super) async fn await_handover(&self, key: &ShareKey, previous: LeaderEpoch) {
        if self.context.image().brokers().nth(1).is_some() {
            let _ = timeout(WAIT_MAX, self.handovers.wait_for(key, previous)).await;
        }
    }

    /// Applies the handover to a machine that was just loaded, unless it is outdated. `last_reader` has loaded the state before.
    pub(super) fn take_over(
        &self,
        queue: &Queue,
        machine: &mut SharePartition,
        last_reader: Option<LeaderEpoch>,
        log_end: Offset,
    ) {
        let now = self.context.clock.monotonic();
        let Some(handover) = self.handovers.take(now, &queue.key) else { return };
        // A later reader may have delivered these records. State without a reader is new, though a recreated group repeats state epochs.
        let is_latest = last_reader.is_some_and(|epoch| (epoch..=queue.leader_epoch).contains(&handover.leader_epoch));
        // A loss or a reset gives the offsets another meaning.
        let loss = partition_of(&self.context.image(), &queue.key).and_then(|partition| partition.recovery.loss);
        let has_lost = loss.is_some_and(|loss| loss.leader_epoch > handover.leader_epoch);
        if !is_latest || has_lost || handover.state_epoch != machine.state_epoch() {
            return;
        }
        for Entry { start, end, delivery_count, owner, left_ms } in handover.entries {
            let (owner, left) = (owner.map(Into::into), Duration::from_millis(left_ms.into()));
            if start < end && end <= log_end {
                machine.resume(now, Unavailable { offsets: start..end, delivery_count, owner, left });
            }
        }
    }
}

impl Handover {
    /// `None` unless the queue has been loaded.
    fn of(queue: &Queue, now: Monotonic) -> Option<Handover> {
        queue.lock().machine.as_ref().map(|machine| Handover {
            key: queue.key.clone(),
            state_epoch: machine.state_epoch(),
            leader_epoch: queue.led_epoch(),
            receiver_epoch: None,
            entries: machine.unavailable(now).map(Entry::from).collect(),
        })
    }

    /// Higher for the newer of two handovers.
    fn epochs(&self) -> (LeaderEpoch, Option<LeaderEpoch>) {
        (self.leader_epoch, self.receiver_epoch)
    }

    /// What is left after this time. A lock that has ended is dropped: expiring it at the load would start a backoff only then.
    fn after(mut self, elapsed: Duration) -> Handover {
        let elapsed_ms = u32::try_from(elapsed.as_micros().div_ceil(1000)).unwrap_or(u32::MAX);
        self.entries.retain_mut(|entry| {
            entry.left_ms = entry.left_ms.saturating_sub(elapsed_ms);
            entry.left_ms > 0
        });
        self
    }

    /// Without the locks of Kafka's clients, which would only delay their records.
    fn without_session_locks(mut self) -> Handover {
        self.entries.retain(|entry| entry.owner.as_deref().is_none_or(http::is_worker));
        self
    }
}

impl From<Unavailable> for Entry {
    fn from(Unavailable { offsets, delivery_count, owner, left }: Unavailable) -> Entry {
        let (owner, left_ms) = (owner.as_deref().map(str::to_owned), left.as_millis().try_into().unwrap_or(u32::MAX));
        Entry { start: offsets.start, end: offsets.end, delivery_count, owner, left_ms }
    }
}

fn partition_of<'a>(image: &'a MetadataImage, key: &ShareKey) -> Option<&'a PartitionImage> {
    image.topics().by_id(key.topic_id)?.partition(key.partition).map(AsRef::as_ref)
}
