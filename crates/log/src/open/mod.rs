//! Opening a partition's directory.
//!
//! - After a clean shutdown no segment is read, if their sizes are those of the last checkpoint (`verify.rs`).
//! - Otherwise the end of the log is recovered (`recover.rs`), from its segment checkpoint on if it has one (`resume.rs`).
//! - The state of producers is the newest snapshot's before the walk, and then what is walked over. The same goes for aborted
//!   transactions, whose `.txnindex` files count only for the segments before the walk.

mod covered;
mod derived;
mod rebuild;
mod recover;
mod resume;
mod verify;
mod walked_epochs;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_types::{Offset, Uuid, WallMillis, planted};

use crate::compact;
use crate::config::LogConfig;
use crate::delete::{Cause, remove_auxiliary};
use crate::disk::{Disk, DiskFile};
use crate::epoch::Epochs;
use crate::error::{Context, LogError};
use crate::extent::Continuity;
use crate::gaps;
use crate::log::{Active, Log, Parts, Recovery};
use crate::name;
use crate::offset_file::OffsetFile;
use crate::producer::{Replay, Snapshots};
use crate::reader::Place;
use crate::repair::HolesFile;
use crate::segment::Segment;
use crate::segment_checkpoint::SegmentCheckpoint;
use crate::set_aside::SetAside;
use crate::transaction::{load_indexes, rebuild_indexes};
use derived::TopicIdFile;
pub(crate) use walked_epochs::UnconfirmedEpoch;
use walked_epochs::WalkedEpochs;

/// What a directory holds, by name.
struct Contents {
    /// Base offsets, sorted.
    segments: Vec<Offset>,
    /// Offsets of snapshots, sorted.
    snapshots: Vec<Offset>,
    /// Base offsets of segments that may know of aborted transactions.
    txn_indexes: Vec<Offset>,
    /// Gaps between segments up to here are left by compaction.
    compacted_end: Offset,
    /// Those up to here are known to be no damage: `hanzo-compacted-end`.
    accepted_gaps_end: Offset,
    /// Where the log ended when it was last restored from a backup.
    restored_at: Offset,
    tombstone_horizon: Offset,
    /// See `dedup/sample_file.rs`.
    has_samples: bool,
    has_checkpoint: bool,
    /// See `tiered/start_file.rs`.
    remote_start: Option<Offset>,
}

/// What a recovery has cut off: a batch that is not whole was not reached by any sync, and nothing after it was.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cut {
    /// The log's new end.
    pub offset: Offset,
    /// Size of what was there.
    pub bytes: u64,
    /// What was wrong with the first of them.
    pub reason: String,
}

/// How much of a log a recovery has looked at.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recovered {
    /// The size of the batches that it has verified.
    pub read_bytes: u64,
    pub(crate) resumed_at: Option<Place>,
}

impl Recovered {
    /// What the segment checkpoint has saved it from reading.
    pub fn skipped_bytes(&self) -> u64 {
        self.resumed_at.map_or(0, |place| place.position)
    }
}

/// The state of a directory while it is recovered.
struct Opening<'a> {
    disk: &'a Arc<dyn Disk>,
    dir: &'a Arc<Path>,
    config: &'a LogConfig,
    recovery: Recovery,
    now: WallMillis,
    snapshots: Vec<Offset>,
    txn_indexes: Vec<Offset>,
    segments: Vec<Arc<Segment>>,
    epochs: Epochs,
    walked_epochs: WalkedEpochs,
    unconfirmed_epoch: Option<UnconfirmedEpoch>,
    replay: Replay,
    tombstone_horizon: Offset,
    /// Files to sync, because what was read of them may be in memory only.
    dirty: Vec<Arc<dyn DiskFile>>,
    cut: Option<Cut>,
    topic_id: Uuid,
    compacted_end: Offset,
    accepted_gaps_end: Offset,
    rebuilt: Vec<PathBuf>,
    remote_start: Option<Offset>,
    set_aside: Option<SetAside>,
    /// What `hanzo-holes` lists.
    listed: HolesFile,
    /// Unless recovery has rejected it.
    checkpoint: Option<SegmentCheckpoint>,
    recovered: Recovered,
}

