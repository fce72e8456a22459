//! The half of a log that writes; it belongs to one thread.
//!
//! Invariants, beside those of [`LogReader`]: the active segment is the last and holds the log's end;
//! `synced <= log_end`; what is published in the reader has been written; after a failed sync, or a
//! failed write for another reason than space, nothing is written until the log is opened again.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::{Mutex, RwLock};
use stream_disk::{DirEntry, Disk, DiskFile, is_out_of_descriptors};
use stream_types::{Now, Offset, PartitionIndex, Uuid, WallMillis};

use crate::config::LogConfig;
use crate::dedup::Dedup;
use crate::derive::{ProducerHold, UnconfirmedEpoch, UnknownState};
use crate::error::{AppendError, Context, DiskError, LogError};
use crate::files::leader_epochs::Epochs;
use crate::files::name;
use crate::files::offset_file::OffsetFile;
use crate::files::partition_metadata;
use crate::integrity::dir_health::DirHealth;
use crate::integrity::extent::{Continuity, Extent};
use crate::integrity::gaps;
use crate::journal::Journal;
use crate::memory::MemoryBudget;
use crate::open::{Cut, Recovered};
use crate::producer::Producers;
use crate::read::reader::{LogReader, Mark, Place, View};
use crate::read::tail_cache::Tail;
use crate::retention::RetentionRole;
use crate::retention::empty_offsets::EmptyOffsets;
use crate::retention::grace::Grace;
use crate::segment::{MaxTimestamp, Segment};
use crate::segment_checkpoint::CheckpointState;
use crate::set_aside::SetAside;
use crate::sync::Dirty;
use crate::tiered::RemoteTier;
use crate::transaction::Transactions;

/// The writer's half of a log.
#[derive(Debug)]
pub struct Log {
    pub(crate) reader: Arc<LogReader>,
    /// As the reader's.
    pub(crate) dir: Arc<Path>,
    pub(crate) config: LogConfig,
    pub(crate) active: Active,
    pub(crate) dirty: Dirty,
    /// A torn append was cut off and that has to be durable before the place is written again.
    pub(crate) sync_before_write: bool,
    /// Something was written since the log was opened.
    pub(crate) is_changed: bool,
    /// A compaction was planned and its result has not been applied.
    pub(crate) is_compacting: bool,
    /// A truncation has removed that compaction's files.
    pub(crate) is_compaction_cancelled: bool,
    /// When expiry was looked at last.
    pub(crate) last_expiry: Option<Now>,
    pub(crate) retention_role: RetentionRole,
    /// The budget of the tail cache and the producer state.
    pub(crate) memory: Option<Arc<MemoryBudget>>,
    pub(crate) cut: Option<Cut>,
    /// See [`Log::take_rebuilt`].
    pub(crate) rebuilt: Vec<PathBuf>,
    /// See [`Log::reject_unissued_epoch`].
    pub(crate) unconfirmed_epoch: Option<UnconfirmedEpoch>,
    pub(crate) producer_hold: ProducerHold,
    /// Not reported yet.
    pub(crate) set_aside: Vec<SetAside>,
    /// The journal of the log directory, and this log's partition number.
    pub(crate) journal: Option<(Arc<Journal>, PartitionIndex)>,
    pub(crate) dedup: Option<Box<Dedup>>,
    /// The file of `dedup/sample_file.rs`, while it waits for a sync.
    pub(crate) unsynced_samples: Option<Weak<dyn DiskFile>>,
}

