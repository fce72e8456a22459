//! The I/O threads that own the logs: a partition belongs to one of them for life.
//!
//! A worker drains its mailbox, writes each partition's batches with one call, and passes the written files to the flusher.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use smallvec::SmallVec;
use stream_host::{Host, spawn_thread};
use stream_log::{AppendOrigin, CheckedBatch, Log, LogError};
use stream_partition::{Assignment, FetchedPartition, NextFetch, OpenPlan, Shared, Unsynced};
use stream_replication::FlushPolicy;
use stream_types::{ErrorCode, Monotonic, Offset, limits};
use tokio::sync::oneshot;

use super::append::{Gathered, append_all, gather, refuse};
use super::direct::DirectPath;
use super::flusher::{Arriving, Flusher};
use super::log_dirs::LogDirs;
use super::mirror::MirrorWork;
use super::partition::Partition;
use super::produce_job::{AppendOutcome, AppendReply};
use super::sync_round::SyncRound;
use super::topic_settings::TopicSettings;
use super::unopened::UnopenedLogs;
use crate::clock::Clock;
use crate::net::Closer;

/// After a sync that takes longer, the disk counts as slow.
const SLOW_SYNC: Duration = Duration::from_millis(10);
/// For this long after a slow sync, a worker leaves all syncs to the flusher.
const PAUSE_AFTER_SLOW_SYNC: Duration = Duration::from_secs(10);

/// Writing a larger batch costs more than waking a worker for it.
const SMALL_BATCH_BYTES_MAX: usize = 32 * 1024;

/// One batch for one partition.
#[derive(Debug)]
pub(crate) struct AppendRequest {
    pub(crate) partition: Arc<Partition>,
    pub(crate) batch: CheckedBatch,
    pub(crate) acks: Acks,
    pub(crate) reply: AppendReply,
}

/// Batches in the order of their arrival. Usually there is one.
pub(crate) type AppendRequests = SmallVec<AppendRequest, 1>;

impl AppendRequest {
    /// Whether the response waits for the high watermark. For a transactional batch it does so with acks=1 too.
    pub(super) fn waits_for_commit(&self) -> bool {
        match self.acks {
            Acks::None(_) => false,
            Acks::Leader => self.batch.header().attributes.is_transactional(),
            Acks::All => true,
        }
    }
}

/// When a producer gets its response.
#[derive(Debug, Clone)]
pub(crate) enum Acks {
    /// Never; an error closes the connection.
    None(Closer),
    /// After the append.
    Leader,
    /// After the high watermark passed it.
    All,
}

/// The result of opening a log: what must still be synced before it serves.
pub(crate) type Opened = Result<Option<Unsynced>, LogError>;

/// Batches that the routes of their partitions have counted.
#[derive(Debug)]
pub(crate) struct Routed(Vec<AppendRequest>);

/// The work in a worker's mailbox.
#[derive(Debug)]
pub(crate) enum WorkerEvent {
    /// Open or create the partition's log.
    Open { partition: Arc<Partition>, plan: Box<OpenPlan>, reply: oneshot::Sender<Opened> },
    /// Append batches, in this order.
    Append(Routed),
    /// Apply the role that a newer metadata image assigns.
    Assign { partition: Arc<Partition>, assignment: Box<Assignment> },
    /// Apply the leader's Fetch response, and reply when to fetch next.
    Follow {
        partition: Arc<Partition>,
        fetched: Box<FetchedPartition>,
        log_dirs: Arc<LogDirs>,
        reply: oneshot::Sender<NextFetch>,
    },
    /// Discard a damaged log, to replicate it again from `start`. The reply says whether that was possible now.
    DiscardDamaged { partition: Arc<Partition>, start: Offset, log_dirs: Arc<LogDirs>, reply: oneshot::Sender<bool> },
    /// Append what a mirror has copied, or truncate for it.
    Mirror { partition: Arc<Partition>, work: Box<MirrorWork> },
    /// Apply a changed configuration.
    Configure { partition: Arc<Partition>, settings: Box<TopicSettings> },
    /// The topic is deleted: stop writing, and reply with the log if it is open. The receiver removes the directory,
    /// because that may wait for the disk.
    Delete { partition: Arc<Partition>, reply: oneshot::Sender<Option<Log>> },
    /// Load or expire some event ids.
    LoadIds { partition: Arc<Partition> },
    /// Sync the log soon.
    SyncSoon { partition: Arc<Partition> },
    /// A sync succeeded while the log was busy.
    Synced { partition: Arc<Partition>, up_to: Offset },
    /// Something else to do with the log, on its own thread.
    WithLog { partition: Arc<Partition>, work: LogWork },
}

