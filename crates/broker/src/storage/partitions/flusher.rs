//! Group commit: a log has at most one sync in flight, and what is appended meanwhile waits for the next.
//!
//! Small appends go to the journal of their log directory, which has its own thread. Other work syncs its own files on
//! a pool of threads, because a device completes several syncs at once in hardly more time than one. Threads start
//! when they are first needed. The files that rolls have closed are synced one log at a time, behind the other work.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{io, mem};

use parking_lot::{Condvar, Mutex};
use stream_disk::throttle::{Bulk, Permit};
use stream_host::{Host, spawn_thread};
use stream_log::journal::Journal;
use stream_log::{ClosedSync, SyncWork};
use stream_types::Monotonic;

use super::journal_writer::{JournalWriter, Maintenance};
use super::partition::Partition;
use crate::clock::Clock;
use crate::storage::disk_watch::DiskWatch;
use crate::telemetry::metrics::Latency;

const SYNC_THREADS_MAX: usize = 8;
/// Each holds up to five files open. With more of them waiting, a roll's acknowledgement waits for its closed files.
const CLOSED_SYNCS_MAX: usize = 128;

/// A partition, and what has to be synced of its log.
pub(super) type PendingSync = (Arc<Partition>, SyncWork);

/// Work for any thread of the pool.
#[derive(Debug)]
pub(super) enum Job {
    Sync(Arc<Partition>, Box<SyncWork>),
    /// Runs the first of [`Queue::closed`].
    SyncClosed,
    Maintain {
        writer: Arc<JournalWriter>,
        kind: Maintenance,
    },
}

#[derive(Debug, Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// The first has a job, and stays here until it has ended.
    closed: VecDeque<(Arc<Partition>, Arc<ClosedSync>)>,
    idle_threads: usize,
    threads: Vec<JoinHandle<()>>,
    stopping: bool,
}

#[derive(Debug, Default)]
struct Journals {
    writers: Vec<(Arc<JournalWriter>, JoinHandle<()>)>,
    stopping: bool,
}

#[derive(Debug)]
struct Shared {
    host: Arc<dyn Host>,
    queue: Mutex<Queue>,
    arrived: Condvar,
    journals: Mutex<Journals>,
    /// How many [`Arriving`] there are.
    arriving: AtomicUsize,
    clock: Clock,
    /// How long syncs took.
    latency: Arc<Latency>,
    disk_watch: Arc<DiskWatch>,
}

/// Hands written files to the syncing threads; cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Flusher {
    shared: Arc<Shared>,
}

/// While this exists more appends are on their way, and a journal's round waits briefly for them.
#[derive(Debug)]
pub(crate) struct Arriving(Flusher);

impl Drop for Arriving {
    fn drop(&mut self) {
        if self.0.shared.arriving.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.wake_journals();
        }
    }
}

