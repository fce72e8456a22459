//! Group commit: a log has at most one sync under way, and what is appended meanwhile gathers for the next.
//!
//! Small appends go to the journal of their log directory, which has a thread of its own. Other work syncs its own files, side by side
//! on a few threads, because a device takes sixteen syncs at once in hardly more time than one. Threads start when first needed.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use stream_host::{Host, spawn_thread};
use stream_log::SyncWork;
use stream_log::disk::throttle::{Bulk, Permit};
use stream_log::journal::Journal;
use stream_types::Monotonic;

use super::journal_writer::{JournalWriter, Maintenance};
use super::partition::Partition;
use crate::clock::Clock;
use crate::telemetry::metrics::Latency;

const SYNC_THREADS_MAX: usize = 8;

pub(super) type Dirty = (Arc<Partition>, SyncWork);

/// Work for any of the syncing threads.
#[derive(Debug)]
pub(super) enum Job {
    Sync(Arc<Partition>, Box<SyncWork>),
    Maintain { writer: Arc<JournalWriter>, kind: Maintenance },
}

#[derive(Debug, Default)]
struct Queue {
    jobs: VecDeque<Job>,
    idle: usize,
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
    /// When the operating system gives no thread.
    pub(crate) fn start(host: Arc<dyn Host>, clock: Clock, latency: Arc<Latency>) -> io::Result<Flusher> {
        let (queue, arrived, journals, arriving) = Default::default();
        let flusher = Flusher { shared: Arc::new(Shared { host, queue, arrived, journals, arriving, clock, latency }) };
        let first = flusher.spawn("0", Flusher::run)?;
        flusher.shared.queue.lock().threads.push(first);
        Ok(flusher)
    }

    /// Has each work synced soon; its partition learns of it.
    pub(crate) fn submit(&self, works: impl IntoIterator<Item = Dirty>) {
        let (mut jobs, mut is_any_journaled) = (Vec::new(), false);
        for (partition, work) in works {
            let mut journals = self.shared.journals.lock();
            match work.journal().and_then(|journal| self.writer_of(&mut journals, journal)) {
                Some(writer) => {
                    partition.route.set_journal(writer);
                    writer.add(self, (partition, work));
                    is_any_journaled = true;
                }
                None => jobs.push(Job::Sync(partition, Box::new(work))),
            }
        }
        self.queue(jobs);
        if is_any_journaled {
            self.wake_journals();
        }
    }

    /// `None` if the journal has no thread and cannot get one.
    fn writer_of<'a>(&self, journals: &'a mut Journals, journal: &Arc<Journal>) -> Option<&'a Arc<JournalWriter>> {
        let is_its = |writer: &JournalWriter| Arc::ptr_eq(&writer.journal, journal);
        if !journals.stopping && !journals.writers.iter().any(|(writer, _)| is_its(writer)) {
            let writer = Arc::new(JournalWriter::new(Arc::clone(journal)));
            let in_thread = Arc::clone(&writer);
            journals.writers.push((writer, self.spawn("journal", move |flusher| in_thread.run(flusher)).ok()?));
        }
        journals.writers.iter().map(|(writer, _)| writer).find(|writer| is_its(writer))
    }

    fn wake_journals(&self) {
        self.shared.journals.lock().writers.iter().for_each(|(writer, _)| writer.wake(self));
    }

    pub(super) fn queue(&self, jobs: Vec<Job>) {
        if jobs.is_empty() {
            return;
        }
        let mut queue = self.shared.queue.lock();
        for job in jobs {
            match job {
                Job::Sync(..) => queue.jobs.push_back(job),
                // The syncs that wait may be those that a full journal has declined.
                Job::Maintain { .. } => queue.jobs.push_front(job),
            }
            if queue.idle > 0 {
                self.shared.arrived.notify_one();
            }
        }
        if queue.stopping {
            return;
        }
        let busy_threads = queue.threads.len() - queue.idle;
        let wanted = (busy_threads + queue.jobs.len()).min(SYNC_THREADS_MAX);
        while queue.threads.len() < wanted {
            match self.spawn(&queue.threads.len().to_string(), Flusher::run) {
                Ok(thread) => queue.threads.push(thread),
                // Those that run do the work, only later.
                Err(_) => break,
            }
        }
    }

    /// Syncs a log's own files on the caller's thread.
    pub(crate) fn sync_here(&self, partition: Arc<Partition>, work: SyncWork, permit: Option<Permit>) {
        let start = self.now();
        let result = work.run();
        drop(permit);
        self.observe(self.now().since(start), partition.awaits_syncs().then_some(&work));
        self.submit(partition.next_sync(&work, result).map(|work| (partition, work)));
    }

    pub(super) fn arriving(&self) -> Arriving {
        self.shared.arriving.fetch_add(1, Ordering::AcqRel);
        Arriving(self.clone())
    }

    pub(super) fn is_arriving(&self) -> bool {
        self.shared.arriving.load(Ordering::Acquire) > 0
    }

    pub(super) fn clock(&self) -> Clock {
        self.shared.clock
    }

    pub(super) fn now(&self) -> Monotonic {
        self.shared.clock.monotonic()
    }

    /// `awaited` is work of that sync for which a producer has waited.
    pub(super) fn observe(&self, sync_time: Duration, awaited: Option<&SyncWork>) {
        self.shared.latency.observe(sync_time);
        if let Some(work) = awaited
            && let Some(throttle) = work.throttle()
        {
            throttle.record_sync(sync_time, work.large_bytes());
        }
    }

    /// Finishes the rounds. From here on every log syncs its own files.
    pub(super) fn stop_journals(&self) {
        let journals =
            std::mem::replace(&mut *self.shared.journals.lock(), Journals { writers: Vec::new(), stopping: true });
        for (writer, thread) in journals.writers {
            writer.stop();
            let _ = thread.join();
        }
    }

    /// Finishes what is queued and ends the threads. A panic in one of them has aborted the process already.
    pub(crate) fn stop(&self) {
        let threads = {
            let mut queue = self.shared.queue.lock();
            queue.stopping = true;
            std::mem::take(&mut queue.threads)
        };
        self.shared.arrived.notify_all();
        for thread in threads {
            let _ = thread.join();
        }
    }

    fn spawn(&self, name: &str, run: impl FnOnce(&Flusher) + Send + 'static) -> io::Result<JoinHandle<()>> {
        let flusher = self.clone();
        spawn_thread(
            &self.shared.host,
            thread::Builder::new().name(format!("flusher-{name}")).stack_size(256 * 1024),
            move || run(&flusher),
        )
    }

    fn run(&self) {
        while let Some(job) = self.next_job() {
            match job {
                Job::Sync(partition, work) => {
                    // A follower's sync is part of replication, which is not throttled.
                    let bytes = work.large_bytes().filter(|_| partition.is_leading());
                    let permit = bytes.and_then(|bytes| work.throttle()?.acquire(Bulk::LargeSync, bytes));
                    self.sync_here(partition, *work, permit);
                }
                Job::Maintain { writer, kind } => writer.maintain(self, kind),
            }
        }
    }

    fn next_job(&self) -> Option<Job> {
        let mut queue = self.shared.queue.lock();
        while queue.jobs.is_empty() && !queue.stopping {
            queue.idle += 1;
            self.shared.arrived.wait(&mut queue);
            queue.idle -= 1;
        }
        queue.jobs.pop_front()
    }
}
