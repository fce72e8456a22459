//! Opens a partition's directory.
//!
//! 1. What a crash has interrupted is finished (`list.rs`), and the segments are compared with the extent of the last
//!    checkpoint (`covered.rs`, `verify.rs`). Missing offsets become holes.
//! 2. After a clean shutdown no segment is read. Otherwise the end of the log is recovered (`recover.rs`), from its
//!    segment checkpoint on if it has one (`resume.rs`).
//! 3. Either way `derive/` yields the state. The `.txnindex` files and the leader epochs count only if the extent
//!    confirms them (`rebuild.rs`).

mod covered;
mod list;
mod rebuild;
mod recover;
mod resume;
mod topic_id;
mod verify;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_disk::{Disk, DiskFile};
use stream_types::{Offset, Uuid, WallMillis, planted};

use crate::config::LogConfig;
use crate::delete::Cause;
use crate::derive::{Derivation, Source, UnconfirmedEpoch};
use crate::error::{Context, LogError};
use crate::files::leader_epochs::Epochs;
use crate::files::name;
use crate::integrity::extent::Continuity;
use crate::integrity::gaps;
use crate::log::{Active, Log, Parts, Recovery};
use crate::producer::LOG_BYTES_MAX_DEFAULT;
use crate::read::reader::Place;
use crate::repair::HolesFile;
use crate::segment::Segment;
use crate::segment_checkpoint::SegmentCheckpoint;
use crate::set_aside::SetAside;
use crate::transaction::{AbortedIndex, Block, ENTRY_BYTES, StoredAborts, Transactions, load_indexes};
use list::Contents;
use topic_id::TopicIdFile;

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

/// The state of a directory while it is opened.
struct Opening<'a> {
    topic_id: Uuid,
    config: &'a LogConfig,
    recovery: Recovery,
    /// The segments, holes and snapshots, as far as they are known by now.
    source: Source,
    unfinished_txn_indexes: Vec<Offset>,
    aborted: AbortedIndex,
    stored_aborts: StoredAborts,
    epochs: Epochs,
    has_damaged_epochs: bool,
    unconfirmed_epoch: Option<UnconfirmedEpoch>,
    /// See [`Contents::cleaned_end`].
    compacted_end: Offset,
    /// See [`Contents::compacted_end`].
    accepted_gaps_end: Offset,
    remote_start: Option<Offset>,
    wants_tiered_state: bool,
    /// What `hanzo-holes` lists.
    listed: HolesFile,
    /// Unless recovery has rejected it.
    checkpoint: Option<SegmentCheckpoint>,
    is_recovered: bool,
    recovered: Recovered,
    /// Files to sync, because what was read of them may be in memory only.
    dirty: Vec<Arc<dyn DiskFile>>,
    cut: Option<Cut>,
    rebuilt: Vec<PathBuf>,
    set_aside: Option<SetAside>,
}

