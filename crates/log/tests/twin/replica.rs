//! The log under test, with what a broker does around it: checkpoints, retention, compaction and uploads.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use stream_codec::batch::RecordView;
use stream_disk::Disk;
use stream_disk::memory::{Loss, MemoryDisk};
use stream_disk::watched::WatchedDisk;
use stream_log::{
    AppendError, ClosedSync, CompactionError, DedupConfig, DirHealth, DiskError, EventId, Extent, FillError, IdHasher,
    IdSource, LocalRetention, Log, LogConfig, LogCopy, LogError, LogReader, LogState, MemoryBudget, ProducerLimits,
    ReadError, Recovery, RemoteRange, SetAsideReason,
};
use stream_types::{LeaderEpoch, Offset, WallMillis};

use crate::steps::{PRODUCERS_KEPT, Settings};
use crate::support::{self, TOPIC_ID, now};

pub const NOW: WallMillis = WallMillis(1000);
/// The most that one producer's entry takes.
const PRODUCER_BYTES: usize = 288;

/// Why an operation has failed, as far as the broker cares.
#[derive(Debug)]
pub enum Failure {
    NoSpace,
    Damage(String),
    /// The directory is offline until a restart.
    Disk(String),
}

pub struct Replica {
    pub memory: MemoryDisk,
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub log: Option<Log>,
    pub config: LogConfig,
    /// What the checkpoint files of the log directory have.
    pub checkpoint: Recovery,
    /// The state at the end of each tiered segment.
    pub tier: Vec<LogState>,
    pub compactions: i64,
    /// No leader epoch was unknown at the last checkpoint.
    pub are_epochs_in_extent: bool,
    /// The last start had no space to replace a file.
    pub has_unrestored_files: bool,
    /// Waits in the flusher's queue.
    closed_sync: Option<Arc<ClosedSync>>,
    deduplicates: bool,
    moves: u32,
}

impl Replica {
    pub fn new(settings: Settings) -> Replica {
        let config = LogConfig {
            index_interval_bytes: settings.index_interval_bytes,
            segment_bytes_max: settings.segment_bytes,
            retention_ms: None,
            delete_retention_ms: 0,
            local_retention: settings.is_tiered.then_some(LocalRetention { ms: None, bytes: Some(0) }),
            closed_aborts_max: if settings.unloads_aborts { 0 } else { stream_log::CLOSED_ABORTS_MAX },
            ..support::config()
        };

        let memory = MemoryDisk::new(settings.disk_seed);
        let disk = WatchedDisk::over(memory.clone());
        disk.create_dir(Path::new("data")).and_then(|()| disk.sync_dir(Path::new(""))).expect("created");
        let dir = PathBuf::from("data/t-0");
        let mut log = support::create(&disk, &dir, config.clone());
        log.sync_now().expect("synced");

        let mut replica = Replica {
            memory,
            disk,
            dir,
            log: None,
            config,
            checkpoint: Recovery {
                extent: Some(Extent::NEW),
                may_resume: true,
                producer_bytes_max: settings.evicts_producers.then_some(PRODUCERS_KEPT * PRODUCER_BYTES),
                ..Recovery::default()
            },
            tier: Vec::new(),
            compactions: 0,
            are_epochs_in_extent: false,
            has_unrestored_files: false,
            closed_sync: None,
            deduplicates: settings.deduplicates,
            moves: 0,
        };
        replica.activate(log);
        replica
    }

    pub fn log(&mut self) -> &mut Log {
        self.log.as_mut().expect("the log is open")
    }

    pub fn reader(&self) -> Arc<LogReader> {
        self.log.as_ref().expect("the log is open").reader()
    }

    pub fn open(&mut self) -> Result<(), Failure> {
        let (disk, config) = (Arc::clone(&self.disk), self.config.clone());
        let mut log = Log::open(disk, &self.dir, TOPIC_ID, config, self.checkpoint, NOW)?;
        self.has_unrestored_files = !self.files(".tmp").is_empty();
        log.sync_now()?;
        self.activate(log);
        Ok(())
    }

    /// `issued` is the partition's newest leader epoch.
    pub fn reject_unissued_epoch(&mut self, issued: LeaderEpoch) -> Result<(), Failure> {
        self.log().reject_unissued_epoch(issued)?;
        Ok(())
    }

    fn activate(&mut self, mut log: Log) {
        if let Some(log_bytes_max) = self.checkpoint.producer_bytes_max {
            let limits = ProducerLimits { bytes_max: 4 * log_bytes_max, idle_min: Duration::MAX };
            log.share_memory(MemoryBudget::with_producer_limits(usize::MAX, limits));
        }
        if self.deduplicates {
            let hasher = IdHasher::new(ValueId, [7; 16]);
            log.set_dedup(now(NOW.0), Some(DedupConfig { hasher, id_settings: "value".to_owned(), window_ms: 60_000 }));
        }
        log.reader().set_high_watermark(self.checkpoint.high_watermark);
        self.log = Some(log);
        self.checkpoint.clean = false;
        self.publish_tier();
    }

