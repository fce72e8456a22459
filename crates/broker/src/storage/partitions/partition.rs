//! One partition replica on this broker: its state machine, its worker, and the requests that wait for it.

use std::io;
use std::ops::{Deref, Range};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering as Memory};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use stream_log::{CheckRules, ClosedSync, Cut, Log, LogError, LogReader, SyncWork};
use stream_partition::{
    Assignment, Effects, FetchedPartition, FollowError, NextFetch, OpenPlan, Relocation, RemoteStart, Replica, Unsynced,
};
use stream_replication::{EpochEnd, FetchOrigin, FetchPosition, FetchResult};
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, Now, Offset, TopicPartition, Uuid};
use tokio::sync::Semaphore;

use super::append::Producing;
use super::append_route::AppendRoute;
use super::dedup::DedupDriver;
use super::fetch_waiter::{FetchWaiters, Progress};
use super::log_dirs::LogDirs;
use super::synced_followers::SyncedFollowers;
use super::topic_settings::{FlushSettings, TopicSettings, TopicValidation};
use super::unopened::Unopened;
use super::worker::{LogWork, WorkerContext, WorkerEvent, WorkerHandle};
use crate::telemetry::metrics::TopicTraffic;

/// A partition: its replica, the thread that writes, and the Fetches that wait.
#[derive(Debug)]
pub(crate) struct Partition {
    replica: Replica<Producing>,
    /// The worker that owns the log.
    pub(crate) worker: WorkerHandle,
    rules: ArcSwap<CheckRules>,
    validation: ArcSwapOption<TopicValidation>,
    pub(super) dedup: DedupDriver,
    flush_ms: AtomicI64,
    segment_bytes_max: AtomicU64,
    /// The counters of the topic.
    pub(crate) traffic: Arc<TopicTraffic>,
    /// Fetches to wake when the high watermark moves.
    pub(crate) fetch_waiters: FetchWaiters,
    /// Fetches of followers, to wake when the log grows.
    pub(crate) follower_waiters: FetchWaiters,
    /// Where this follower's fetcher learns that a sync has ended.
    pub(crate) sync_listener: ArcSwapOption<SyncedFollowers>,
    /// Why the log is not open, since that was tried.
    pub(super) unopened: Mutex<Option<Unopened>>,
    /// For the recovery task and the operator's command.
    pub(super) repair_turn: Semaphore,
    /// The directories of the damaged bytes that were set aside since the last repair ended.
    pub(super) damaged_copies: Mutex<Vec<PathBuf>>,
    /// Why the leader could not be followed, and when that was said.
    pub(super) last_replication_error: Mutex<Option<(String, Monotonic)>>,
    /// Why retention was overdue at its last check.
    pub(crate) overdue_retention: Mutex<Option<Box<str>>>,
    is_held: AtomicBool,
    /// Whether other brokers copy it no faster than they may, and this one.
    is_leader_throttled: AtomicBool,
    is_follower_throttled: AtomicBool,
    pub(super) route: AppendRoute,
    /// Whether the worker knows that there is something to be synced soon.
    syncs_soon: AtomicBool,
    /// Where this follower last restarted its log behind tiered records, or 0.
    pub(crate) last_remote_start: AtomicI64,
    /// From the leader's last Fetch response.
    leader_high_watermark: AtomicI64,
}

impl Deref for Partition {
    type Target = Replica<Producing>;

    fn deref(&self) -> &Replica<Producing> {
        &self.replica
    }
}

