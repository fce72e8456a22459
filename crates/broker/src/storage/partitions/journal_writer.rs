//! The thread that runs the rounds of one log directory's journal. The flusher's other threads do its checkpoints.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use stream_log::AppendOrigin;
use stream_log::journal::Journal;
use stream_types::{Monotonic, limits};

use super::append::{Gathered, append_all, gather};
use super::flusher::{Dirty, Flusher, Job};
use super::round_pacing::RoundPacing;
use super::worker::AppendRequest;

/// An entry stays in the journal for about this long at most. Idle logs keep their files open for longer, so no write error is missed.
const CHECKPOINT_WITHIN: Duration = Duration::from_secs(10);
/// At most one segment is synced ahead of its checkpoint in this time, which bounds the additional IOPS.
const WRITE_BACK_INTERVAL: Duration = Duration::from_millis(50);
/// With more batches than this in a round, the workers append the rest in parallel.
const FEW_APPENDS: usize = 32;
const RETRY_WITHOUT_SPACE: Duration = Duration::from_secs(1);

/// What another thread does for the journal, before it creates, extends or frees what is needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Maintenance {
    Checkpoint,
    WriteBack,
    Space,
}

#[derive(Debug)]
pub(super) struct JournalWriter {
    pub(super) journal: Arc<Journal>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    waiting: Vec<Dirty>,
    appends: Vec<AppendRequest>,
    first_came: Monotonic,
    pacing: RoundPacing,
    /// When the thread wakes by itself; `None` while it works.
    sleeps_until: Option<Monotonic>,
    is_maintaining: bool,
    maintenance_paused_until: Monotonic,
    stopping: bool,
}

impl State {
    fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.appends.is_empty()
    }
}

impl JournalWriter {
    pub(super) fn new(journal: Arc<Journal>) -> JournalWriter {
        JournalWriter { journal, state: Mutex::default(), changed: Condvar::new() }
    }

    /// Adds work to the next round; call [`JournalWriter::wake`] afterwards.
    pub(super) fn add(&self, flusher: &Flusher, dirty: Dirty) {
        let mut state = self.state.lock();
        if state.is_empty() {
            state.first_came = flusher.now();
        }
        state.waiting.push(dirty);
    }

    /// Has a batch appended at the start of the next round. Gives it back if too many wait, or if the thread stops.
    pub(super) fn add_append(&self, flusher: &Flusher, request: AppendRequest) -> Option<AppendRequest> {
        let mut state = self.state.lock();
        let is_full = state.appends.len() >= limits::WORKER_MAILBOX_EVENTS_MAX;
        if state.stopping || (is_full && request.reply.origin() == AppendOrigin::Client) {
            return Some(request);
        }
        if state.is_empty() {
            state.first_came = flusher.now();
        }
        state.pacing.record_batch(request.batch.size());
        state.appends.push(request);
        drop(state);
        self.wake(flusher);
        None
    }

    pub(super) fn has_few_appends(&self) -> bool {
        self.state.lock().appends.len() < FEW_APPENDS
    }

    /// Wakes the thread if it would oversleep the start of the next round.
    pub(super) fn wake(&self, flusher: &Flusher) {
        let mut state = self.state.lock();
        if !state.is_empty() && state.sleeps_until.is_some_and(|until| self.start(flusher, &state) < until) {
            state.sleeps_until = None;
            drop(state);
            self.changed.notify_one();
        }
    }

    /// Ends the thread after the work that it has.
    pub(super) fn stop(&self) {
        self.state.lock().stopping = true;
        self.changed.notify_one();
    }

    pub(super) fn run(self: &Arc<Self>, flusher: &Flusher) {
        let (mut checkpoint_at, mut write_back_at) = (None, Monotonic::default());
        while self.await_round(flusher, checkpoint_at) {
            let round = self.take_round(flusher);
            if !round.is_empty() {
                self.commit(flusher, round);
                checkpoint_at.get_or_insert(flusher.now().plus(CHECKPOINT_WITHIN));
            }
            let now = flusher.now();
            if checkpoint_at.is_some_and(|at| at <= now) {
                let is_started = self.start_maintenance(flusher, Maintenance::Checkpoint);
                // Other maintenance may be running, and frees no old entries.
                checkpoint_at = (!is_started).then(|| now.plus(WRITE_BACK_INTERVAL));
            } else if self.journal.needs_maintenance() {
                self.start_maintenance(flusher, Maintenance::Space);
            } else if write_back_at <= now {
                write_back_at = now.plus(WRITE_BACK_INTERVAL);
                if self.journal.needs_write_back() {
                    self.start_maintenance(flusher, Maintenance::WriteBack);
                }
            }
        }
    }