    /// Ends the process, which takes its memory of failed fsyncs with it.
    pub fn crash(&mut self, loss: Loss) {
        self.log = None;
        self.closed_sync = None;
        self.memory.crash(loss);
        self.disk = WatchedDisk::over(self.memory.clone());
    }

    pub fn close(&mut self) -> Result<(), Failure> {
        let log = self.log.take().expect("the log is open");
        let reader = log.reader();
        log.close()?;
        self.record_checkpoint(&reader);
        self.checkpoint.clean = true;
        Ok(())
    }

    pub fn acknowledge(&mut self) -> Result<(), Failure> {
        if let Some(work) = self.log().take_sync() {
            let closed = work.run_for_batches().map_err(|error| Failure::Disk(error.to_string()))?;
            self.closed_sync = closed.or(self.closed_sync.take());
            self.log().synced(work.up_to);
        }
        self.record_checkpoint(&self.reader());
        Ok(())
    }

    pub fn sync_closed(&mut self) -> Result<(), Failure> {
        let Some(sync) = self.closed_sync.take() else { return Ok(()) };
        sync.run().map_err(|error| Failure::Disk(error.to_string()))?;
        self.log().closed_synced();
        self.record_checkpoint(&self.reader());
        Ok(())
    }

    pub fn write_checkpoint(&mut self) -> Result<(), Failure> {
        self.log().sync_now()?;
        self.record_checkpoint(&self.reader());
        Ok(())
    }

    pub fn record_checkpoint(&mut self, reader: &LogReader) {
        self.are_epochs_in_extent = reader.unknown().epochs.is_empty();
        self.checkpoint = Recovery {
            recovery_point: reader.synced_offset(),
            log_start: reader.log_start().max(self.checkpoint.log_start),
            high_watermark: reader.high_watermark(),
            extent: Some(reader.extent()),
            ..self.checkpoint
        };
    }

    pub fn write_segment_checkpoint(&mut self) -> Result<(), Failure> {
        let synced = self.log().take_checkpoint().and_then(|work| work.stage()?.sync());
        self.write_checkpoint()?;
        if let Some(synced) = synced {
            let recovery_point = self.checkpoint.recovery_point;
            self.log().install_checkpoint(&synced, recovery_point);
        }
        Ok(())
    }

    /// As a follower after an unclean election.
    pub fn truncate(&mut self, end: Offset, leader_start: Offset) -> Result<(), Failure> {
        let (reader, checkpoint) = (self.reader(), &mut self.checkpoint);
        let log = self.log.as_mut().expect("the log is open");
        let is_compacted_there = end < checkpoint.first_dirty.max(log.compaction_limit()).min(reader.log_end());

        let lower_checkpoints = |end: Offset| {
            checkpoint.high_watermark = checkpoint.high_watermark.min(end);
            checkpoint.first_dirty = checkpoint.first_dirty.min(end);
            checkpoint.recovery_point = reader.extent().end();
            checkpoint.extent = Some(reader.extent());
            Ok(())
        };
        if is_compacted_there {
            log.reset(leader_start, Some(SetAsideReason::Committed), NOW, lower_checkpoints)?;
        } else {
            log.truncate_diverged(end, Offset::ZERO, NOW, lower_checkpoints)?;
        }
        Ok(())
    }

    pub fn delete_records(&mut self, start: Offset) -> Result<(), Failure> {
        self.write_checkpoint()?;
        self.checkpoint.log_start = self.checkpoint.log_start.max(start);
        self.checkpoint.extent = Some(self.reader().extent_from(start));
        self.log().advance_log_start(start)?;
        Ok(())
    }

    pub fn expire(&mut self) -> Result<(), Failure> {
        self.log().sync_now()?;
        let high_watermark = self.reader().high_watermark();
        if self.log().announce_expiry(now(NOW.0), high_watermark)? {
            self.write_checkpoint()?;
        }

        let end = self.log().announced_end();
        self.log().expire(now(NOW.0), end)?.run().map_err(|error| Failure::Disk(error.to_string()))
    }

    pub fn set_compact(&mut self, compact: bool) {
        self.config.compact = compact && self.config.local_retention.is_none();
        let config = self.config.clone();
        self.log().set_config(config);
    }

    pub fn compact(&mut self) -> Result<(), Failure> {
        self.log().sync_now()?;
        let first_dirty = self.checkpoint.first_dirty;
        let plan = if self.config.compact { self.log().plan_compaction(first_dirty) } else { None };
        let Some(plan) = plan else { return Ok(()) };

        // Time passes, so that the markers which one compaction has dated expire in the next.
        self.compactions += 1;
        let replacement = plan.run(WallMillis(NOW.0 + self.compactions), 1 << 12, &mut |_| ());
        let replacement = replacement.inspect_err(|_| self.log().abandon_compaction())?;
        if let Some(compacted) = self.log().apply_compaction(replacement)? {
            self.checkpoint.first_dirty = compacted.first_dirty;
            self.record_checkpoint(&self.reader());
        }
        Ok(())
    }