impl Partition {
    /// A partition that is not open yet.
    pub(crate) fn new(
        id: TopicPartition,
        topic_id: Uuid,
        worker: WorkerHandle,
        settings: &TopicSettings,
        traffic: Arc<TopicTraffic>,
        assignment: Assignment,
    ) -> Partition {
        let (is_leader_throttled, is_follower_throttled) =
            (settings.throttled_leaders.has(id.partition), settings.throttled_followers.has(id.partition));
        let replica = Replica::new(id, topic_id, assignment);
        replica.set_min_insync_replicas(settings.min_insync_replicas);
        Partition {
            replica,
            worker,
            rules: ArcSwap::from_pointee(settings.rules.clone()),
            validation: ArcSwapOption::new(settings.validation.clone()),
            dedup: DedupDriver::default(),
            flush_ms: AtomicI64::new(settings.flush.ms),
            segment_bytes_max: AtomicU64::new(settings.log.segment_bytes_max),
            traffic,
            fetch_waiters: FetchWaiters::default(),
            follower_waiters: FetchWaiters::default(),
            sync_listener: ArcSwapOption::empty(),
            unopened: Mutex::new(None),
            damaged_copies: Mutex::default(),
            repair_turn: Semaphore::new(1),
            last_replication_error: Mutex::new(None),
            overdue_retention: Mutex::new(None),
            is_held: AtomicBool::new(settings.is_held),
            is_leader_throttled: AtomicBool::new(is_leader_throttled),
            is_follower_throttled: AtomicBool::new(is_follower_throttled),
            route: AppendRoute::default(),
            syncs_soon: AtomicBool::new(false),
            last_remote_start: AtomicI64::new(0),
            leader_high_watermark: AtomicI64::new(0),
        }
    }

    /// The reading half of a log that can be trusted.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER before it is opened, KAFKA_STORAGE_ERROR when it cannot be or when its directory has failed.
    pub(crate) fn online_reader(&self) -> Result<&Arc<LogReader>, ErrorCode> {
        let reader = self.reader().ok_or_else(|| self.not_open())?;
        if reader.offline().is_some() { Err(ErrorCode::KafkaStorageError) } else { Ok(reader) }
    }

    /// How far this replica has committed, if it is the leader.
    pub(crate) fn progress(&self) -> Progress {
        let leader_epoch = self.leader_epoch();
        let position = self.reader().filter(|_| leader_epoch != LeaderEpoch::NONE)?.commit_position()?;
        Some((leader_epoch, position))
    }

    /// Completes the appends and wakes the fetches that `effects` names. Returns what is to be synced.
    pub(super) fn carry_out(self: &Arc<Self>, effects: Effects<Producing>) -> Option<SyncWork> {
        for (producing, outcome) in effects.replies {
            producing.complete(outcome);
        }
        if effects.has_news {
            self.fetch_waiters.advance(|| self.progress());
        }
        if effects.has_appended {
            self.follower_waiters.wake_all();
        }
        if effects.has_sync_report
            && let Some(listener) = &*self.sync_listener.load()
        {
            listener.add((self.topic_id, self.id.partition));
        }
        if let Some(up_to) = effects.synced_meanwhile {
            self.report_sync(up_to);
        }
        if effects.loads_ids {
            self.schedule_id_load();
        }
        if effects.syncs_soon {
            self.sync_soon();
        }
        if effects.syncs_at_once {
            self.sync_at_once();
        }
        effects.sync
    }

    /// Tells the log of a sync that ended while it was busy. Until then it cannot be closed.
    fn report_sync(self: &Arc<Self>, up_to: Offset) {
        let is_stopping = self.worker.send(WorkerEvent::Synced { partition: Arc::clone(self), up_to }).is_err();
        if is_stopping && let Some(log) = self.writer().log() {
            // No next sync is started: closing the log syncs what is left.
            log.synced(up_to);
        }
    }

    /// What is written is synced within a fraction of a second.
    pub(super) fn sync_soon(self: &Arc<Self>) {
        if !self.syncs_soon.swap(true, Memory::AcqRel) {
            // Closing the log syncs what a stopped worker leaves.
            let _ = self.worker.send(WorkerEvent::SyncSoon { partition: Arc::clone(self) });
        }
    }

    /// Syncs everything that is written now, because a request waits for it.
    pub(crate) fn sync_at_once(self: &Arc<Self>) {
        self.with_log(|_, _| {});
    }

    /// What was to be synced soon is to be synced now.
    pub(super) fn sync_now(self: &Arc<Self>) -> Option<SyncWork> {
        self.syncs_soon.store(false, Memory::Release);
        let effects = self.writer().sync_now();
        self.carry_out(effects)
    }

    /// What producers' batches have to satisfy.
    pub(crate) fn rules(&self) -> Arc<CheckRules> {
        self.rules.load_full()
    }

    /// How producers' records are judged, if they are.
    pub(crate) fn validation(&self) -> Option<Arc<TopicValidation>> {
        self.validation.load_full()
    }