impl Log {
    /// Opens the log in `dir`, and recovers it if it was not shut down cleanly. A directory without segments becomes an
    /// empty log.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        topic_id: Uuid,
        config: LogConfig,
        recovery: Recovery,
        now: WallMillis,
    ) -> Result<Log, LogError> {
        let topic_id_file = topic_id::check_topic_id(&*disk, dir, topic_id, recovery)?;
        let contents = Contents::list(&*disk, dir, recovery)?;

        let mut log = if contents.segments.is_empty() {
            check_log_end(dir, recovery.log_start.max(Offset::ZERO), recovery)?;
            contents.remove_derived_files(&*disk, dir)?;
            Log::create_at(Arc::clone(&disk), dir, topic_id, config, recovery.log_start.max(Offset::ZERO), now)?
        } else {
            Opening::new(&disk, dir, topic_id, &config, recovery, &contents, now)?.finish(&contents.txn_indexes)?
        };
        if log.log_end() < recovery.log_start {
            log = log.restart_at(recovery.log_start, now)?;
        }
        log.load_small_files(&contents, recovery)?;

        if topic_id_file == TopicIdFile::Rebuilt {
            log.rebuilt.push(dir.join(name::PARTITION_METADATA));
        }
        if !recovery.clean || topic_id_file == TopicIdFile::Missing {
            // Journal replay finds the log by its `partition.metadata`, which may never have been synced.
            log.dirty.creation();
        }
        Ok(log)
    }

    /// Takes over the files beside the segments, as far as they hold for the log's end.
    fn load_small_files(&mut self, contents: &Contents, recovery: Recovery) -> Result<(), LogError> {
        self.load_restore_point(contents.listing.restored_at);
        if contents.has_samples {
            self.reader.dedup.get_or_init(Box::default);
        }
        if contents.remote_start.is_some() {
            self.resume_start_file()?;
        }

        let (disk, dir, log_end) = (&**self.disk(), self.dir(), self.log_end());
        self.reader.empty_offsets.load(disk, dir, log_end)?;
        self.reader.last_gap.copy_from(&contents.last_gap);

        // An interrupted cleaning excuses the gaps that it has left, and no segment that is lost later.
        let gaps_end = self.reader.view.read().continuity.gaps_end.max(contents.previous_compacted_end);
        self.reader.compacted_end.copy_from(&contents.compacted_end);
        match self.reader.compacted_end.lower_to(disk, dir, gaps_end.min(log_end)) {
            Err(error) if error.is_no_space() && self.reader.compacted_end.get() <= log_end => {}
            lowered => lowered?,
        }

        // The extent's horizon does not hold for an older copy of the log, which may have values that were deleted since.
        self.reader.tombstone_horizon.copy_from(&contents.tombstone_horizon);
        if recovery.extent.is_some_and(|extent| log_end < extent.end) {
            self.reader.tombstone_horizon.lower_to(disk, dir, log_end)?;
        }
        Ok(())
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

impl<'a> Opening<'a> {
    fn new(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        topic_id: Uuid,
        config: &'a LogConfig,
        recovery: Recovery,
        contents: &Contents,
        now: WallMillis,
    ) -> Result<Opening<'a>, LogError> {
        let dir: Arc<Path> = dir.into();
        let mut source = Source {
            gap_limit: if config.compact { gaps::ANYWHERE } else { contents.cleaned_end.max(contents.last_gap.get()) },
            tombstone_horizon: contents.tombstone_horizon.get(),
            promotion_offset: recovery.promotion_offset,
            now,
            producer_bytes_max: recovery.producer_bytes_max.unwrap_or(LOG_BYTES_MAX_DEFAULT),
            ..Source::new(disk, &dir, contents.listing.clone(), contents.segments[0])
        };
        for base_offset in &contents.segments {
            let path = name::path(&dir, *base_offset, name::LOG);
            let size = disk.file_len(&path).context("measure", &path)?;
            source.segments.push(Arc::new(Segment::existing(disk, &dir, *base_offset, size)));
        }

        let (epochs, has_damaged_epochs) = match Epochs::load(&**disk, &dir) {
            Err(error) if error.is_damage() => (Epochs::default(), true),
            loaded => (loaded?, false),
        };
        Ok(Opening {
            topic_id,
            config,
            recovery,
            source,
            unfinished_txn_indexes: contents.unfinished_txn_indexes.clone(),
            aborted: AbortedIndex::default(),
            stored_aborts: StoredAborts::default(),
            epochs,
            has_damaged_epochs,
            unconfirmed_epoch: None,
            compacted_end: contents.cleaned_end,
            accepted_gaps_end: contents.compacted_end.get(),
            remote_start: contents.remote_start,
            wants_tiered_state: false,
            listed: HolesFile::load(&**disk, &dir)?,
            checkpoint: contents.has_checkpoint.then(|| SegmentCheckpoint::read(&**disk, &dir, topic_id)).flatten(),
            is_recovered: false,
            recovered: Recovered::default(),
            dirty: Vec::new(),
            cut: None,
            rebuilt: Vec::new(),
            set_aside: None,
        })
    }

    fn finish(mut self, txn_indexes: &[Offset]) -> Result<Log, LogError> {
        // The holes come before any replay, which would otherwise have a later marker decide a transaction that has
        // ended in one.
        self.set_covered_aside()?;
        self.find_holes()?;
        let gaps_end = self.legal_gaps_end()?;
        self.source.gap_limit = self.source.gap_limit.max(gaps_end);
        self.load_aborted(txn_indexes, gaps_end)?;

        // Recovery removes the newest snapshots, which tell whether an older release has written the log last.
        let clean_end = self.clean_end()?;
        self.source.log_end = clean_end.unwrap_or(self.recovery.recovery_point);
        let is_migrated = self.migrate_transactions(clean_end)?;

        let (mut derivation, active) = match clean_end {
            Some(end) => (self.derive(end)?, None),
            None => self.recover().map(|(derivation, active)| (derivation, Some(active)))?,
        };
        let log_end = clean_end.unwrap_or(derivation.end);
        check_log_end(&self.source.dir, log_end, self.recovery)?;
        self.source.log_end = log_end;
        self.source.holes.retain(|hole| hole.offsets.end <= log_end);
        self.aborted.remove(log_end..name::OFFSET_MAX);
        self.is_recovered = active.is_some();
        if let Some(active) = &active {
            self.drop_lost_aborts(txn_indexes, active.segment.base_offset)?;
        }

        // What a hole hides depends on the aborts, which are verified only now, and on snapshots within a segment.
        self.verify_derived_files(&derivation.epochs)?;
        if !self.source.holes.is_empty() || !derivation.is_complete() {
            derivation = self.derive(log_end)?;
        }
        derivation.finish();

        if is_migrated || derivation.producers.open_transactions(true).next().is_some() {
            self.record_migration(&derivation)?;
        }
        self.save_holes()?;
        Ok(self.into_log(derivation, active, gaps_end))
    }

    /// `active` is the last segment, if it was recovered.
    fn into_log(self, derivation: Derivation, active: Option<Active>, gaps_end: Offset) -> Log {
        let Source { disk, dir, segments, holes, log_start, log_end, gap_limit, promotion_offset, now, .. } =
            self.source;
        let mut transactions = Transactions::default();
        transactions.aborted = self.aborted;
        transactions.stored = self.stored_aborts;
        let parts = Parts {
            disk,
            dir,
            topic_id: self.topic_id,
            log_start: log_start.min(log_end),
            segments,
            log_end,
            synced: if active.is_some() { self.recovery.recovery_point.min(log_end) } else { log_end },
            epochs: self.epochs,
            transactions,
            recovered: self.recovered,
        };
        let mut log = Log::from_parts(parts, self.config.clone(), now);

        {
            let mut view = log.reader.view.write();
            let lost = self.listed.lost;
            view.continuity = Continuity { missing: holes, lost, gaps_end, ..Continuity::default() };
            view.unrecorded_gaps_end = gap_limit;
            view.promotion_offset = promotion_offset;
            view.unknown.wants_tiered_state = self.wants_tiered_state;
        }
        log.adopt(derivation);

        log.reader.checkpoint.lock().installed = self.checkpoint.map(|it| it.as_installed()).unwrap_or_default();
        log.cut = self.cut;
        // A full disk may have refused the new file.
        log.dirty.epochs |= self.rebuilt.iter().any(|path| path.ends_with(name::EPOCH_CHECKPOINT));
        log.rebuilt = self.rebuilt;
        log.unconfirmed_epoch = self.unconfirmed_epoch;
        log.set_aside.extend(self.set_aside);
        log.reader.suspect_cut_segments();
        if let Some(active) = active {
            log.resume_recovered(active, self.dirty);
        }
        log
    }

    /// The log's end after a clean shutdown; `None` if the directory does not look like that.
    fn clean_end(&self) -> Result<Option<Offset>, LogError> {
        let is_believed = planted::is("a-torn-tail-is-believed");
        let last = self.source.segments.last().expect("a log has at least one segment");
        if !(is_believed || (self.recovery.clean && self.has_same_end())) {
            return Ok(None);
        }
        if last.size() == 0 {
            return Ok(Some(last.base_offset));
        }

        let point = self.recovery.recovery_point;
        if point > last.base_offset && self.source.listing.snapshots.binary_search(&point).is_ok() {
            return Ok(Some(point));
        }

        // Apache Kafka's own shutdown may leave no snapshot: read the headers after the last index entry. No checksum
        // covers their offsets, so the checkpoint has to agree.
        let (end, is_whole) = last.scan_end().read_context(&last.log_path())?;
        last.close_files();
        Ok(Some(end).filter(|end| is_whole && *end > last.base_offset && (*end == point || is_believed)))
    }

    /// The file of a lost segment is evidence only while its offsets are missing. They may have other batches by now.
    fn load_aborted(&mut self, txn_indexes: &[Offset], gaps_end: Offset) -> Result<(), LogError> {
        let Source { disk, dir, segments, holes, .. } = &self.source;
        let is_current = |base: &Offset| {
            segments.binary_search_by_key(base, |segment| segment.base_offset).is_ok()
                || holes.iter().any(|hole| hole.offsets.contains(base))
                || *base < gaps_end
        };
        let mut resident: BTreeSet<Offset> = txn_indexes.iter().copied().filter(is_current).collect();

        let mut blocks = Vec::new();
        for offsets in self.segments_to_summarize(&resident) {
            // An irregular file is loaded, which sorts its entries.
            if let Some(summary) = Block::scan(&**disk, dir, offsets.clone())? {
                blocks.extend(summary);
                resident.remove(&offsets.start);
            }
        }
        self.stored_aborts.insert(blocks);
        self.aborted = load_indexes(&**disk, dir, &Vec::from_iter(resident))?;
        Ok(())
    }

    /// The offsets of each `indexed` segment whose aborts stay in their file: see `transaction/unload.rs`.
    fn segments_to_summarize(&self, indexed: &BTreeSet<Offset>) -> Vec<Range<Offset>> {
        let Source { disk, dir, segments, holes, .. } = &self.source;
        if !holes.is_empty() {
            return Vec::new();
        }

        // Recovery replaces the entries of the segments that it walks, and the extent's checksum may end within one.
        let limit = segments[self.first_walked()].base_offset;
        let limit = self.recovery.extent.map_or(limit, |extent| extent.end.min(limit));
        let closed = segments.windows(2).map(|pair| pair[0].base_offset..pair[1].base_offset);
        let closed: Vec<_> = closed.filter(|it| it.end <= limit && indexed.contains(&it.start)).collect();

        let sizes = closed.iter().filter_map(|it| disk.file_len(&name::path(dir, it.start, name::TXN_INDEX)).ok());
        let bytes: u64 = sizes.sum();
        if bytes > (self.config.closed_aborts_max * ENTRY_BYTES) as u64 { closed } else { Vec::new() }
    }

    /// A derivation that has read nothing yet.
    fn derivation(&self) -> Derivation {
        let first_hole = self.source.holes.first().map_or(name::OFFSET_MAX, |hole| hole.offsets.start);
        let aborted = self.aborted.get(first_hole..name::OFFSET_MAX).to_vec();
        Derivation::new(Source { aborted, ..self.source.clone() })
    }

    fn derive(&self, end: Offset) -> Result<Derivation, LogError> {
        let mut derivation = self.derivation();
        derivation.advance_to(end)?;
        Ok(derivation)
    }

    /// Finds the transactions that an older release has abandoned, and completes the `.txnindex` files that it lacked.
    /// Returns whether it had to read the log for that.
    fn migrate_transactions(&mut self, clean_end: Option<Offset>) -> Result<bool, LogError> {
        let Recovery { clean, abandons_transactions, may_lack_txn_indexes, .. } = self.recovery;
        if clean && !abandons_transactions && !may_lack_txn_indexes {
            return Ok(false);
        }

        let newest = self.source.listing.snapshots.last().map(|offset| self.source.snapshot(*offset));
        let newest = newest.transpose()?.flatten().unwrap_or_default();
        let abandons_all = abandons_transactions && !newest.has_transaction_state;
        if let Some(last) = newest.producers.open_transactions(!abandons_all).last() {
            self.source.abandoned_end = last.first_offset.plus(1);
        }

        let is_empty = self.source.segments.iter().all(|segment| segment.size() == 0);
        if !may_lack_txn_indexes || newest.has_transaction_state || is_empty {
            return Ok(false);
        }
        self.complete_txn_indexes(clean_end.unwrap_or(self.source.segments[self.first_walked()].base_offset))?;
        Ok(true)
    }

    /// Writes the snapshot that says that the indexes are complete, and which transactions are abandoned.
    fn record_migration(&self, derivation: &Derivation) -> Result<(), LogError> {
        let Some(content) = derivation.to_snapshot() else { return Ok(()) };
        let path = name::path(&self.source.dir, self.source.log_end, name::SNAPSHOT);
        Ok(verify::restore(&*self.source.disk, &path, &content)?)
    }
}

/// Fails if synced records are missing at the end. None is, if all below the recovery point were deleted.
fn check_log_end(dir: &Path, log_end: Offset, recovery: Recovery) -> Result<(), LogError> {
    let recovery_point = recovery.recovery_point;
    if log_end.max(recovery.log_start) < recovery_point {
        return Err(LogError::EndsBelowRecoveryPoint { dir: dir.to_owned(), log_end, recovery_point });
    }
    Ok(())
}