impl WorkerEvent {
    fn is_from_client(&self) -> bool {
        match self {
            WorkerEvent::Append(Routed(requests)) => {
                requests.iter().any(|request| request.reply.origin() == AppendOrigin::Client)
            }
            _ => false,
        }
    }
}

/// A piece of work for the thread that owns a log; `None` when the log is not open.
pub(crate) struct LogWork(pub(super) LogFn);

type LogFn = Box<dyn FnOnce(&Arc<Partition>, Option<&mut Log>) + Send>;

impl std::fmt::Debug for LogWork {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LogWork")
    }
}

#[derive(Debug)]
struct Mailbox {
    flusher: Flusher,
    state: Mutex<MailboxState>,
    arrived: Condvar,
}

#[derive(Debug, Default)]
struct MailboxState {
    events: Vec<WorkerEvent>,
    /// Set while events wait, so that the journal's next round waits for them.
    arriving: Option<Arriving>,
    stopping: bool,
}

/// What workers share.
#[derive(Debug)]
pub(crate) struct WorkerContext {
    pub(crate) clock: Clock,
    pub(crate) flusher: Flusher,
    pub(crate) shared: Shared,
    /// The machine has not rebooted since the previous process, so the logs have all that it wrote.
    pub(crate) is_same_boot: bool,
}

/// How to reach one worker; cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct WorkerHandle {
    /// The worker's number, from 0.
    pub(crate) index: usize,
    mailbox: Arc<Mailbox>,
    /// Shared by all workers.
    pub(super) unopened: Arc<UnopenedLogs>,
}

impl WorkerHandle {
    /// Queues a batch of the broker's own, behind the partition's other batches. Returns `false` once the broker stops.
    pub(crate) fn append(&self, request: AppendRequest) -> bool {
        let partition = Arc::clone(&request.partition);
        let is_queued = match partition.route.queue(false) {
            Some(journal) => journal.add_append(&self.mailbox.flusher, request).is_none(),
            None => self.send(WorkerEvent::Append(Routed(vec![request]))).is_ok(),
        };

        if !is_queued {
            partition.route.unqueue(1);
        }
        is_queued
    }

    /// See [`Workers::arriving`].
    pub(crate) fn arriving(&self) -> Arriving {
        self.mailbox.flusher.arriving()
    }

    /// Gives `event` to the worker. Appends are refused while the mailbox is full, and the broker's own events never are. A stopping
    /// worker accepts nothing.
    pub(crate) fn send(&self, event: WorkerEvent) -> Result<(), WorkerEvent> {
        let mut state = self.mailbox.state.lock();
        let full = state.events.len() >= limits::WORKER_MAILBOX_EVENTS_MAX;
        if state.stopping || (full && event.is_from_client()) {
            return Err(event);
        }

        // The worker sleeps only while the mailbox is empty, so only the first event has to wake it.
        state.events.push(event);
        if state.events.len() == 1 {
            state.arriving = Some(self.mailbox.flusher.arriving());
            drop(state);
            self.mailbox.arrived.notify_one();
        }
        Ok(())
    }
}

/// The broker's I/O threads.
#[derive(Debug)]
pub(crate) struct Workers {
    /// Never empty.
    handles: Vec<WorkerHandle>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    context: Arc<WorkerContext>,
    direct: DirectPath,
    unopened: Arc<UnopenedLogs>,
}

impl Workers {
    /// Starts `count` workers.
    ///
    /// # Errors
    /// If a thread cannot be started.
    pub(crate) fn start(host: &Arc<dyn Host>, count: usize, context: WorkerContext) -> io::Result<Workers> {
        assert!(count > 0, "a broker has at least one worker");
        let context = Arc::new(context);
        let unopened = Arc::new(UnopenedLogs::default());

        let mut handles = Vec::new();
        let mut threads = Vec::new();
        for index in 0..count {
            let mailbox = Arc::new(Mailbox {
                flusher: context.flusher.clone(),
                state: Mutex::default(),
                arrived: Condvar::new(),
            });
            let in_thread = Arc::clone(&mailbox);
            let context = Arc::clone(&context);
            let thread = spawn_thread(host, thread::Builder::new().name(format!("append-{index}")), move || {
                run(&in_thread, &context)
            })?;
            handles.push(WorkerHandle { index, mailbox, unopened: Arc::clone(&unopened) });
            threads.push(thread);
        }

        Ok(Workers { handles, threads: Mutex::new(threads), context, direct: DirectPath::default(), unopened })
    }

    /// The partitions whose logs are not open though they should be.
    pub(crate) fn unopened(&self) -> &UnopenedLogs {
        &self.unopened
    }