    /// The largest batch that the log takes (bytes).
    pub(crate) fn segment_bytes_max(&self) -> usize {
        usize::try_from(self.segment_bytes_max.load(Memory::Relaxed)).unwrap_or(usize::MAX)
    }

    /// Takes over changed settings.
    pub(super) fn set_settings(&self, settings: &TopicSettings) {
        self.segment_bytes_max.store(settings.log.segment_bytes_max, Memory::Relaxed);
        self.rules.store(Arc::new(settings.rules.clone()));
        self.is_held.store(settings.is_held, Memory::Relaxed);
        self.set_min_insync_replicas(settings.min_insync_replicas);
        self.validation.store(settings.validation.clone());
        self.is_leader_throttled.store(settings.throttled_leaders.has(self.id.partition), Memory::Relaxed);
        self.is_follower_throttled.store(settings.throttled_followers.has(self.id.partition), Memory::Relaxed);
    }

    /// Whether brokers that are not in sync copy from here no faster than `leader.replication.throttled.rate`.
    pub(crate) fn is_leader_throttled(&self) -> bool {
        self.is_leader_throttled.load(Memory::Relaxed)
    }

    /// Whether this broker copies no faster than `follower.replication.throttled.rate` while it is not in sync.
    pub(crate) fn is_follower_throttled(&self) -> bool {
        self.is_follower_throttled.load(Memory::Relaxed)
    }

    /// Whether the retention settings that the log has came with named groups. For the log's thread: the image may be older or newer.
    pub(crate) fn is_held(&self) -> bool {
        self.is_held.load(Memory::Relaxed)
    }

    /// `flush.ms`: how long a record may wait for its sync (milliseconds).
    pub(crate) fn flush_ms(&self) -> i64 {
        self.flush_ms.load(Memory::Relaxed)
    }

    /// Takes over when the log is to be synced.
    pub(super) fn set_flush(self: &Arc<Self>, flush: FlushSettings) {
        self.flush_ms.store(flush.ms, Memory::Relaxed);
        self.carry_out(self.set_flush_messages(flush.messages));
    }

    /// Opens the log and takes part with it, or gives back what has to be synced before that.
    ///
    /// # Errors
    /// When the log cannot be opened.
    pub(super) fn open(&self, context: &WorkerContext, mut plan: OpenPlan) -> Result<Option<Unsynced>, LogError> {
        // The checkpoint is seconds old. Without a reboot no write was lost, so a sole replica may have acknowledged
        // any of them.
        let high_watermark = plan.high_watermark;
        let committed_end =
            if context.is_same_boot && self.is_sole_replica() { Offset(i64::MAX) } else { high_watermark };
        plan.recovery.committed_end = committed_end;

        let opened = self.replica.open(&context.shared, plan, context.clock.now())?;
        if let Some(Cut { offset, bytes, reason }) = opened.cut {
            tracing::info!(
                partition = %self.id,
                "recovery after a crash truncated {bytes} bytes from offset {offset} on: {reason}"
            );
        }
        for path in opened.rebuilt {
            tracing::warn!(partition = %self.id, "{} was damaged or contradicted the log's batches, and was rebuilt", path.display());
        }

        let mut writer = self.writer();
        let lacks_tail = self.report_set_aside_unasked(writer.log(), committed_end)
            || writer.log().is_some_and(|log| log.reader().log_end() < high_watermark);
        drop(writer);
        self.recovery(|state| state.lacks_tail |= lacks_tail && state.phase().delays_leadership());
        // Requests may be waiting for the log to open.
        self.fetch_waiters.wake_all();

        self.clear_unopened();
        // The operator may have brought its files back.
        self.clear_damage_report();
        self.report_missing();
        opened.unissued_epoch.into_iter().for_each(|start| self.report_unissued_epoch(start));
        Ok(opened.unsynced)
    }

    /// Applies a newer image's assignment: on this thread, or on the log's own if that is writing.
    pub(crate) fn assign(self: &Arc<Self>, now: Monotonic, assignment: Assignment) {
        let Some(mut writer) = self.try_writer() else {
            // A stopping worker takes no part any more.
            let _ =
                self.worker.send(WorkerEvent::Assign { partition: Arc::clone(self), assignment: Box::new(assignment) });
            return;
        };
        let effects = writer.assign(now, assignment);
        drop(writer);
        self.after_assignment(effects);
    }

