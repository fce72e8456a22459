//! The thread that runs the rounds of one log directory's journal.
//!
//! A round appends the small batches that are queued here, commits all waiting logs with one fsync, and reports the
//! result to their partitions, which then acknowledge the batches. [`RoundPacing`] decides when it starts.
//!
//! - One round runs at a time. Work that arrives during its fsync waits for the next.
//! - At most one maintenance job runs beside it, on another of the flusher's threads.
//! - `state` is never locked during disk I/O, because connections lock it to queue their batches.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use std::{io, mem};

use parking_lot::{Condvar, Mutex, MutexGuard};
use stream_log::journal::Journal;
use stream_log::{AppendOrigin, LogError};
use stream_types::{Monotonic, limits};

use super::append::{Gathered, append_queued, gather};
use super::flusher::{Flusher, Job, PendingSync};
use super::round_pacing::{Progress, RoundPacing};
use super::worker::AppendRequest;

/// An entry is freed within about this time. Idle logs keep their files open for longer, so no write
/// error is missed.
const CHECKPOINT_WITHIN: Duration = Duration::from_secs(10);
/// Freed entries are overwritten this long after their periodic checkpoint, which keeps the manual's limit of a minute. A busy
/// journal has reused their space by then, and has nothing to erase.
const ERASE_AFTER: Duration = Duration::from_secs(40);
/// An erasure may have to wait for another job, or lack space. It is checked this often until it is complete.
const ERASE_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// At most one segment is synced ahead of its checkpoint in this time, which bounds the additional IOPS.
const WRITE_BACK_INTERVAL: Duration = Duration::from_millis(50);
/// With more batches than this in a round, the workers append the rest in parallel.
const FEW_APPENDS: usize = 32;
const NO_SPACE_BACKOFF: Duration = Duration::from_secs(1);
const IDLE_SLEEP: Duration = Duration::from_secs(3600);

/// A job that is too slow for the journal's own thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Maintenance {
    /// Sync all journaled segments and free their entries.
    Checkpoint,
    /// Sync the busiest segment, so that the next checkpoint has less to write.
    WriteBack,
    /// Overwrite the frames below this sequence number.
    Erase { end: u64 },
    /// Create or extend the file, or free space in it. The other jobs end with this too.
    Space,
}

/// The queue of a journal's thread.
#[derive(Debug)]
pub(super) struct JournalWriter {
    pub(super) journal: Arc<Journal>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// Logs that are written, and wait for the next fsync.
    syncs: Vec<PendingSync>,
    /// Batches that the next round appends first.
    appends: Vec<AppendRequest>,
    /// When the oldest of these syncs and appends was queued.
    first_queued_at: Monotonic,
    pacing: RoundPacing,
    /// When the thread wakes by itself; `None` while it works.
    sleeps_until: Option<Monotonic>,
    is_maintaining: bool,
    maintenance_paused_until: Monotonic,
    stopping: bool,
}

/// The lists of the current round. They are reused, so that a round does not allocate them.
#[derive(Debug, Default)]
struct Round {
    appends: Vec<AppendRequest>,
    syncs: Vec<PendingSync>,
    /// For each sync, whether the journal has made it durable.
    committed: Vec<bool>,
}

/// When periodic maintenance is due.
#[derive(Debug, Default)]
struct Schedule {
    /// `None` if no round has run since the last periodic checkpoint.
    checkpoint_at: Option<Monotonic>,
    write_back_at: Monotonic,
    /// One for each periodic checkpoint of the last [`ERASE_AFTER`], oldest first.
    erasures: VecDeque<Erasure>,
}

#[derive(Debug)]
struct Erasure {
    at: Monotonic,
    /// The journal's head when the checkpoint began.
    end: u64,
}

impl JournalWriter {
    pub(super) fn new(journal: Arc<Journal>) -> JournalWriter {
        JournalWriter { journal, state: Mutex::default(), changed: Condvar::new() }
    }

    /// The thread's main loop.
    pub(super) fn run(self: &Arc<Self>, flusher: &Flusher) {
        let mut round = Round::default();
        let mut schedule = Schedule::default();

        while let Some(mut now) = self.await_round(flusher, schedule.next_at()) {
            self.take_round(flusher, &mut round);
            if !round.syncs.is_empty() {
                now = self.commit(flusher, &mut round);
                schedule.checkpoint_at.get_or_insert_with(|| now.plus(CHECKPOINT_WITHIN));
            }

            self.start_due_maintenance(flusher, &mut schedule, now);
        }
    }

    /// Queues a written log for the next round. Call [`JournalWriter::wake`] afterwards.
    pub(super) fn add_sync(&self, flusher: &Flusher, sync: PendingSync) {
        let mut state = self.state.lock();
        if state.is_empty() {
            state.first_queued_at = flusher.now();
        }
        state.syncs.push(sync);
    }