/// What the writer knows of the segment that it appends to.
#[derive(Debug)]
pub(crate) struct Active {
    pub(crate) segment: Arc<Segment>,
    /// Known from the first append on. The segment keeps it open, or closes it when too many are.
    pub(crate) file: Option<Weak<dyn DiskFile>>,
    /// Bytes since the last index entry.
    pub(crate) unindexed: u64,
    pub(crate) max_timestamp: Option<MaxTimestamp>,
    /// Timestamp of the last entry of the time index.
    pub(crate) indexed_timestamp: i64,
    /// Max timestamp of the first batch: rolling by time counts from it.
    pub(crate) first_timestamp: Option<i64>,
    pub(crate) created: WallMillis,
    /// Since `created`, a batch has arrived that had expired already.
    pub(crate) has_expired_batch: bool,
    /// Nothing was written since the last look for idle files.
    pub(crate) is_idle: bool,
}

impl Active {
    pub(crate) fn new(segment: Arc<Segment>, created: WallMillis) -> Active {
        Active {
            segment,
            file: None,
            unindexed: 0,
            max_timestamp: None,
            indexed_timestamp: -1,
            first_timestamp: None,
            created,
            has_expired_batch: false,
            is_idle: false,
        }
    }
}

/// What is known of a log's directory before it is opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Recovery {
    /// The log directory was shut down cleanly: sizes are trusted and nothing is scanned.
    pub clean: bool,
    /// Recovery may begin at the segment checkpoint: the journal was replayed completely, and a broker will scrub what is skipped.
    pub may_resume: bool,
    /// From recovery-point-offset-checkpoint: everything below was synced.
    pub recovery_point: Offset,
    /// From log-start-offset-checkpoint.
    pub log_start: Offset,
    /// From replication-offset-checkpoint: recovery deletes nothing below.
    pub high_watermark: Offset,
    /// Records below may have been acknowledged. Those that recovery sets aside are marked as committed.
    pub committed_end: Offset,
    /// From cleaner-offset-checkpoint: gaps below are left by compaction.
    pub first_dirty: Offset,
    /// Release 2ddb31d may have copied abort markers into this log. If it wrote the log last, all of it is read to complete its indexes.
    pub may_lack_txn_indexes: bool,
    /// The cluster has not enabled transactions, so those that an older release left open have no coordinator. A starting broker
    /// may have old metadata, so this alone abandons none.
    pub abandons_transactions: bool,
    /// From the last checkpoint, unless an earlier release or Apache Kafka has run since.
    pub extent: Option<Extent>,
    /// Of a promoted mirror: producer state starts empty there.
    pub promotion_offset: Option<Offset>,
    /// [`crate::ProducerLimits::log_bytes_max`] of the budget that the log is going to share.
    pub producer_bytes_max: Option<usize>,
}

pub(crate) struct Parts {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: Arc<Path>,
    pub(crate) topic_id: Uuid,
    pub(crate) log_start: Offset,
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) log_end: Offset,
    /// Everything below is durable.
    pub(crate) synced: Offset,
    pub(crate) epochs: Epochs,
    pub(crate) transactions: Transactions,
    pub(crate) recovered: Recovered,
}