    /// The leader may have forgotten how far its followers are, so their fetch sessions must not leave the partition idle.
    pub(super) fn after_assignment(self: &Arc<Self>, effects: Effects<Producing>) {
        self.carry_out(effects);
        self.follower_waiters.wake_all();
        if self.due_loss().is_some() {
            self.schedule_recovery();
        }
        self.request_recovery();
        self.save_restore_point();
    }

    /// Has the worker write a restore point that the metadata has brought: applying metadata must not wait for a disk.
    fn save_restore_point(self: &Arc<Self>) {
        if !self.reader().is_some_and(|reader| reader.has_unsaved_restore_point()) {
            return;
        }

        self.with_log(|partition, log| {
            // The point applies meanwhile, and the next assignment or start retries.
            if let Some(Err(error)) = log.map(Log::save_restore_point) {
                tracing::warn!(partition = %partition.id, "cannot save the restore point: {error}");
            }
        });
    }

    /// Applies the leader's response. Also returns what is to be synced, after an error too.
    pub(super) fn follow(
        self: &Arc<Self>,
        context: &WorkerContext,
        fetched: &FetchedPartition,
        log_dirs: &LogDirs,
    ) -> (Result<NextFetch, FollowError>, Option<SyncWork>) {
        let mut writer = self.writer();
        let may_truncate = matches!(fetched.result, FetchResult::Diverging { .. } | FetchResult::OutOfRange { .. });
        let reader = self.reader().filter(|reader| may_truncate && !self.is_loss_accepted(reader.latest_epoch()));
        let committed_end = reader.map_or(Offset::ZERO, |reader| reader.high_watermark());
        let uncommitted = reader.map(|reader| committed_end..reader.log_end());

        let (followed, effects) = writer.follow(
            context.clock.now(),
            fetched,
            || log_dirs.first_dirty(self),
            |end| log_dirs.write_end(self, end),
        );
        self.report_set_aside_unasked(writer.log(), committed_end);
        if let Some(uncommitted) = uncommitted {
            self.report_truncation(uncommitted, fetched.position);
        }
        drop(writer);

        if may_truncate && self.pauses_fetch() {
            self.schedule_recovery();
        }
        if let FetchResult::Records { high_watermark, .. } = fetched.result {
            self.leader_high_watermark.store(high_watermark.get(), Memory::Relaxed);
        }
        (followed.inspect_err(|error| self.report_failed_reset(error)), self.carry_out(effects))
    }

    /// Logs which of the offsets that were `uncommitted` are gone. It is no warning, because any failover can do this.
    fn report_truncation(&self, uncommitted: Range<Offset>, position: FetchPosition) {
        let Some(reader) = self.reader() else { return };
        let first = reader.log_end().max(uncommitted.start);
        if first < uncommitted.end {
            let last = uncommitted.end.get() - 1;
            let FetchPosition { leader, current_leader_epoch, .. } = position;
            tracing::info!(target: "partitions", partition = %self.id,
                "truncated the uncommitted offsets {first} to {last} to match broker {leader}, the leader in epoch \
                 {current_leader_epoch}; records among them that were written with acks=1 or acks=0 are lost");
        }
    }

    /// The committed offsets that this replica lacks, if it is a follower.
    pub(crate) fn follower_lag(&self) -> Option<u64> {
        let committed = self.leader_high_watermark.load(Memory::Relaxed);
        let log_end = self.reader().filter(|_| self.is_following())?.log_end();
        Some(u64::try_from(committed.saturating_sub(log_end.get())).unwrap_or(0))
    }

    /// Restarts a follower's log with the state from the object store; whether it could be done now. Waits for the disk, and holds up
    /// the partition's worker only if that needs this log meanwhile.
    ///
    /// # Errors
    /// When the state is invalid, or the disk refuses.
    pub(crate) fn restart_tiered(
        self: &Arc<Self>,
        now: Now,
        start: &RemoteStart,
        log_dirs: &LogDirs,
    ) -> Result<bool, LogError> {
        let restarted = self.writer().restart_tiered(now, start, |end| log_dirs.write_end(self, end));
        let is_done = restarted.inspect_err(|error| self.report_failed_reset(error))?;
        if is_done {
            // The leader waits for this sync before the follower joins the ISR.
            self.sync_at_once();
            self.sync_soon();
        }
        Ok(is_done)
    }

