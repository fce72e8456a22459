//! One share partition behind its lock, and the tasks and requests that wait for it.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};
use stream_disk::file::without_waiting;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::DeliveryConfig;
use stream_partition::share::{Outcomes, ShareConfig, SharePartition};
use stream_types::share::{ShareKey, StoredState};
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, Offset};
use tokio::sync::Notify;

use super::memory::{Allowance, Charge};
use super::totals::SharedTotals;
use crate::context::Context;
use crate::storage::partitions::{FetchWaiter, FetchWaiters, Partition};

/// A queue and its task, without ranges (bytes).
const QUEUE_BYTES: usize = 2048;

#[derive(Debug)]
pub(super) struct Queue {
    context: Arc<Context>,
    pub(super) key: ShareKey,
    pub(super) partition: Arc<Partition>,
    /// The one with which it reads and writes its state.
    pub(super) leader_epoch: LeaderEpoch,
    /// This broker has led in every epoch from that one to this one.
    led_epoch: AtomicI32,
    log_generation: Option<u64>,
    pub(super) totals: SharedTotals,
    state: Mutex<QueueState>,
    /// Woken when records may have become available, apart from new ones in the log.
    pub(super) fetch_waiters: FetchWaiters,
    /// The fetches that are woken one at a time.
    pub(super) line: Mutex<VecDeque<Arc<FetchWaiter>>>,
    /// Notifies all waiters when it is loaded, a write ends or the queue closes.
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
    /// Why, and since when, writes fail.
    pub(super) write_error: Option<(ErrorCode, Monotonic)>,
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
        totals: SharedTotals,
    ) -> Queue {
        let (image, mut charge) = (context.image(), allowance.charge());
        charge.resize(QUEUE_BYTES + group_id.len());
        let state = QueueState {
            machine: None,
            closed: None,
            timer: Monotonic::default(),
            failed_writes: 0,
            write_error: None,
            dead_letter_error: None,
            config: Arc::new(DeliveryConfig::of(&image, &context.static_config, group_id)),
            image: Arc::downgrade(&image),
            charge,
        };
        let leader_epoch = partition.leader_epoch();
        Queue {
            context: Arc::clone(context),
            key: ShareKey {
                group_id: group_id.to_owned(),
                topic_id: partition.topic_id,
                partition: partition.id.partition,
            },
            leader_epoch,
            led_epoch: AtomicI32::new(leader_epoch.get()),
            log_generation: partition.reader().map(|log| log.generation()),
            totals,
            line: Mutex::default(),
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

    pub(super) fn install(
        &self,
        stored: &StoredState,
        delivered_end: Offset,
        prepare: impl FnOnce(&mut SharePartition),
    ) {
        let mut machine = SharePartition::load(machine_config(&self.config()), stored, delivered_end);
        prepare(&mut machine);
        let mut state = self.lock();
        machine.config = machine_config(&state.config);
        state.machine = Some(machine);
        drop(state);
        self.progressed.notify_waiters();
        self.wake_all();
    }

    pub(super) fn led_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.led_epoch.load(Ordering::Acquire))
    }

    /// Closes the queue if another broker may have led. The very next epoch, as after the removal of a follower, leaves no room for one.
    pub(super) fn check_leadership(&self) {
        let (known, current) = (self.led_epoch(), self.partition.leader_epoch());
        if current == known {
            return;
        }
        let has_same_log = self.partition.reader().map(|log| log.generation()) == self.log_generation;
        if known.get().checked_add(1) == Some(current.get()) && has_same_log {
            self.led_epoch.fetch_max(current.get(), Ordering::AcqRel);
        } else {
            self.close(Closed::Outdated);
        }
    }

    /// Finishes the records that the log has deleted, and counts them.
    pub(super) fn advance_log_start(&self, machine: &mut SharePartition, log_start: Offset) {
        for offsets in machine.advance_log_start(log_start) {
            let known = self.partition.reader().map(|log| without_waiting(|| log.deleted_records(offsets.clone())));
            self.count_deleted(known.and_then(Result::ok).unwrap_or_else(|| count(&offsets)));
        }
    }

    pub(super) fn count_deleted(&self, records: u64) {
        if records > 0 {
            let mut totals = self.totals.lock();
            totals.deleted += records;
            totals.deleted_at = Some(self.context.clock.monotonic());
        }
    }

    /// Runs `change` on the machine, and wakes whatever that concerns. `None` unless the queue is loaded and open.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut SharePartition, Monotonic) -> T) -> Option<T> {
        self.check_leadership();
        let mut guard = self.lock_configured();
        let state = &mut *guard;
        let machine = state.machine.as_mut().filter(|_| state.closed.is_none())?;
        let (before, now) = (machine.counts(), self.context.clock.monotonic());
        machine.expire(now);
        let result = change(machine, now);
        let (after, locks_max) = (machine.counts(), machine.config.locks_max);
        let is_timer_late = machine.deadline().is_some_and(|deadline| deadline < state.timer);
        state.charge.resize(QUEUE_BYTES + self.key.group_id.len() + machine.memory_bytes());
        let (is_short, outcomes) = (state.charge.is_exhausted(), machine.take_outcomes());
        drop(guard);
        if outcomes != Outcomes::default() {
            self.totals.lock().add(outcomes);
        }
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

pub(super) fn count(offsets: &Range<Offset>) -> u64 {
    u64::try_from(offsets.end.get() - offsets.start.get()).unwrap_or(0)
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
        drops_at_limit: config.drops_at_limit,
    }
}