impl Log {
    /// Creates an empty log whose first offset is 0 in `dir`. Nothing is synced: the first
    /// [`Log::take_sync`] does that. Refuses a directory that has records.
    pub fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        topic_id: Uuid,
        config: LogConfig,
        now: WallMillis,
    ) -> Result<Log, LogError> {
        let has_records = |entry: &DirEntry| {
            entry.name.ends_with(name::LOG) && disk.file_len(&dir.join(&entry.name)).is_ok_and(|bytes| bytes > 0)
        };
        let entries = match disk.list(dir) {
            Err(error) if is_out_of_descriptors(&error) => return Err(DiskError::new("list", dir, error).into()),
            listed => listed.unwrap_or_default(),
        };
        if entries.iter().any(has_records) {
            let reason = "it has segments that were not there at startup: restart the broker, or move it away";
            return Err(
                DiskError::new("create a log in", dir, io::Error::new(io::ErrorKind::AlreadyExists, reason)).into()
            );
        }
        Log::create_at(disk, dir, topic_id, config, Offset::ZERO, now)
    }

    /// As [`Log::create`], with another first offset.
    pub fn create_at(
        disk: Arc<dyn Disk>,
        dir: &Path,
        topic_id: Uuid,
        config: LogConfig,
        log_start: Offset,
        now: WallMillis,
    ) -> Result<Log, LogError> {
        disk.create_dir(dir).context("create", dir)?;
        partition_metadata::write(&*disk, dir, topic_id)?;
        let dir: Arc<Path> = dir.into();
        let segment =
            Segment::create(&disk, &dir, log_start).context("create", &name::path(&dir, log_start, name::LOG))?;
        // Until it is written to, an idle partition holds no file open.
        segment.close_files();
        let mut log = Log::from_parts(
            Parts {
                disk,
                dir,
                topic_id,
                log_start,
                segments: vec![Arc::new(segment)],
                log_end: log_start,
                synced: log_start,
                epochs: Epochs::default(),
                transactions: Transactions::default(),
                recovered: Recovered::default(),
            },
            config,
            now,
        );
        log.dirty.creation();
        Ok(log)
    }

    pub(crate) fn from_parts(parts: Parts, config: LogConfig, now: WallMillis) -> Log {
        let active = parts.segments.last().map(Arc::clone).expect("a log has at least one segment");
        let end = Place { offset: parts.log_end, segment: active.base_offset, position: active.size() };
        let view = View {
            log_start: parts.log_start,
            segments: parts.segments,
            end,
            high_watermark: Mark::Offset(parts.log_start),
            transactions: parts.transactions,
            batches_synced: parts.synced,
            synced: parts.synced,
            synced_limit: crate::files::name::OFFSET_MAX,
            generation: 0,
            compactions: 0,
            empty_batches_end: parts.log_end,
            ends: VecDeque::new(),
            tail: Tail::new(config.tail_cache_bytes_max),
            arrivals: Default::default(),
            epochs: parts.epochs,
            deleted_epochs: Epochs::default(),
            remote: RemoteTier::default(),
            continuity: Continuity::default(),
            unknown: UnknownState::default(),
            unrecorded_gaps_end: if config.compact { gaps::ANYWHERE } else { Offset::ZERO },
            promotion_offset: None,
            offline: None,
            is_deleted: false,
            dir: Arc::clone(&parts.dir),
            health: None,
        };
        let reader = Arc::new(LogReader {
            disk: parts.disk,
            topic_id: parts.topic_id,
            opened_at: parts.log_end,
            recovered: parts.recovered,
            checkpoint: Mutex::new(CheckpointState::new(&config)),
            view: RwLock::new(view),
            empty_offsets: EmptyOffsets::default(),
            tombstone_horizon: Arc::new(OffsetFile::new(name::TOMBSTONE_HORIZON)),
            compacted_end: OffsetFile::new(name::COMPACTED_END),
            last_gap: Arc::new(OffsetFile::new(name::LAST_GAP)),
            producers: Mutex::new(Producers::default()),
            restore: Mutex::default(),
            hints: Mutex::new(VecDeque::new()),
            suspects: Mutex::default(),
            unfit_repair: Mutex::default(),
            dedup: OnceLock::new(),
            empty_runs: Mutex::default(),
            grace: Grace::default(),
        });
        reader.grace.configure(&config);
        Log::with_reader(reader, parts.dir, config, Active::new(active, now))
    }

    fn with_reader(reader: Arc<LogReader>, dir: Arc<Path>, config: LogConfig, active: Active) -> Log {
        Log {
            reader,
            dir,
            config,
            active,
            dirty: Dirty::default(),
            sync_before_write: false,
            is_changed: false,
            is_compacting: false,
            is_compaction_cancelled: false,
            last_expiry: None,
            retention_role: RetentionRole::Leader,
            memory: None,
            cut: None,
            rebuilt: Vec::new(),
            unconfirmed_epoch: None,
            producer_hold: ProducerHold::Released,
            set_aside: Vec::new(),
            journal: None,
            dedup: None,
            unsynced_samples: None,
        }
    }

    /// The half for everybody else.
    pub fn reader(&self) -> Arc<LogReader> {
        Arc::clone(&self.reader)
    }

    /// What was cut off when the log was opened.
    pub fn cut_off(&self) -> Option<&Cut> {
        self.cut.as_ref()
    }

    /// The files that contradicted the batches when the log was opened, and were built again.
    pub fn take_rebuilt(&mut self) -> Vec<PathBuf> {
        std::mem::take(&mut self.rebuilt)
    }

    /// What recovery and truncation have set aside since the last call.
    pub fn take_set_aside(&mut self) -> Vec<SetAside> {
        std::mem::take(&mut self.set_aside)
    }

    /// The settings in force.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Changes the settings; segments that are open keep their size until they are rolled.
    pub fn set_config(&mut self, config: LogConfig) {
        if config.tail_cache_bytes_max != self.config.tail_cache_bytes_max {
            self.reader.view.write().tail.set_limits(config.tail_cache_bytes_max, None);
        }
        if config.compact {
            self.reader.view.write().unrecorded_gaps_end = gaps::ANYWHERE;
        }
        self.reader.checkpoint.lock().configure(&config);
        self.reader.grace.configure(&config);
        self.config = config;
    }

    /// Counts the tail cache and the producer state in a budget that other logs share. The caller then calls
    /// [`MemoryBudget::evict_producers`], before it opens another log.
    pub fn share_memory(&mut self, budget: Arc<MemoryBudget>) {
        self.share_producer_budget(&budget);
        self.reader.view.write().tail.set_limits(self.config.tail_cache_bytes_max, Some(Arc::clone(&budget)));
        self.memory = Some(budget);
    }

    pub(crate) fn log_end(&self) -> Offset {
        self.reader.view.read().end.offset
    }

    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.reader.disk
    }

    pub(crate) fn dir(&self) -> &Arc<Path> {
        &self.dir
    }

    pub(crate) fn check_online(&self) -> Result<(), LogError> {
        match self.reader.offline() {
            Some(reason) => Err(LogError::Offline { reason }),
            None => Ok(()),
        }
    }

    /// Makes the log share the health of its directory with the other logs there. A failure that it has seen before counts.
    pub fn share_health(&mut self, health: Arc<DirHealth>) {
        let mut view = self.reader.view.write();
        if let Some(reason) = &view.offline {
            health.fail(reason);
        }
        view.health = Some(health);
    }

    /// Takes the log offline, and with it its directory: every operation from now on is refused with `reason`.
    pub fn set_offline(&mut self, reason: &str) {
        self.set_alone_offline(reason);
        self.reader.fail_dir(reason);
    }

    /// Takes only this log offline: what is wrong is known to be no other's trouble.
    pub(crate) fn set_alone_offline(&mut self, reason: &str) {
        let mut view = self.reader.view.write();
        if view.offline.is_none() {
            view.offline = Some(reason.to_owned());
            view.tail.clear();
        }
    }

    /// Turns an error of the disk into what becomes of the log: it survives a full disk and damage, and nothing else.
    pub(crate) fn write_failed(&mut self, error: DiskError) -> AppendError {
        if error.is_no_space() {
            return AppendError::NoSpace(error);
        }
        let reason = error.to_string();
        if error.source.kind() == io::ErrorKind::InvalidData || error.is_damage() {
            self.reader.suspect(self.active.segment.base_offset);
            return AppendError::Damaged { reason };
        }
        self.set_offline(&reason);
        AppendError::Offline { reason }
    }
}

impl From<LogError> for AppendError {
    fn from(error: LogError) -> AppendError {
        match error {
            LogError::Disk(error) if error.is_no_space() => AppendError::NoSpace(error),
            other => AppendError::Offline { reason: other.to_string() },
        }
    }
}