    /// Gives up a log that is damaged, to copy its leader's from the start; whether it could be done now.
    pub(super) fn discard_damaged(&self, now: Now, start: Offset, log_dirs: &LogDirs) -> bool {
        let emptied = self.writer().discard_damaged(now, start, |end| log_dirs.write_end(self, end));
        self.report_set_aside(self.writer().log());
        match emptied {
            Ok(true) => {
                self.clear_damage_report();
                true
            }
            Ok(false) => false,
            Err(error) => {
                tracing::error!(partition = %self.id, "the damaged log cannot be emptied: {error}");
                self.report_failed_reset(&error);
                false
            }
        }
    }

    /// Switches the log to its copy in another log directory, which lacks only the last records. Appends wait meanwhile. `false` if that
    /// is not possible now.
    ///
    /// # Errors
    /// When a disk operation fails. The log stays where it is.
    pub(crate) fn finish_relocation(
        self: &Arc<Self>,
        log_dirs: &LogDirs,
        relocation: &mut Relocation,
    ) -> Result<bool, LogError> {
        let Some(effects) = log_dirs.finish_relocation(self, relocation)? else { return Ok(false) };
        self.carry_out(effects);
        Ok(true)
    }

    /// Records a follower's Fetch (see [`stream_partition::Replica::record_follower_fetch`]).
    ///
    /// # Errors
    /// The error code of the response.
    pub(crate) fn record_fetch(
        self: &Arc<Self>,
        now: Monotonic,
        origin: FetchOrigin,
        registered: i64,
        position: FetchPosition,
    ) -> Result<Option<EpochEnd>, ErrorCode> {
        let (diverging, effects) = self.record_follower_fetch(now, origin, registered, position)?;
        self.carry_out(effects);
        Ok(diverging)
    }

    /// Records a follower's report of its syncs (see [`stream_partition::Replica::record_follower_sync`]).
    pub(crate) fn record_sync(self: &Arc<Self>, origin: FetchOrigin, registered: i64, position: FetchPosition) {
        self.carry_out(self.record_follower_sync(origin, registered, position));
    }

    /// Takes the log away from a deleted topic and refuses everything that waits.
    pub(super) fn retire(self: &Arc<Self>) -> Option<Log> {
        let (log, effects) = self.replica.retire();
        self.carry_out(effects);
        log
    }

    /// Has `work` done with the log on the thread that owns it; `None` where the log is not open. `false`: the worker has
    /// stopped and `work` is dropped.
    pub(crate) fn with_log(
        self: &Arc<Self>,
        work: impl FnOnce(&Arc<Partition>, Option<&mut Log>) + Send + 'static,
    ) -> bool {
        let event = WorkerEvent::WithLog { partition: Arc::clone(self), work: LogWork(Box::new(work)) };
        self.worker.send(event).is_ok()
    }

    /// The log directory cannot be trusted any more, for this reason.
    pub(crate) fn storage_failed(self: &Arc<Self>, reason: &str) {
        self.carry_out(self.fail(reason));
    }

    /// The directory is offline: nothing that waits for a sync can be promised any more.
    pub(crate) fn refuse_waiting(self: &Arc<Self>) {
        self.carry_out(self.fail_pending_appends());
    }

    /// The sync of `work` has ended; what is to be synced next.
    pub(crate) fn next_sync(self: &Arc<Self>, work: &SyncWork, result: io::Result<()>) -> Option<SyncWork> {
        self.carry_out(self.sync_ended(work, result))
    }

    /// The sync of the files that a roll has closed has ended.
    pub(super) fn closed_sync_ended(self: &Arc<Self>, sync: &ClosedSync, result: io::Result<()>) {
        if let Err(error) = result {
            self.carry_out(self.closed_sync_failed(sync, &error));
            return;
        }

        // If the worker has stopped, closing the log finds the result.
        self.with_log(|_, log| {
            if let Some(log) = log {
                log.closed_synced();
            }
        });
    }
}