impl Flusher {
    /// Starts with one thread. `latency` records the duration of each sync.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub(crate) fn start(
        host: Arc<dyn Host>,
        clock: Clock,
        latency: Arc<Latency>,
        disk_watch: Arc<DiskWatch>,
    ) -> io::Result<Flusher> {
        let shared = Shared {
            host,
            queue: Mutex::default(),
            arrived: Condvar::new(),
            journals: Mutex::default(),
            arriving: AtomicUsize::new(0),
            clock,
            latency,
            disk_watch,
        };
        let flusher = Flusher { shared: Arc::new(shared) };

        // With one thread every job gets done, even if no other can be started later.
        let first = flusher.spawn("0", Flusher::run)?;
        flusher.shared.queue.lock().threads.push(first);
        Ok(flusher)
    }

    /// Queues each sync for its journal or for the pool. Its partition gets the result in `Partition::next_sync`.
    pub(crate) fn submit(&self, syncs: impl IntoIterator<Item = PendingSync>) {
        let mut jobs = Vec::new();
        let mut is_any_journaled = false;

        for (partition, work) in syncs {
            // Locked until the sync is queued. Otherwise `stop_journals` could end the thread first, and lose the sync.
            let mut journals = self.shared.journals.lock();
            if let Some(journal) = work.journal()
                && let Some(writer) = self.find_or_start_writer(&mut journals, journal)
            {
                partition.route.set_journal(writer);
                writer.add_sync(self, (partition, work));
                is_any_journaled = true;
            } else {
                jobs.push(Job::Sync(partition, Box::new(work)));
            }
        }

        self.queue(jobs);
        // Only now, so that these syncs share a round.
        if is_any_journaled {
            self.wake_journals();
        }
    }

    /// Queues jobs for the pool.
    pub(super) fn queue(&self, jobs: Vec<Job>) {
        if jobs.is_empty() {
            return;
        }

        let mut queue = self.shared.queue.lock();
        for job in jobs {
            match job {
                Job::Sync(..) | Job::SyncClosed => queue.jobs.push_back(job),
                // Maintenance goes first: the syncs that wait may be those that a full journal has declined.
                Job::Maintain { .. } => queue.jobs.push_front(job),
            }
            if queue.idle_threads > 0 {
                self.shared.arrived.notify_one();
            }
        }

        // `stop` has taken the threads that it will join.
        if !queue.stopping {
            self.grow_pool(&mut queue);
        }
    }

    /// Syncs a log's own files on the caller's thread.
    pub(crate) fn sync_here(&self, partition: Arc<Partition>, work: SyncWork, permit: Option<Permit>) {
        let is_awaited = partition.awaits_syncs();
        let defers_closed = is_awaited && self.shared.queue.lock().closed.len() < CLOSED_SYNCS_MAX;

        let start = self.now();
        let run = || if defers_closed { work.run_for_batches() } else { work.run().map(|()| None) };
        let result = self.disk_watch().watch_sync(&partition, partition.delays_commits(), run);
        drop(permit);
        self.record_sync(self.now().since(start), is_awaited.then_some(&work));

        let result = result.map(|closed| {
            if let Some(closed) = closed {
                self.defer(Arc::clone(&partition), closed);
            }
        });
        if let Some(next_work) = partition.next_sync(&work, result) {
            self.submit([(partition, next_work)]);
        }
    }

    /// Partitions often roll together. Syncing all their closed files at once would fill the disk's queue, and the
    /// journal's rounds would wait behind it.
    fn defer(&self, partition: Arc<Partition>, closed: Arc<ClosedSync>) {
        let mut queue = self.shared.queue.lock();
        queue.closed.push_back((partition, closed));
        let is_first = queue.closed.len() == 1;
        drop(queue);

        if is_first {
            self.queue(vec![Job::SyncClosed]);
        }
    }

    fn sync_closed(&self) {
        let (partition, closed) = self.shared.queue.lock().closed.front().cloned().expect("the job is for the first");
        partition.closed_sync_ended(&closed, closed.run());

        let mut queue = self.shared.queue.lock();
        queue.closed.pop_front();
        let has_more = !queue.closed.is_empty();
        drop(queue);

        if has_more {
            self.queue(vec![Job::SyncClosed]);
        }
    }

    /// Announces appends that the next round should wait for.
    pub(super) fn arriving(&self) -> Arriving {
        self.shared.arriving.fetch_add(1, Ordering::AcqRel);
        Arriving(self.clone())
    }

    pub(super) fn is_arriving(&self) -> bool {
        self.shared.arriving.load(Ordering::Acquire) > 0
    }

    pub(super) fn disk_watch(&self) -> &DiskWatch {
        &self.shared.disk_watch
    }

    pub(super) fn clock(&self) -> Clock {
        self.shared.clock
    }

    pub(super) fn now(&self) -> Monotonic {
        self.shared.clock.monotonic()
    }

    /// Records the duration of a sync. `awaited` is a part of it that a producer has waited for.
    pub(super) fn record_sync(&self, duration: Duration, awaited: Option<&SyncWork>) {
        self.shared.latency.observe(duration);

        // A slow background sync delays no producer, so it is no reason to throttle other I/O.
        if let Some(work) = awaited
            && let Some(throttle) = work.throttle()
        {
            throttle.record_sync(duration, work.large_bytes());
        }
    }

    /// Finishes the rounds. From here on every log syncs its own files.
    pub(super) fn stop_journals(&self) {
        let mut journals = self.shared.journals.lock();
        journals.stopping = true;
        let writers = mem::take(&mut journals.writers);
        // A journal's last round may call `submit`, which needs this lock.
        drop(journals);

        for (writer, thread) in writers {
            writer.stop();
            // A panic in the thread has aborted the process already.
            let _ = thread.join();
        }
    }

    /// Finishes the queued jobs and ends the pool's threads.
    pub(crate) fn stop(&self) {
        let mut queue = self.shared.queue.lock();
        queue.stopping = true;
        let threads = mem::take(&mut queue.threads);
        drop(queue);

        self.shared.arrived.notify_all();
        for thread in threads {
            let _ = thread.join();
        }
    }

    /// The main loop of a thread of the pool.
    fn run(&self) {
        while let Some(job) = self.next_job() {
            match job {
                Job::Sync(partition, work) => {
                    let permit = wait_for_permit(&partition, &work);
                    self.sync_here(partition, *work, permit);
                }
                Job::SyncClosed => self.sync_closed(),
                Job::Maintain { writer, kind } => writer.maintain(self, kind),
            }
        }
    }

    /// Waits for a job. Returns `None` once the flusher is stopping and no job is left.
    fn next_job(&self) -> Option<Job> {
        let mut queue = self.shared.queue.lock();
        while queue.jobs.is_empty() && !queue.stopping {
            queue.idle_threads += 1;
            self.shared.arrived.wait(&mut queue);
            queue.idle_threads -= 1;
        }
        queue.jobs.pop_front()
    }

    /// Starts threads until each job has one, up to the limit.
    fn grow_pool(&self, queue: &mut Queue) {
        let busy_threads = queue.threads.len() - queue.idle_threads;
        let needed_threads = (busy_threads + queue.jobs.len()).min(SYNC_THREADS_MAX);

        for index in queue.threads.len()..needed_threads {
            // After a failure the existing threads do the work, only later.
            let Ok(thread) = self.spawn(&index.to_string(), Flusher::run) else { return };
            queue.threads.push(thread);
        }
    }

    /// Returns `None` if the journal has no thread and cannot get one.
    fn find_or_start_writer<'a>(
        &self,
        journals: &'a mut Journals,
        journal: &Arc<Journal>,
    ) -> Option<&'a Arc<JournalWriter>> {
        let found = journals.writers.iter().position(|(writer, _)| Arc::ptr_eq(&writer.journal, journal));
        if let Some(index) = found {
            return Some(&journals.writers[index].0);
        }
        if journals.stopping {
            return None;
        }

        let writer = Arc::new(JournalWriter::new(Arc::clone(journal)));
        let in_thread = Arc::clone(&writer);
        let thread = self.spawn("journal", move |flusher| in_thread.run(flusher)).ok()?;
        journals.writers.push((writer, thread));
        journals.writers.last().map(|(writer, _)| writer)
    }

    fn wake_journals(&self) {
        let journals = self.shared.journals.lock();
        for (writer, _) in &journals.writers {
            writer.wake(self);
        }
    }

    fn spawn(&self, name: &str, run: impl FnOnce(&Flusher) + Send + 'static) -> io::Result<JoinHandle<()>> {
        let flusher = self.clone();
        let builder = thread::Builder::new().name(format!("flusher-{name}")).stack_size(256 * 1024);
        spawn_thread(&self.shared.host, builder, move || run(&flusher))
    }
}

/// Makes a large sync wait for the disk's throttle. Returns `None` if the sync is not throttled.
fn wait_for_permit(partition: &Partition, work: &SyncWork) -> Option<Permit> {
    let bytes = work.large_bytes()?;
    // A follower's sync is part of replication, which is exempt.
    if !partition.is_leading() {
        return None;
    }
    work.throttle()?.acquire(Bulk::LargeSync, bytes)
}