    /// Queues a batch for the start of the next round. Returns it if the queue is full, or if the thread is stopping.
    pub(super) fn add_append(&self, flusher: &Flusher, request: AppendRequest) -> Option<AppendRequest> {
        let mut state = self.state.lock();
        let is_full = state.appends.len() >= limits::WORKER_MAILBOX_EVENTS_MAX;
        // As in a worker's mailbox, the limit is for clients, which retry. The broker's own batches are exempt.
        if state.stopping || (is_full && request.reply.origin() == AppendOrigin::Client) {
            return Some(request);
        }

        if state.is_empty() {
            state.first_queued_at = flusher.now();
        }
        state.pacing.record_batch(request.batch.size());
        state.appends.push(request);

        self.wake_locked(flusher, state);
        None
    }

    pub(super) fn has_few_appends(&self) -> bool {
        self.state.lock().appends.len() < FEW_APPENDS
    }

    /// Wakes the thread if it would sleep past the start of the next round.
    pub(super) fn wake(&self, flusher: &Flusher) {
        self.wake_locked(flusher, self.state.lock());
    }

    fn wake_locked(&self, flusher: &Flusher, mut state: MutexGuard<'_, State>) {
        // No wake-up is lost: a working thread checks the queue under this lock before it sleeps.
        let Some(sleeps_until) = state.sleeps_until else { return };
        if state.is_empty() || self.next_round_at(flusher, &state) >= sleeps_until {
            return;
        }

        state.sleeps_until = None;
        drop(state);
        self.changed.notify_one();
    }

    /// Ends the thread once its queue is empty.
    pub(super) fn stop(&self) {
        self.state.lock().stopping = true;
        self.changed.notify_one();
    }

    /// Runs a maintenance job on the caller's thread.
    pub(super) fn maintain(&self, flusher: &Flusher, kind: Maintenance) {
        let mut result = match kind {
            Maintenance::Checkpoint => self.journal.checkpoint(),
            Maintenance::WriteBack => self.journal.write_back(),
            Maintenance::Erase { end } => self.erase(end),
            Maintenance::Space => Ok(()),
        };

        // Rounds have used more space meanwhile, and could not start a second job.
        while result.is_ok() && self.journal.needs_maintenance() && !self.state.lock().stopping {
            result = self.journal.maintain();
        }

        // An error needs no report: a failed directory reports itself, and without space the logs sync their own files.
        let mut state = self.state.lock();
        state.is_maintaining = false;
        if result.is_err() {
            state.maintenance_paused_until = flusher.now().plus(NO_SPACE_BACKOFF);
        }
    }

    fn erase(&self, end: u64) -> Result<(), LogError> {
        // A stop need not wait for this, because it removes the file.
        while self.journal.needs_erasure(end) && !self.state.lock().stopping {
            self.journal.erase(end)?;
        }
        Ok(())
    }

    /// Waits until a round is due or, while nothing is queued, until `deadline`. Returns the time, or `None` to stop.
    fn await_round(&self, flusher: &Flusher, deadline: Option<Monotonic>) -> Option<Monotonic> {
        let mut state = self.state.lock();
        loop {
            if state.stopping && state.is_empty() {
                return None;
            }

            let now = flusher.now();
            let until = if state.is_empty() {
                deadline.unwrap_or_else(|| now.plus(IDLE_SLEEP))
            } else {
                self.next_round_at(flusher, &state)
            };
            if until <= now {
                return Some(now);
            }

            state.sleeps_until = Some(until);
            self.changed.wait_for(&mut state, until.since(now));
            state.sleeps_until = None;
        }
    }

    /// Appends the queued batches, and takes every log that waits for an fsync.
    fn take_round(&self, flusher: &Flusher, round: &mut Round) {
        assert!(round.syncs.is_empty(), "the previous round is complete");

        // The second pass takes what arrived during the first. Without a limit, steady traffic would starve the fsync.
        for _ in 0..2 {
            let mut state = self.state.lock();
            round.syncs.append(&mut state.syncs);
            if state.appends.is_empty() {
                return;
            }
            mem::swap(&mut state.appends, &mut round.appends);
            drop(state);

            self.append_batches(flusher, round);
        }

        round.syncs.append(&mut self.state.lock().syncs);
    }

    /// Writes the round's batches to their segments, and adds the syncs that they need to the round.
    fn append_batches(&self, flusher: &Flusher, round: &mut Round) {
        let mut by_partition = Gathered::new();
        gather(&mut by_partition, round.appends.drain(..));

        for (partition, requests) in by_partition {
            // A log that has a sync in flight returns no second one. `commit` extends that sync, or the next follows it.
            let Some(work) = append_queued(flusher.clock(), &partition, requests) else { continue };

            if work.journal().is_some_and(|journal| Arc::ptr_eq(journal, &self.journal)) {
                round.syncs.push((partition, work));
            } else {
                // The log has rolled, has appended too much for the journal, or has moved to another log directory.
                flusher.submit([(partition, work)]);
            }
        }
    }