    /// Announces appends that belong into one round of the journal.
    pub(crate) fn arriving(&self) -> Arriving {
        self.context.flusher.arriving()
    }

    /// The handle of worker `index`, modulo their number.
    pub(crate) fn handle(&self, index: usize) -> WorkerHandle {
        self.handles[index % self.handles.len()].clone()
    }

    /// Passes each batch to the thread that appends it: this one, the journal's, or its partition's worker. Every reply is eventually completed.
    pub(crate) fn append(&self, mut requests: AppendRequests) {
        // An append that needs an fsync waits for another thread anyway. Only without one does a direct append save a wake-up.
        if self.context.shared.flush_policy == FlushPolicy::Never {
            requests = self.direct.append(&self.context, requests);
        }

        // Keeps the request's batches in one round of the journal. For a single batch it would only wake that thread twice.
        let _arriving = if requests.len() > 1 { Some(self.arriving()) } else { None };

        let mut by_worker: Vec<Vec<AppendRequest>> = Vec::new();
        for request in requests {
            // The route changes only while the partition has no queued batch, so no batch overtakes another.
            let prefers_journal = self.waits_only_for_journal(&request);
            if let Some(journal) = request.partition.route.queue(prefers_journal) {
                if let Some(rejected) = journal.add_append(&self.context.flusher, request) {
                    self.reject(rejected);
                }
            } else {
                by_worker.resize_with(self.handles.len(), Vec::new);
                by_worker[request.partition.worker.index].push(request);
            }
        }

        for (worker, requests) in self.handles.iter().zip(by_worker) {
            if requests.is_empty() {
                continue;
            }
            if let Err(WorkerEvent::Append(Routed(rejected))) = worker.send(WorkerEvent::Append(Routed(requests))) {
                for request in rejected {
                    self.reject(request);
                }
            }
        }
    }

    fn waits_only_for_journal(&self, request: &AppendRequest) -> bool {
        self.context.shared.flush_policy != FlushPolicy::Never
            && matches!(request.acks, Acks::All)
            && request.reply.origin() == AppendOrigin::Client
            && request.batch.size() <= SMALL_BATCH_BYTES_MAX
            && !request.partition.has_others_in_sync()
    }

    fn reject(&self, request: AppendRequest) {
        request.partition.route.unqueue(1);
        let outcome = AppendOutcome::refused(ErrorCode::RequestTimedOut, "the log's writer is overloaded".to_owned());
        refuse(self.context.clock.monotonic(), request, outcome);
    }

    /// Lets every worker finish its mailbox, then the flusher; nothing is appended afterwards.
    pub(crate) fn stop(&self) {
        self.context.flusher.stop_journals();

        for handle in &self.handles {
            handle.mailbox.state.lock().stopping = true;
            handle.mailbox.arrived.notify_one();
        }
        for thread in self.threads.lock().drain(..) {
            // A panic in a worker has aborted the process already.
            let _ = thread.join();
        }

        self.context.flusher.stop();
    }
}

/// A worker's loop. It ends when the broker stops and the mailbox is empty.
fn run(mailbox: &Mailbox, context: &WorkerContext) {
    let mut events = Vec::new();
    let mut round = SyncRound::default();
    let mut disk_slow_until = Monotonic::default();

    loop {
        let mut state = mailbox.state.lock();
        while state.events.is_empty() {
            if state.stopping {
                return;
            }
            match round.wait(context.clock.monotonic()) {
                None => mailbox.arrived.wait(&mut state),
                Some(Duration::ZERO) => break,
                Some(wait) => drop(mailbox.arrived.wait_for(&mut state, wait)),
            }
        }

        std::mem::swap(&mut state.events, &mut events);
        // Held until these events' syncs are submitted, so that the journal's next round includes them.
        let arriving = state.arriving.take();
        drop(state);

        if round.wait(context.clock.monotonic()) == Some(Duration::ZERO) {
            context.flusher.submit(round.end());
        }

        let mut appends = Gathered::new();
        for event in events.drain(..) {
            match event {
                WorkerEvent::Append(Routed(requests)) => gather(&mut appends, requests),
                WorkerEvent::SyncSoon { partition } => round.add(context.clock.monotonic(), partition),
                other => {
                    // The earlier batches go first, because this event may change the partition's role or delete its log.
                    context.flusher.submit(append_all(context.clock, std::mem::take(&mut appends)));
                    handle(context, other);
                }
            }
        }
        let syncs = append_all(context.clock, appends);

        let start = context.clock.monotonic();
        // Beside other replicas, a slow sync must not hold up this thread's appends: they can commit without it.
        let is_one_direct_sync =
            matches!(&syncs[..], [(partition, work)] if work.journal().is_none() && !partition.has_others_in_sync());
        if !is_one_direct_sync || start < disk_slow_until || !mailbox.state.lock().events.is_empty() {
            context.flusher.submit(syncs);
            continue;
        }

        // This thread has nothing else to do and the disk is fast, so syncing here saves waking the flusher.
        drop(arriving);
        for (partition, work) in syncs {
            context.flusher.sync_here(partition, work, None);
        }
        if context.clock.monotonic().since(start) > SLOW_SYNC {
            disk_slow_until = start.plus(PAUSE_AFTER_SLOW_SYNC);
        }
    }
}