impl Log {
    /// Opens the log in `dir`, recovering it if it was not shut down cleanly. A directory without
    /// segments becomes an empty log.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        topic_id: Uuid,
        config: LogConfig,
        recovery: Recovery,
        now: WallMillis,
    ) -> Result<Log, LogError> {
        let topic_id_file = derived::check_topic_id(&*disk, dir, topic_id, recovery)?;
        let known = recovery.extent.map(|_| Offset::ZERO);
        let compacted_end = verify::load_offset(&*disk, dir, name::COMPACTED_END, known, false)?;
        let (contents, tombstone_horizon) = list(&*disk, dir, recovery, &compacted_end)?;
        let (has_start_file, has_samples) = (contents.remote_start.is_some(), contents.has_samples);
        let restored_at = contents.restored_at;
        let mut log = Log::open_contents(disk, dir, topic_id, config, recovery, contents, now)?;
        log.load_restore_point(restored_at);
        if has_samples {
            log.reader.dedup.get_or_init(Box::default);
        }
        if has_start_file {
            log.resume_start_file()?;
        }
        compacted_end.lower_to(&**log.disk(), log.dir(), log.log_end())?;
        log.compacted_end = compacted_end;
        log.rebuilt.extend((topic_id_file == TopicIdFile::Rebuilt).then(|| dir.join(name::PARTITION_METADATA)));
        if !recovery.clean || topic_id_file == TopicIdFile::Missing {
            // Journal replay finds the log by its `partition.metadata`, which may never have been synced.
            log.dirty.creation();
        }
        log.reader.empty_offsets.load(&**log.disk(), dir, log.log_end())?;
        // The extent's horizon does not hold for an older copy of the log, which may have values that were deleted since.
        if recovery.extent.is_some_and(|extent| log.log_end() < extent.end) {
            tombstone_horizon.lower_to(&**log.disk(), log.dir(), log.log_end())?;
        }
        log.reader.tombstone_horizon.copy_from(&tombstone_horizon);
        log.find_undecided();
        Ok(log)
    }

    fn open_contents(
        disk: Arc<dyn Disk>,
        dir: &Path,
        topic_id: Uuid,
        config: LogConfig,
        recovery: Recovery,
        contents: Contents,
        now: WallMillis,
    ) -> Result<Log, LogError> {
        let empty_at = recovery.log_start.max(Offset::ZERO);
        if contents.segments.is_empty() {
            if recovery.recovery_point > empty_at {
                return Err(LogError::EndsBelowRecoveryPoint {
                    dir: dir.to_owned(),
                    log_end: empty_at,
                    recovery_point: recovery.recovery_point,
                });
            }
            return Log::create_at(disk, dir, topic_id, config, empty_at, now);
        }
        let dir: Arc<Path> = dir.into();
        let mut segments = Vec::with_capacity(contents.segments.len());
        for base_offset in &contents.segments {
            let path = name::path(&dir, *base_offset, name::LOG);
            let size = disk.file_len(&path).context("measure", &path)?;
            segments.push(Arc::new(Segment::existing(&disk, &dir, *base_offset, size)));
        }
        let mut rebuilt = Vec::new();
        let epochs = derived::load_epochs(&*disk, &dir, &segments, recovery, &mut rebuilt)?;
        let opening = Opening {
            disk: &disk,
            dir: &dir,
            config: &config,
            recovery,
            now,
            snapshots: contents.snapshots,
            txn_indexes: contents.txn_indexes,
            segments,
            epochs,
            walked_epochs: WalkedEpochs::default(),
            unconfirmed_epoch: None,
            replay: Replay::new(now),
            tombstone_horizon: contents.tombstone_horizon,
            dirty: Vec::new(),
            cut: None,
            topic_id,
            compacted_end: contents.compacted_end,
            accepted_gaps_end: contents.accepted_gaps_end,
            rebuilt,
            remote_start: contents.remote_start,
            set_aside: None,
            listed: HolesFile::load(&*disk, &dir)?,
            checkpoint: contents.has_checkpoint.then(|| SegmentCheckpoint::read(&*disk, &dir, topic_id)).flatten(),
            recovered: Recovered::default(),
        };
        let log = opening.finish(contents.restored_at)?;
        if log.reader.log_end() < recovery.log_start {
            return log.restart_at(recovery.log_start, now);
        }
        Ok(log)
    }

    /// Continues in the segment that recovery walked last. `files` are those that it has written or read, and not synced.
    fn resume_recovered(&mut self, active: Active, files: Vec<Arc<dyn DiskFile>>) {
        self.active = active;
        self.is_changed = true;
        // The next recovery may no longer look at segments that are closed, and nobody wrote which epochs they have.
        self.dirty.epochs = !files.is_empty();
        self.dirty.files = files;
        self.dirty.active = true;
        self.dirty.dir = true;
        self.dirty.parent_dir = true;
        self.dirty.epochs_changed = true;
    }

    /// Replaces a log that ends before its first offset by an empty one that begins there.
    fn restart_at(self, log_start: Offset, now: WallMillis) -> Result<Log, LogError> {
        let reader = self.reader();
        let deletion = Cause::LogStart { start: log_start }.permit(Offset::ZERO..reader.log_end(), &reader.dir())?;
        for path in reader.segment_paths() {
            deletion.remove(&*reader.disk, &path)?;
        }
        reader.disk.sync_dir(&reader.dir()).context("sync", &reader.dir())?;
        let log =
            Log::create_at(Arc::clone(&reader.disk), &reader.dir(), reader.topic_id, self.config, log_start, now)?;
        Ok(Log { set_aside: self.set_aside, ..log })
    }
}

