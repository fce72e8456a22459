//! Opening a replica's log, and taking part with it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use stream_disk::Disk;
use stream_log::journal::Journal;
use stream_log::{Cut, DirHealth, EpochStart, Log, LogConfig, LogError, MemoryBudget, Recovery, SyncWork};
use stream_replication::FlushPolicy;
use stream_types::{Monotonic, NodeId, Now, Offset};

use crate::replica::Replica;
use crate::role::ReplicaConfig;

/// What every replica of a broker shares.
#[derive(Debug, Clone)]
pub struct Shared {
    /// This broker.
    pub node_id: NodeId,
    /// `hanzo.flush.policy`.
    pub flush_policy: FlushPolicy,
    /// Where the logs are.
    pub disk: Arc<dyn Disk>,
    /// The budget of the logs' tail caches and producer state.
    pub memory: Arc<MemoryBudget>,
}

/// What opening a replica needs to know.
#[derive(Debug, Clone)]
pub struct OpenPlan {
    /// The partition's directory.
    pub dir: PathBuf,
    /// Whether the directory is there already.
    pub exists: bool,
    /// What the log goes by.
    pub config: LogConfig,
    /// `flush.messages`.
    pub flush_messages: i64,
    /// Everything below was committed, as far as the last run of the broker knew.
    pub high_watermark: Offset,
    /// What is known of the log from before.
    pub recovery: Recovery,
    /// That of the log directory.
    pub health: Arc<DirHealth>,
    /// That of the log directory.
    pub journal: Arc<Journal>,
    /// Many are opened at once: what there is to sync is given back, to be synced with its volume.
    pub with_many: bool,
}

/// A log that is open, and takes part as soon as it is synced.
#[derive(Debug)]
pub struct Unsynced {
    /// What is left to sync, with others of its log directory.
    pub work: SyncWork,
    replica_config: ReplicaConfig,
}

/// What came of opening a log.
#[derive(Debug)]
pub struct Opened {
    /// What recovery has truncated.
    pub cut: Option<Cut>,
    /// See [`Log::take_rebuilt`].
    pub rebuilt: Vec<PathBuf>,
    /// See [`Log::reject_unissued_epoch`].
    pub unissued_epoch: Option<EpochStart>,
    /// `None` where the replica takes part already.
    pub unsynced: Option<Unsynced>,
}

impl<Token> Replica<Token> {
    /// Opens or creates the log and applies the replica's role, or returns what has to be synced first. The caller wakes the requests that
    /// wait for the log.
    ///
    /// # Errors
    /// When the log cannot be opened; it can be tried again.
    pub fn open(&self, shared: &Shared, plan: OpenPlan, now: Now) -> Result<Opened, LogError> {
        if let Some(reason) = plan.health.failure() {
            return Err(LogError::Offline { reason: reason.to_owned() });
        }
        // The partition may have been on this broker a moment ago.
        plan.journal.release(self.topic_id, self.id.partition)?;
        let disk = Arc::clone(&shared.disk);
        let opened = if plan.exists {
            let promotion_offset = self.state.lock().assignment.promotion_offset();
            let producer_bytes_max = Some(shared.memory.producer_limits().log_bytes_max());
            Log::open(
                disk,
                &plan.dir,
                self.topic_id,
                plan.config,
                Recovery { promotion_offset, producer_bytes_max, ..plan.recovery },
                now.wall,
            )
        } else {
            Log::create(disk, &plan.dir, self.topic_id, plan.config, now.wall)
        };
        let mut log = opened.inspect_err(|error| {
            if is_of_the_disk(error) {
                plan.health.fail(&error.to_string());
            }
        })?;
        log.share_health(plan.health);
        log.share_journal(plan.journal, self.id.partition);
        log.share_memory(Arc::clone(&shared.memory));
        shared.memory.evict_producers(now);
        self.gaps.lock().share_memory(&shared.memory);
        self.dedup.configure(now, &mut log);
        self.set_saved_log_start(plan.recovery.log_start);
        let (cut, rebuilt) = (log.cut_off().cloned(), log.take_rebuilt());

        let issued = self.state.lock().issued_epoch;
        let unissued_epoch = issued.map_or(Ok(None), |issued| log.reject_unissued_epoch(issued))?;

        let mut work = None;
        // Without syncs, files that a recovery has left to be synced would stay open.
        let syncs = shared.flush_policy != FlushPolicy::Never || plan.flush_messages < i64::MAX;
        if syncs || log.holds_files() || self.state.lock().assignment.adding.contains(&shared.node_id) {
            match plan.with_many {
                true => work = log.take_unsynced()?,
                false => log.sync_now()?,
            }
        }
        // At most where the log ends: what was lost with the power or a disk has to be copied again, committed or not.
        log.reader().set_high_watermark(plan.high_watermark);
        let Shared { node_id: node, flush_policy, .. } = *shared;
        let replica_config = ReplicaConfig { node, flush_policy, flush_messages: plan.flush_messages };
        let Some(work) = work else {
            // Under `never` the page cache may still hold records of the previous process.
            let synced = if log.needs_sync() { log.reader().batches_synced_offset() } else { log.reader().log_end() };
            self.activate(now.monotonic, log, replica_config, synced);
            return Ok(Opened { cut, rebuilt, unissued_epoch, unsynced: None });
        };
        *self.writer().log = Some(log);
        Ok(Opened { cut, rebuilt, unissued_epoch, unsynced: Some(Unsynced { work, replica_config }) })
    }

    /// Applies the role to a log that was opened with others and is synced now. The caller wakes the requests that wait for the log.
    pub fn activate_synced(&self, now: Monotonic, unsynced: Unsynced) {
        let Some(mut log) = self.take_log() else { return };
        log.synced(unsynced.work.up_to);
        let log_end = log.reader().log_end();
        self.activate(now, log, unsynced.replica_config, log_end);
    }
}

/// Whether the directory cannot be trusted any more. A file that is damaged, missing, in the way or may not be opened is one log's trouble, and
/// lack of space passes.
fn is_of_the_disk(error: &LogError) -> bool {
    let LogError::Disk(disk) = error else { return false };
    let is_one_logs = matches!(
        disk.source.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists | io::ErrorKind::PermissionDenied
    );
    !error.is_no_space() && !error.is_damage() && !is_one_logs
}
