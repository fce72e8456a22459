//! The maintenance thread.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use stream_config::FlushPolicy;
use stream_host::spawn_thread;
use stream_log::{Charge, Log, LogError, Usage};
use stream_types::{Monotonic, Now, PartitionIndex, Uuid};

use super::cleaner::Cleaner;
use super::retention::{expire, has_jumped};
use super::rounds::on_each_log;
use super::schedule::{Schedule, Task};
use super::scrubber;
use super::segment_checkpoints::{CheckpointRound, ROUND_BYTES};
use super::set_aside::SetAsidePruner;
use crate::broker::Broker;
use crate::storage::partitions::Partition;

/// While a disk is full, old segments are looked for this often.
const RETENTION_WHILE_FULL: Duration = Duration::from_secs(10);
/// Under heavy traffic, the appended bytes are looked at this often. It also bounds what checkpoints cost a fast disk.
const CHECKPOINT_POLL: Duration = Duration::from_millis(250);
/// Logs that are tried again each second.
const OPENED_AT_ONCE: usize = 256;

/// Tells a background thread to stop, and wakes it.
#[derive(Debug, Default)]
pub(super) struct StopSignal {
    state: Mutex<SignalState>,
    told: Condvar,
}

#[derive(Debug, Default)]
struct SignalState {
    is_stopping: bool,
    is_woken: bool,
}

impl StopSignal {
    /// Waits for `wait` or until told to stop; whether it is to go on.
    pub(super) fn goes_on_after(&self, wait: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.is_stopping && !state.is_woken {
            self.told.wait_for(&mut state, wait);
        }
        state.is_woken = false;
        !state.is_stopping
    }

    /// Ends the current wait, or else the next one. For a signal that only one thread waits for.
    pub(super) fn wake(&self) {
        self.state.lock().is_woken = true;
        self.told.notify_all();
    }

    pub(super) fn stop(&self) {
        self.state.lock().is_stopping = true;
        self.told.notify_all();
    }
}

/// The running maintenance thread.
#[derive(Debug)]
pub(crate) struct Maintenance {
    signal: Arc<StopSignal>,
    thread: JoinHandle<()>,
}

impl Maintenance {
    /// Starts it.
    ///
    /// # Errors
    /// When the operating system gives no thread.
    pub(crate) fn start(broker: &Arc<Broker>) -> io::Result<Maintenance> {
        let signal = Arc::new(StopSignal::default());
        let mut maintainer = Maintainer {
            broker: Arc::clone(broker),
            signal: Arc::clone(&signal),
            cleaner: None,
            last: None,
            synced: HashMap::new(),
            checkpoint_due_at: 0,
            appended_at_last_poll: 0,
            log_indexes: broker.memory.budget().charge(Usage::LogIndexes),
        };
        let thread =
            spawn_thread(&broker.host, thread::Builder::new().name("maintenance".into()), move || maintainer.run())?;
        scrubber::start(broker, &signal);
        Ok(Maintenance { signal, thread })
    }

    /// Ends the thread after what it is doing. A compaction that is under way is left behind: the next start finishes
    /// or forgets it.
    pub(crate) fn stop(self) {
        self.signal.stop();
        // A panic in it has aborted the process already.
        let _ = self.thread.join();
    }
}

struct Maintainer {
    broker: Arc<Broker>,
    signal: Arc<StopSignal>,
    cleaner: Option<Cleaner>,
    /// When retention was looked at last.
    last: Option<Now>,
    /// When logs were synced last that ask for it by `flush.ms`.
    synced: HashMap<(Uuid, PartitionIndex), Monotonic>,
    /// The count of appended bytes at which segment checkpoints are due. Logs that were just opened may have none.
    checkpoint_due_at: u64,
    appended_at_last_poll: u64,
    log_indexes: Charge,
}

impl Maintainer {
    fn run(&mut self) {
        let clock = self.broker.clock;
        let start = clock.now();
        let log = &self.broker.config.log;
        let mut schedule = Schedule::new(start.monotonic, log.retention_check_interval, log.checkpoint_interval);
        let mut pruner = SetAsidePruner::default();
        let syncs_appends = self.broker.config.flush_policy != FlushPolicy::Never;
        loop {
            if let Some(task) = schedule.take_due(clock.monotonic()) {
                match task {
                    Task::Space => {
                        self.open_again();
                        pruner.run(&self.broker);
                        if self.broker.disk_space.refresh() {
                            schedule.hasten(Task::Retention, clock.monotonic(), RETENTION_WHILE_FULL);
                        }
                        if self.broker.retention_groups.is_check_urgent() | self.broker.store.scrub.take_progress() {
                            schedule.hasten(Task::Retention, clock.monotonic(), Duration::ZERO);
                        }
                        if self.broker.requested_compactions.take_news()
                            && let Some(cleaner) = self.started_cleaner()
                        {
                            cleaner.wake();
                        }
                        self.expire_ids();
                        self.broker.memory.budget().maintain_producers(clock.now());
                    }
                    Task::Idle => {
                        self.rest();
                        self.broker.transactions.abort_abandoned();
                    }
                    Task::Syncs if syncs_appends => self.checkpoint_by_bytes(&mut schedule),
                    Task::Syncs => self.sync_due(),
                    Task::AllSyncs if syncs_appends => {}
                    Task::AllSyncs => self.sync_all(),
                    Task::Checkpoints => {
                        if !(syncs_appends && self.checkpoint_segments()) {
                            self.write_checkpoints();
                        }
                    }
                    Task::Retention => self.expire(start),
                }
            }
            if !self.signal.goes_on_after(schedule.idle_for(clock.monotonic())) {
                return;
            }
        }
    }