    pub fn upload(&mut self) -> Result<(), Failure> {
        let reader = self.reader();
        if self.config.local_retention.is_none() || reader.missing_offsets().is_some() {
            return Ok(());
        }
        for segment in reader.closed_segments(self.tiered_end())? {
            match reader.state_at(segment.end, NOW) {
                Err(_) if reader.lacks_tiered_state() => break,
                state => self.tier.push(state?),
            }
        }
        self.publish_tier();
        self.expire()
    }

    pub fn tiered_end(&self) -> Offset {
        self.tier.last().map_or(Offset::ZERO, |state| state.offset)
    }

    fn publish_tier(&self) {
        let last = self.tier.last().and_then(|state| Some((state.offset, state.epochs.last()?.epoch)));
        self.reader().set_remote(last.map(|(end, last_epoch)| RemoteRange { start: Offset::ZERO, end, last_epoch }));
    }

    pub fn move_to_other_disk(&mut self) -> Result<(), Failure> {
        self.moves += 1;
        let target = PathBuf::from(format!("data/t-{}", self.moves));
        let mut copy = LogCopy::begin(&self.disk, target.with_extension("copy"), Arc::default())?;
        copy.catch_up(&self.reader(), |_| true)?;
        copy.complete(self.log())?;

        // Otherwise a crash may undo the rename, and the old directory is the partition again.
        let synced = self.reader().synced_offset();
        if !self.log().go_on_in(&copy, &target, &Arc::new(DirHealth::new(|| {})))? {
            self.log().forget_synced(synced);
            return Err(Failure::Disk("the copy's name is not durable".to_owned()));
        }
        self.dir = target;
        self.record_checkpoint(&self.reader());
        Ok(())
    }
}

impl std::fmt::Display for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for entry in self.disk.list(&self.dir).unwrap_or_default().iter().filter(|it| !it.name.ends_with(".index")) {
            let content = self.memory.read_ignoring_errors(&self.dir.join(&entry.name));
            match entry.name.trim_start_matches('0') {
                name if name.ends_with(".timeindex") || name == "partition.metadata" => {}
                name if name.contains('.') => write!(f, "{name}({}) ", content.len())?,
                name => write!(f, "{name}{:?} ", String::from_utf8_lossy(&content))?,
            }
        }

        let Recovery { recovery_point, extent, .. } = self.checkpoint;
        write!(f, "| point {recovery_point}, extent {}", extent.map(|it| it.to_string()).unwrap_or_default())?;
        let Some(log) = self.log.as_ref().map(Log::reader) else { return Ok(()) };
        let epochs: Vec<_> = log.epochs().iter().map(|it| (it.epoch.get(), it.start_offset.get())).collect();
        write!(f, " | {}..{}, stable {}, ", log.log_start(), log.log_end(), log.last_stable_offset())?;
        write!(f, "epochs {epochs:?}, unknown: {}", log.unknown())
    }
}

/// A record's event id is its value. A truncation frees offsets, so their ids are sent again and must be stored.
#[derive(Debug)]
struct ValueId;

impl IdSource for ValueId {
    fn id_of<'a>(&self, record: &'a RecordView) -> EventId<'a> {
        EventId::Bytes(record.value.as_deref().unwrap_or_default().into())
    }

    fn generation(&self) -> u64 {
        1
    }
}

impl From<LogError> for Failure {
    fn from(error: LogError) -> Failure {
        match error {
            error if error.is_no_space() => Failure::NoSpace,
            LogError::EndsBelowRecoveryPoint { .. } => Failure::Damage(error.to_string()),
            error if error.is_damage() => Failure::Damage(error.to_string()),
            error => Failure::Disk(error.to_string()),
        }
    }
}

impl From<DiskError> for Failure {
    fn from(error: DiskError) -> Failure {
        LogError::from(error).into()
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Failure {
        if error.is_damage() { Failure::Damage(error.to_string()) } else { Failure::Disk(error.to_string()) }
    }
}

impl From<AppendError> for Failure {
    fn from(error: AppendError) -> Failure {
        match error {
            AppendError::NoSpace(_) => Failure::NoSpace,
            AppendError::Damaged { reason } => Failure::Damage(reason),
            AppendError::Offline { reason } => Failure::Disk(reason),
            other => panic!("a valid batch is refused: {other}"),
        }
    }
}

impl From<FillError> for Failure {
    fn from(error: FillError) -> Failure {
        match error {
            FillError::Disk(error) => error.into(),
            FillError::Mismatch(reason) => panic!("the twin's batches are refused: {reason}"),
        }
    }
}

impl From<CompactionError> for Failure {
    fn from(error: CompactionError) -> Failure {
        match error {
            CompactionError::Disk(error) | CompactionError::TransactionIndex(error) => error.into(),
            other => Failure::Damage(other.to_string()),
        }
    }
}