    fn start(&self, flusher: &Flusher, state: &State) -> Monotonic {
        state.pacing.start(state.first_came, self.received(state), flusher.is_arriving())
    }

    fn received(&self, state: &State) -> u64 {
        self.journal.appended_batches() + state.appends.len() as u64
    }

    /// Waits until a round is due, or until `deadline`. Returns `false` to stop.
    fn await_round(&self, flusher: &Flusher, deadline: Option<Monotonic>) -> bool {
        let mut state = self.state.lock();
        loop {
            let now = flusher.now();
            let until = match state.is_empty() {
                true if state.stopping => return false,
                true => deadline.unwrap_or(now.plus(Duration::from_secs(3600))),
                false => self.start(flusher, &state),
            };
            if until <= now {
                return true;
            }
            state.sleeps_until = Some(until);
            self.changed.wait_for(&mut state, until.since(now));
            state.sleeps_until = None;
        }
    }

    fn take_round(&self, flusher: &Flusher) -> Vec<Dirty> {
        // The second pass takes what came during the first.
        for _ in 0..2 {
            let (requests, mut appends) = (std::mem::take(&mut self.state.lock().appends), Gathered::new());
            gather(&mut appends, requests);
            flusher.submit(append_all(flusher.clock(), appends));
        }
        std::mem::take(&mut self.state.lock().waiting)
    }

    fn commit(&self, flusher: &Flusher, mut round: Vec<Dirty>) {
        let start = (flusher.now(), self.journal.appended_batches());
        round.iter_mut().for_each(|(partition, work)| partition.extend_sync(work));
        let taken = self.journal.commit(round.iter().map(|(_, work)| work));
        let end = (flusher.now(), self.received(&self.state.lock()));
        self.state.lock().pacing.record(start, end);
        if taken.as_ref().is_ok_and(|taken| taken.contains(&true)) {
            let awaited = round.iter().find(|(partition, _)| partition.awaits_syncs());
            flusher.observe(end.0.since(start.0), awaited.map(|(_, work)| work));
        }
        let (mut declined, mut next) = (Vec::new(), Vec::new());
        // Responses leave in request order, so a connection is woken by its oldest request. It then sends all in one write.
        for (index, (partition, work)) in round.into_iter().enumerate().rev() {
            let result = match &taken {
                Ok(taken) if !taken[index] => {
                    declined.push(Job::Sync(partition, Box::new(work)));
                    continue;
                }
                Ok(_) => Ok(()),
                Err(error) => Err(io::Error::other(error.clone())),
            };
            next.extend(partition.next_sync(&work, result).map(|work| (partition, work)));
        }
        flusher.queue(declined);
        flusher.submit(next);
    }

    fn start_maintenance(self: &Arc<Self>, flusher: &Flusher, kind: Maintenance) -> bool {
        let mut state = self.state.lock();
        if state.is_maintaining || (kind != Maintenance::Checkpoint && flusher.now() < state.maintenance_paused_until) {
            return false;
        }
        state.is_maintaining = true;
        drop(state);
        flusher.queue(vec![Job::Maintain { writer: Arc::clone(self), kind }]);
        true
    }

    /// Errors need no report here: a failed directory reports itself, and without space the logs sync their own files.
    pub(super) fn maintain(&self, flusher: &Flusher, kind: Maintenance) {
        let mut result = match kind {
            Maintenance::Checkpoint => self.journal.checkpoint(),
            Maintenance::WriteBack => self.journal.write_back(),
            Maintenance::Space => Ok(()),
        };
        while result.is_ok() && self.journal.needs_maintenance() && !self.state.lock().stopping {
            result = self.journal.maintain();
        }
        let mut state = self.state.lock();
        state.is_maintaining = false;
        if result.is_err() {
            state.maintenance_paused_until = flusher.now().plus(RETRY_WITHOUT_SPACE);
        }
    }
}
