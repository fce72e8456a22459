//! One share partition behind its lock, and the tasks and requests that wait for it.

use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};
use stream_metadata::MetadataImage;
use stream_metadata::config_def::DeliveryConfig;
use stream_partition::share::{ShareConfig, SharePartition};
use stream_types::share::{ShareKey, StoredState};
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, Offset};
use tokio::sync::Notify;

use super::memory::{Allowance, Charge};
use crate::context::Context;
use crate::storage::partitions::{FetchWaiters, Partition};

/// A queue and its task, without ranges (bytes).
const QUEUE_BYTES: usize = 2048;

#[derive(Debug)]
pub(super) struct Queue {
    context: Arc<Context>,
    pub(super) key: ShareKey,
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    state: Mutex<QueueState>,
    /// Woken when records may have become available, apart from new ones in the log.
    pub(super) fetch_waiters: FetchWaiters,
    /// Notifies all waiters when a write ends or the queue closes.
    pub(super) progressed: Notify,
    /// Wakes the timer.
    pub(super) rescheduled: Notify,
    /// Wakes the writer of dead letters.
    pub(super) archiving: Notify,
}

#[derive(Debug)]
pub(super) struct QueueState {
    /// `None` while it loads.
    pub(super) machine: Option<SharePartition>,
    pub(super) closed: Option<Closed>,
    /// When the timer fires next.
    pub(super) timer: Monotonic,
    pub(super) failed_writes: u64,
    /// Why dead letters cannot be written.
    pub(super) dead_letter_error: Option<String>,
    config: Arc<DeliveryConfig>,
    /// The metadata that `config` is from.
    image: Weak<MetadataImage>,
    charge: Charge,
}

/// Why a queue serves no more requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Closed {
    /// It has to be loaded again.
    Outdated,
    /// The share coordinator knows a later leader.
    Fenced,
    /// No share group has state for this partition.
    Uninitialized,
    /// The group cannot be created.
    Refused(ErrorCode),
}

impl Queue {
    pub(super) fn new(
        context: &Arc<Context>,
        group_id: &str,
        partition: Arc<Partition>,
        allowance: &Arc<Allowance>,
    ) -> Queue {
        let (image, mut charge) = (context.image(), allowance.charge());
        charge.resize(QUEUE_BYTES + group_id.len());
        let state = QueueState {
            machine: None,
            closed: None,
            timer: Monotonic::default(),
            failed_writes: 0,
            dead_letter_error: None,
            config: Arc::new(DeliveryConfig::of(&image, &context.static_config, group_id)),
            image: Arc::downgrade(&image),
            charge,
        };
        Queue {
            context: Arc::clone(context),
            key: ShareKey {
                group_id: group_id.to_owned(),
                topic_id: partition.topic_id,
                partition: partition.id.partition,
            },
            leader_epoch: partition.leader_epoch(),
            partition,
            state: Mutex::new(state),
            fetch_waiters: FetchWaiters::default(),
            progressed: Notify::new(),
            rescheduled: Notify::new(),
            archiving: Notify::new(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock()
    }

    pub(super) fn config(&self) -> Arc<DeliveryConfig> {
        Arc::clone(&self.lock_configured().config)
    }

    pub(super) fn install(&self, stored: &StoredState, delivered_end: Offset) {
        let mut state = self.lock_configured();
        state.machine = Some(SharePartition::load(machine_config(&state.config), stored, delivered_end));
        drop(state);
        self.fetch_waiters.wake_all();
    }

    /// Runs `change` on the machine, and wakes whatever that concerns. `None` unless the queue is loaded and open.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut SharePartition, Monotonic) -> T) -> Option<T> {
        if self.partition.leader_epoch() != self.leader_epoch {
            self.close(Closed::Outdated);
        }
        let mut guard = self.lock_configured();
        let state = &mut *guard;
        let machine = state.machine.as_mut().filter(|_| state.closed.is_none())?;
        let (before, now) = (machine.counts(), self.context.clock.monotonic());
        machine.expire(now);
        let result = change(machine, now);
        let (after, locks_max) = (machine.counts(), machine.config.locks_max);
        let is_timer_late = machine.deadline().is_some_and(|deadline| deadline < state.timer);
        state.charge.resize(QUEUE_BYTES + self.key.group_id.len() + machine.memory_bytes());
        let is_short = state.charge.is_exhausted();
        drop(guard);
        let fell_below = |limit| before.total() >= limit && after.total() < limit;
        if after.available > before.available || fell_below(locks_max) || (is_short && fell_below(1)) {
            self.fetch_waiters.wake_all();
        }
        if is_timer_late {
            self.rescheduled.notify_one();
        }
        Some(result)
    }

    /// The first reason stays. The queue's task unloads it.
    pub(super) fn close(&self, reason: Closed) {
        self.lock().closed.get_or_insert(reason);
        self.rescheduled.notify_one();
        self.progressed.notify_waiters();
    }

    /// Waits until `check` has a result. It runs again whenever the queue has `progressed`.
    pub(super) async fn wait_for<T>(&self, check: impl Fn(&QueueState) -> Option<T>) -> T {
        loop {
            let progressed = self.progressed.notified();
            if let Some(result) = check(&self.lock()) {
                return result;
            }
            progressed.await;
        }
    }

    fn lock_configured(&self) -> MutexGuard<'_, QueueState> {
        let mut state = self.lock();
        let image = self.context.image();
        if state.image.as_ptr() != Arc::as_ptr(&image) {
            let config = DeliveryConfig::of(&image, &self.context.static_config, &self.key.group_id);
            if let Some(machine) = &mut state.machine {
                machine.config = machine_config(&config);
            }
            (state.config, state.image) = (Arc::new(config), Arc::downgrade(&image));
        }
        state
    }
}

impl QueueState {
    /// Whether it is closed, and will store nothing more.
    pub(super) fn has_ended(&self) -> bool {
        self.closed.is_some() && !self.machine.as_ref().is_some_and(SharePartition::is_writing)
    }
}

fn machine_config(config: &DeliveryConfig) -> ShareConfig {
    let DeliveryConfig { lock_duration, delivery_count_limit, locks_max, allows_renewal, backoff, backoff_max, .. } =
        *config;
    let has_dead_letters = config.dead_letter_topic.is_some();
    ShareConfig {
        lock_duration,
        delivery_count_limit,
        locks_max,
        allows_renewal,
        backoff,
        backoff_max,
        has_dead_letters,
    }
}