    /// Makes the round durable, and reports the result to its partitions. Returns when the fsync ended.
    fn commit(&self, flusher: &Flusher, round: &mut Round) -> Monotonic {
        let start = Progress { time: flusher.now(), batches: self.journal.appended_batches() };

        // Batches that were appended while a log waited here can share this fsync, because nothing is copied yet.
        for (partition, work) in &mut round.syncs {
            partition.extend_sync(work);
        }

        let delays_commits = round.syncs.iter().any(|(partition, _)| partition.delays_commits());
        let commit = || self.journal.commit(round.syncs.iter().map(|(_, work)| work), &mut round.committed);
        let result = flusher.disk_watch().watch_sync(&round.syncs[0].0, delays_commits, commit);

        // Record the round before any response leaves, so that the producers' next requests count for the next round.
        let mut state = self.state.lock();
        let end = Progress { time: flusher.now(), batches: self.received_batches(&state) };
        state.pacing.record_round(start, end);
        drop(state);

        if result.is_ok() && round.committed.contains(&true) {
            let awaited = round.syncs.iter().find(|(partition, _)| partition.awaits_syncs());
            flusher.record_sync(end.time.since(start.time), awaited.map(|(_, work)| work));
        }

        complete_round(flusher, round, &result);
        end.time
    }

    fn start_due_maintenance(self: &Arc<Self>, flusher: &Flusher, schedule: &mut Schedule, now: Monotonic) {
        if schedule.checkpoint_at.is_some_and(|at| at <= now) {
            if self.is_maintaining() {
                // The job that is running may free no old entries, so retry soon.
                schedule.checkpoint_at = Some(now.plus(WRITE_BACK_INTERVAL));
            } else {
                schedule.checkpoint_at = None;
                schedule.erasures.push_back(Erasure { at: now.plus(ERASE_AFTER), end: self.journal.head() });
                self.start_maintenance(flusher, Maintenance::Checkpoint);
            }
        } else if let Some(erasure) = schedule.erasures.front_mut()
            && erasure.at <= now
        {
            // A running job may hold the journal's lock on a hung disk. Only a round waits for that under the disk watch.
            if self.is_maintaining() || self.journal.needs_erasure(erasure.end) {
                self.start_maintenance(flusher, Maintenance::Erase { end: erasure.end });
                erasure.at = now.plus(ERASE_RETRY_INTERVAL);
            } else {
                schedule.erasures.pop_front();
            }
        } else if self.journal.needs_maintenance() {
            self.start_maintenance(flusher, Maintenance::Space);
        } else if schedule.write_back_at <= now {
            schedule.write_back_at = now.plus(WRITE_BACK_INTERVAL);
            if self.journal.needs_write_back() {
                self.start_maintenance(flusher, Maintenance::WriteBack);
            }
        }
    }

    /// Only the journal's thread starts jobs, so none can start between its check and its next step.
    fn is_maintaining(&self) -> bool {
        self.state.lock().is_maintaining
    }

    /// Does nothing if another job is running, or during the backoff after an error.
    fn start_maintenance(self: &Arc<Self>, flusher: &Flusher, kind: Maintenance) {
        let mut state = self.state.lock();
        if state.is_maintaining {
            return;
        }
        // Checkpoints and erasures have no backoff: their times have to hold on a full disk too.
        let backs_off = matches!(kind, Maintenance::WriteBack | Maintenance::Space);
        if backs_off && flusher.now() < state.maintenance_paused_until {
            return;
        }

        state.is_maintaining = true;
        drop(state);
        flusher.queue(vec![Job::Maintain { writer: Arc::clone(self), kind }]);
    }

    fn next_round_at(&self, flusher: &Flusher, state: &State) -> Monotonic {
        state.pacing.start(state.first_queued_at, self.received_batches(state), flusher.is_arriving())
    }

    /// The batches that the log directory has ever appended, and those that are queued here.
    fn received_batches(&self, state: &State) -> u64 {
        self.journal.appended_batches() + state.appends.len() as u64
    }
}

impl Schedule {
    /// When the thread has to wake although no round is due.
    fn next_at(&self) -> Option<Monotonic> {
        let erase_at = self.erasures.front().map(|erasure| erasure.at);
        self.checkpoint_at.into_iter().chain(erase_at).min()
    }
}

impl State {
    fn is_empty(&self) -> bool {
        self.syncs.is_empty() && self.appends.is_empty()
    }
}

/// Reports a round to its partitions, and empties it.
fn complete_round(flusher: &Flusher, round: &mut Round, result: &Result<(), LogError>) {
    let mut declined = Vec::new();
    let mut next_syncs = Vec::new();

    // Newest first. A connection is woken by its oldest request, and can then send all its responses in one write.
    for (index, (partition, work)) in round.syncs.drain(..).enumerate().rev() {
        let result = match result {
            Ok(()) if round.committed[index] => Ok(()),
            Ok(()) => {
                // Not durable yet, so the partition is told nothing until its own segment is synced.
                declined.push(Job::Sync(partition, Box::new(work)));
                continue;
            }
            Err(error) => Err(io::Error::other(error.clone())),
        };

        if let Some(next_work) = partition.next_sync(&work, result) {
            next_syncs.push((partition, next_work));
        }
    }

    flusher.queue(declined);
    flusher.submit(next_syncs);
}