    /// Tries to open logs that could not be opened; a few at a time, because their threads write others' records too.
    fn open_again(&self) {
        if self.broker.workers.unopened().count() == 0 {
            return;
        }
        let now = self.broker.clock.monotonic();
        let mut left = OPENED_AT_ONCE;
        for partition in self.broker.partitions.all() {
            left -= usize::from(partition.open_again(now));
            if left == 0 {
                return;
            }
        }
    }

    /// Has deduplicating logs return the memory of expired ids, and load those that they lack.
    fn expire_ids(&self) {
        if self.broker.memory.budget().indexed() > 0 {
            self.broker
                .partitions
                .all()
                .iter()
                .filter(|partition| partition.deduplicates())
                .for_each(Partition::schedule_id_load);
        }
    }

    /// Releases what idle partitions hold, counts what logs keep, and starts the cleaner if any is compacted.
    fn rest(&mut self) {
        let mut wants_cleaner = false;
        let now = self.broker.clock.monotonic();
        let work = move |partition: &Arc<Partition>, log: &mut Log| {
            partition.expire_rejections(now);
            log.close_idle();
            (log.config().compact, log.reader().index_bytes())
        };

        let mut index_bytes = 0;
        on_each_log(&self.broker.partitions.all(), work, |_, (compact, bytes)| {
            wants_cleaner |= compact;
            index_bytes += bytes;
        });
        self.log_indexes.resize(index_bytes);

        if wants_cleaner {
            self.started_cleaner();
        }
    }

    /// Starts the cleaner, unless it runs or is disabled.
    fn started_cleaner(&mut self) -> Option<&Cleaner> {
        if self.broker.config.log.cleaner_enable && self.cleaner.is_none() {
            match Cleaner::start(&self.broker) {
                Ok(cleaner) => self.cleaner = Some(cleaner),
                Err(error) => tracing::error!("cannot start the compaction thread: {error}"),
            }
        }
        self.cleaner.as_ref()
    }

    /// Bounds what the next start has to read after a crash, where no acknowledgement does it.
    fn sync_all(&mut self) {
        let round = CheckpointRound::write(&self.broker);
        self.sync(&self.broker.partitions.all());
        self.complete(round);
    }

    fn checkpoint_by_bytes(&mut self, schedule: &mut Schedule) {
        let appended = self.appended_bytes();
        if appended >= self.checkpoint_due_at {
            self.checkpoint_segments();
        }
        if appended - std::mem::replace(&mut self.appended_at_last_poll, appended) > ROUND_BYTES / 16 {
            schedule.hasten(Task::Syncs, self.broker.clock.monotonic(), CHECKPOINT_POLL);
        }
    }

    fn appended_bytes(&self) -> u64 {
        self.broker.log_dirs.journals().map(|journal| journal.appended_bytes()).sum()
    }

    /// Returns whether any was due. The recovery points were then written too.
    fn checkpoint_segments(&mut self) -> bool {
        self.checkpoint_due_at = self.appended_bytes() + ROUND_BYTES;
        self.complete(CheckpointRound::write(&self.broker))
    }

    fn complete(&mut self, round: CheckpointRound) -> bool {
        if round.is_empty() {
            return false;
        }
        round.await_syncs(&self.signal);
        // First: recovery rejects a checkpoint above the recovery point, and the previous one would be gone by then.
        self.write_checkpoints();
        if round.install(&self.broker) {
            self.checkpoint_due_at = 0;
        }
        true
    }

    fn write_checkpoints(&self) {
        match self.broker.log_dirs.write_checkpoints(&self.broker.partitions) {
            // It was said when it happened.
            Ok(()) | Err(LogError::Offline { .. }) => {}
            Err(error) => tracing::error!("cannot write the checkpoint files: {error}"),
        }
    }

    /// Syncs logs whose `flush.ms` has passed, where no acknowledgement does it.
    fn sync_due(&mut self) {
        let now = self.broker.clock.monotonic();
        let mut due = self.broker.partitions.all();
        due.retain(|partition| partition.flush_ms() < i64::MAX);
        let mut synced = HashMap::new();
        due.retain(|partition| {
            let key = (partition.topic_id, partition.id.partition);
            let last = self.synced.get(&key).copied();
            let is_due = last.is_none_or(|last| now.since(last).as_millis() as i64 >= partition.flush_ms());
            synced.insert(key, last.filter(|_| !is_due).unwrap_or(now));
            is_due
        });
        self.synced = synced;
        self.sync(&due);
    }

    /// Syncs what was written to these logs.
    fn sync(&self, partitions: &[Arc<Partition>]) {
        let take = |_: &Arc<Partition>, log: &mut Log| log.take_sync();
        on_each_log(partitions, take, |partition, mut next| {
            while let Some(work) = next.take() {
                let start = self.broker.clock.monotonic();
                let result = work.run();
                self.broker.metrics.flushes.observe(self.broker.clock.monotonic().since(start));
                // More only if somebody waits for it (`flush.messages`).
                next = partition.next_sync(&work, result);
            }
        });
    }

    fn expire(&mut self, start: Now) {
        let now = self.broker.clock.now();
        let jumped = has_jumped(self.last.unwrap_or(start), now);
        if jumped {
            tracing::warn!("the wall clock has jumped: time-based retention is skipped until the next retention check");
        }
        // Each log compares the clocks too, but from its second look on only.
        let is_first = self.last.replace(now).is_none();
        if !(jumped && is_first) && expire(&self.broker, &self.broker.partitions.all()) {
            self.write_checkpoints();
            self.broker.disk_space.refresh();
        }
        self.broker.retention_groups.release_for_disks();
    }
}