fn handle(context: &WorkerContext, event: WorkerEvent) {
    match event {
        WorkerEvent::Append(_) | WorkerEvent::SyncSoon { .. } => {}
        WorkerEvent::Open { partition, plan, reply } => open(context, &partition, *plan, reply),
        WorkerEvent::Assign { partition, assignment } => {
            let effects = partition.writer().assign(context.clock.monotonic(), *assignment);
            partition.after_assignment(effects);
        }
        WorkerEvent::Follow { partition, fetched, log_dirs, reply } => {
            // The fetcher is gone when the broker stops.
            let _ = reply.send(follow(context, partition, &fetched, &log_dirs));
        }
        WorkerEvent::DiscardDamaged { partition, start, log_dirs, reply } => {
            // A stopping broker repairs nothing any more.
            let _ = reply.send(partition.discard_damaged(context.clock.now(), start, &log_dirs));
        }
        WorkerEvent::Configure { partition, settings } => configure(&partition, *settings),
        WorkerEvent::Mirror { partition, work } => mirror(context, partition, *work),
        WorkerEvent::Delete { partition, reply } => {
            let log = partition.retire();
            drop(partition.clear_unopened());
            // The receiver is gone when the broker stops.
            let _ = reply.send(log);
        }
        WorkerEvent::LoadIds { partition } => load_ids(context, partition),
        WorkerEvent::Synced { partition, up_to } => {
            let effects = partition.writer().synced(up_to);
            context.flusher.submit(partition.carry_out(effects).map(|work| (partition, work)));
        }
        WorkerEvent::WithLog { partition, work } => {
            let mut writer = partition.writer();
            (work.0)(&partition, writer.log());

            // A segment that was begun or removed has to be durable too.
            if context.shared.flush_policy != FlushPolicy::Never || partition.awaits_syncs() {
                let effects = writer.sync_now();
                drop(writer);
                context.flusher.submit(partition.carry_out(effects).map(|work| (partition, work)));
            }
        }
    }
}

fn open(context: &WorkerContext, partition: &Arc<Partition>, plan: OpenPlan, reply: oneshot::Sender<Opened>) {
    // This may be a retry, and another event may have opened or deleted the log since.
    if partition.is_deleted() || partition.reader().is_some() {
        return;
    }

    let retry_plan = Box::new(OpenPlan { with_many: false, ..plan.clone() });
    let result = partition.open(context, plan);
    if let Err(error) = &result {
        partition.report_open_error(error, retry_plan, context.clock.monotonic());
    }

    // A retry has no receiver.
    let _ = reply.send(result);
}

fn configure(partition: &Arc<Partition>, settings: TopicSettings) {
    partition.change_plan(|plan| {
        plan.config = settings.log.clone();
        plan.flush_messages = settings.flush.messages;
    });
    partition.set_settings(&settings);
    if let Some(log) = partition.writer().log() {
        log.set_config(settings.log);
    }
    partition.set_flush(settings.flush);
}

fn load_ids(context: &WorkerContext, partition: Arc<Partition>) {
    let sync = partition.load_ids(context.clock.now());
    context.flusher.submit(sync.map(|work| (partition, work)));
}

fn mirror(context: &WorkerContext, partition: Arc<Partition>, work: MirrorWork) {
    let sync = partition.run_mirror_work(context.clock.now(), work);
    context.flusher.submit(sync.map(|work| (partition, work)));
}

fn follow(
    context: &WorkerContext,
    partition: Arc<Partition>,
    fetched: &FetchedPartition,
    log_dirs: &LogDirs,
) -> NextFetch {
    let (followed, sync) = partition.follow(context, fetched, log_dirs);
    if let Err(error) = &followed {
        partition.report_replication_error(context.clock.monotonic(), error);
    }

    context.flusher.submit(sync.map(|work| (partition, work)));
    followed.unwrap_or(NextFetch::AfterBackoff)
}