impl Opening<'_> {
    fn finish(mut self, restored_at: Offset) -> Result<Log, LogError> {
        self.set_covered_aside()?;
        let stored_holes = self.listed.holes.clone();
        let mut holes = self.confirm_holes()?;
        // Before any replay, which would otherwise have a later marker decide a transaction that has ended in a hole. Above the
        // recovery point, a gap is a lost unsynced tail.
        self.add_unlisted_holes(&mut holes, self.recovery.recovery_point)?;
        self.listed.holes = holes;
        let is_rebuilt = self.rebuild_txn_indexes()?;
        let Recovery { clean, abandons_transactions, .. } = self.recovery;
        // Read now, because recovery removes the newest snapshots.
        let abandoned_end = match abandons_transactions || !clean {
            true => self.snapshots().abandoned_end(abandons_transactions)?,
            false => Offset::ZERO,
        };
        let is_clean = (self.recovery.clean && self.has_same_end()) || planted::is("a-torn-tail-is-believed");
        let clean_end = if is_clean { self.clean_end()? } else { None };
        let (log_end, active) = match clean_end {
            Some(end) => {
                self.load_producers(end)?;
                (end, None)
            }
            None => {
                let (end, active) = self.recover()?;
                (end, Some(active))
            }
        };
        // No record is missing if all below the recovery point were deleted.
        if log_end.max(self.recovery.log_start) < self.recovery.recovery_point {
            return Err(LogError::EndsBelowRecoveryPoint {
                dir: self.dir.to_path_buf(),
                log_end,
                recovery_point: self.recovery.recovery_point,
            });
        }
        self.replay.producers.abandon_before(abandoned_end);
        if is_rebuilt || self.replay.producers.open_transactions(true).next().is_some() {
            self.record_migration(log_end)?;
        }
        self.replay.producers.forget_before(restored_at);
        let continuity = self.verify(log_end)?;
        self.save_holes(&continuity, &stored_holes)?;
        Ok(self.into_log(log_end, active, continuity))
    }

    /// `active` is the last segment, if it was recovered.
    fn into_log(mut self, log_end: Offset, active: Option<Active>, continuity: Continuity) -> Log {
        let synced = if active.is_some() { self.recovery.recovery_point.min(log_end) } else { log_end };
        let missing_start = continuity.missing.first().map(|hole| hole.offsets.start.max(self.recovery.log_start));
        let log_start = self.log_start().min(missing_start.unwrap_or(log_end)).min(log_end);
        // The epoch checkpoint may be older than the log start.
        self.epochs.truncate_start(log_start);
        let lacks_tiered_producers =
            !self.replay.has_snapshot && self.remote_start.is_some() && log_start < self.segments[0].base_offset;
        let mut log = Log::from_parts(
            Parts {
                disk: Arc::clone(self.disk),
                dir: Arc::clone(self.dir),
                topic_id: self.topic_id,
                transactions: self.replay.transactions,
                log_start,
                segments: self.segments,
                log_end,
                synced,
                epochs: self.epochs,
                producers: self.replay.producers,
                recovered: self.recovered,
            },
            self.config.clone(),
            self.now,
        );
        log.reader.view.write().continuity = continuity;
        log.reader.checkpoint.lock().installed = self.checkpoint.map(|it| it.as_installed()).unwrap_or_default();
        (log.cut, log.rebuilt) = (self.cut, self.rebuilt);
        (log.unconfirmed_epoch, log.lacks_tiered_producers) = (self.unconfirmed_epoch, lacks_tiered_producers);
        log.set_aside.extend(self.set_aside);
        log.reader.suspect_cut_segments();
        if let Some(active) = active {
            log.resume_recovered(active, self.dirty);
        }
        log
    }

    fn log_start(&self) -> Offset {
        let first = self.segments.first().map_or(Offset::ZERO, |segment| segment.base_offset);
        self.recovery.log_start.max(self.remote_start.map_or(first, |start| start.min(first)))
    }

    /// The log's end after a clean shutdown; `None` if the directory does not look like that.
    fn clean_end(&self) -> Result<Option<Offset>, LogError> {
        let Some(last) = self.segments.last() else { return Ok(None) };
        if last.size() == 0 {
            return Ok(Some(last.base_offset));
        }
        let point = self.recovery.recovery_point;
        if point > last.base_offset && self.snapshots.binary_search(&point).is_ok() {
            return Ok(Some(point));
        }
        // Apache Kafka's own shutdown may leave no snapshot: read the headers after the last index entry.
        let (end, is_whole) = last.scan_end().context("read", &last.log_path())?;
        last.close_files();
        Ok(Some(end).filter(|end| is_whole && *end > last.base_offset))
    }

    fn snapshots(&self) -> Snapshots<'_> {
        let (disk, tombstone_horizon) = (&**self.disk, self.tombstone_horizon);
        Snapshots {
            disk,
            dir: self.dir,
            offsets: &self.snapshots,
            holes: &self.listed.holes,
            tombstone_horizon,
            promotion_offset: self.recovery.promotion_offset,
        }
    }

    /// Loads the producers and the aborted transactions as they were at `offset`.
    fn load_producers(&mut self, offset: Offset) -> Result<(), LogError> {
        self.replay = self.snapshots().load(&self.segments, offset, self.now)?;
        self.load_aborted(offset)
    }

    fn load_aborted(&mut self, offset: Offset) -> Result<(), LogError> {
        self.txn_indexes.retain(|base_offset| *base_offset < offset);
        let mut aborted = load_indexes(&**self.disk, self.dir, &self.txn_indexes)?;
        aborted.remove(offset..Offset(i64::MAX));
        self.replay.transactions.aborted = aborted;
        Ok(())
    }

    /// Writes the snapshot that says that the indexes are complete, and which transactions are abandoned. A full disk is no error.
    fn record_migration(&self, log_end: Offset) -> Result<(), LogError> {
        let path = name::path(self.dir, log_end, name::SNAPSHOT);
        match self.disk.replace(&path, &self.replay.to_snapshot()).context("replace", &path) {
            Err(error) if !error.is_no_space() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Completes the `.txnindex` files if an older release wrote the log last; whether it had to read the log for that.
    fn rebuild_txn_indexes(&mut self) -> Result<bool, LogError> {
        let Some(first) = self.segments.first().filter(|_| self.recovery.may_lack_txn_indexes) else {
            return Ok(false);
        };
        if self.segments.iter().all(|segment| segment.size() == 0) || self.snapshots().vouch_for_txn_indexes()? {
            return Ok(false);
        }
        let replay = self.snapshots().load(&self.segments, first.base_offset, self.now)?;
        self.txn_indexes.extend(rebuild_indexes(&**self.disk, &self.segments, replay)?);
        Ok(true)
    }
}

/// Lists a directory after it has been tidied of what was under way when the broker ended. With its tombstone horizon.
fn list(
    disk: &dyn Disk,
    dir: &Path,
    recovery: Recovery,
    stored_end: &OffsetFile,
) -> Result<(Contents, OffsetFile), LogError> {
    let mut names: Vec<String> = disk.list(dir).context("list", dir)?.into_iter().map(|entry| entry.name).collect();
    let compacted_end = gaps::compacted_end(disk, dir, &names, recovery, stored_end)?;
    // A compaction may have gone on after the last checkpoint of a clean shutdown.
    let is_exact = recovery.clean && !names.iter().any(|name| name.ends_with(name::SWAP));
    let known = recovery.extent.map(|extent| extent.tombstone_horizon);
    let tombstone_horizon = verify::load_offset(disk, dir, name::TOMBSTONE_HORIZON, known, is_exact)?;
    if compact::finish_swaps(disk, dir, &names)? {
        names = disk.list(dir).context("list", dir)?.into_iter().map(|entry| entry.name).collect();
    }
    if finish_removals(disk, dir, &names)? {
        names = disk.list(dir).context("list", dir)?.into_iter().map(|entry| entry.name).collect();
    }
    let mut contents = Contents {
        segments: Vec::new(),
        snapshots: Vec::new(),
        txn_indexes: Vec::new(),
        compacted_end,
        restored_at: Offset::ZERO,
        accepted_gaps_end: stored_end.get(),
        tombstone_horizon: tombstone_horizon.get(),
        has_samples: names.iter().any(|name| name == crate::dedup::sample_file::FILE_NAME),
        has_checkpoint: names.iter().any(|name| name == name::SEGMENT_CHECKPOINT),
        remote_start: verify::remote_start(disk, dir, names.iter().any(|name| name == name::REMOTE_START), recovery)?,
    };
    names.retain(|name| name != name::SEGMENT_CHECKPOINT);
    for (offset, suffix) in names.iter().filter_map(|name| name::parse(name)) {
        match suffix {
            name::LOG => contents.segments.push(offset),
            name::SNAPSHOT => contents.snapshots.push(offset),
            name::RESTORED => contents.restored_at = contents.restored_at.max(offset),
            name::TXN_INDEX => contents.txn_indexes.push(offset),
            _ if suffix.ends_with(name::DELETED) || suffix.ends_with(name::REPAIRED) => {
                remove_auxiliary(disk, &name::path(dir, offset, suffix))?
            }
            _ => {}
        }
    }
    contents.segments.sort();
    contents.snapshots.sort();
    Ok((contents, tombstone_horizon))
}

/// Completes the removal of segments that a crash has interrupted. Always the oldest go: where one has been
/// renamed durably, those before it were to go too. Whether there were any.
fn finish_removals(disk: &dyn Disk, dir: &Path, names: &[String]) -> Result<bool, LogError> {
    let parsed = || names.iter().filter_map(|name| name::parse(name));
    let is_removed = |suffix: &str| suffix.ends_with(name::EXPIRED);
    let Some(last) = parsed().filter(|(_, suffix)| is_removed(suffix)).map(|(offset, _)| offset).max() else {
        return Ok(false);
    };
    let deletion = Cause::Retention { end: last.plus(1) }.permit(Offset::ZERO..last.plus(1), dir)?;
    for (offset, _) in parsed().filter(|(offset, suffix)| *suffix == name::LOG && *offset <= last) {
        deletion.remove_segment(disk, dir, offset)?;
    }
    disk.sync_dir(dir).context("sync", dir)?;
    for (offset, suffix) in parsed().filter(|(_, suffix)| is_removed(suffix)) {
        remove_auxiliary(disk, &name::path(dir, offset, suffix))?;
    }
    Ok(true)
}
