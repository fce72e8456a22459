//! Takes the damaged bytes out of a log: each intact run of a damaged segment becomes a segment of its own.
//!
//! The runs behind the damage are copied and synced, and get their names last one first. Only then is the original truncated. After a
//! crash in between, the original still has its bad batch, and the next survey takes what a later segment has for stray bytes.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::EPOCH_AT;
use stream_disk::{Disk, awaiting_descriptors, copy_range};
use stream_types::{Offset, Uuid, WallMillis};

use super::room::check_room;
use super::survey::{Loss, RepairPlan, WrongEpoch};
use crate::append::Undo;
use crate::append::roll::Finished;
use crate::delete::Cause;
use crate::error::{Context, DiskError, LogError};
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::integrity::intact_batches::{IntactBatch, IntactBatches};
use crate::integrity::torn_write::SegmentFile;
use crate::log::{Active, Log};
use crate::segment::{Segment, sync_segment_file};
use crate::set_aside::{SetAside, SetAsideReason, SetAsideWriter};
use crate::transaction::{AbortedIndex, IndexEntry, encode, read_index, save_index};

/// Kafka's default of `index.interval.bytes`.
const INDEX_INTERVAL_BYTES: u32 = 4096;

/// What came of [`Log::isolate`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Isolation {
    /// The log has no damaged bytes in the surveyed segments that can be read.
    Done,
    /// The log has changed since the survey, or is busy. Survey it again.
    Outdated,
}

/// The intact runs of one segment. Those behind the first are in temporary files.
struct Split {
    base: Offset,
    /// How much of the original stays.
    kept_bytes: u64,
    /// Base offsets and sizes, ascending.
    staged: Vec<(Offset, u64)>,
    /// The original's `.txnindex`, if the runs take some of its entries.
    kept_aborts: Option<Vec<u8>>,
}

impl RepairPlan {
    /// For a log that is not open: makes it one that opens, with holes. It has to be recovered then. Returns the damaged bytes.
    ///
    /// # Errors
    /// When the disk refuses, or lacks the space for a copy of one segment. It can be repeated.
    pub fn isolate(&self, topic_id: Uuid, reason: SetAsideReason) -> Result<Vec<SetAside>, LogError> {
        // The survey of an open log omits the known holes, which would be dropped from the file below.
        assert!(self.active_segment.is_none(), "a closed log is repaired by a survey of its directory");
        let dir = HeldDir::open(&*self.disk, &self.dir)?;
        crate::segment_checkpoint::remove(&*self.disk, &self.dir)?;
        let has_lost_tail = self.losses.last().is_some_and(|loss| loss.is_tail && !loss.offsets.is_empty());
        // Recovery takes the latest epochs from the batches, but not from runs that now end below the recovery point.
        if self.rebuilds_epochs || has_lost_tail || !self.damaged.is_empty() {
            dir.replace(name::EPOCH_CHECKPOINT, self.epoch_checkpoint.as_bytes())?;
        }
        self.wrong_epochs.iter().try_for_each(|batch| self.correct_epoch(batch))?;
        let mut file = self.listed.clone();
        file.holes = self.losses.iter().filter_map(Loss::hole).collect();
        file.save(&*self.disk, &self.dir)?;
        // The known offsets are never used again.
        if has_lost_tail && self.segments.last() != Some(&self.log_end) {
            Segment::create(&self.disk, &self.dir, self.log_end).context("create a segment in", &self.dir)?;
            dir.sync()?;
        }
        let mut set_aside = Vec::new();
        for base in &self.damaged {
            let path = name::path(&self.dir, *base, name::LOG);
            let original = self.open(*base).context("open", &path)?;
            // Without the reserve: retention frees nothing of a log that does not open.
            self.check_room(0, &original)?;
            let split = self.stage(&dir, &original, (topic_id, reason), &mut set_aside)?;
            self.commit(&dir, &original, &split)?;
        }
        Ok(set_aside)
    }

    fn correct_epoch(&self, batch: &WrongEpoch) -> Result<(), DiskError> {
        let path = name::path(&self.dir, batch.segment, name::LOG);
        let file = self.disk.open(&path).context("open", &path)?;
        let deletion = Cause::Accepted.permit(batch.offset..batch.offset, &self.dir)?;
        let written = deletion.overwrite(&*file, &batch.expected.get().to_be_bytes(), batch.position + EPOCH_AT as u64);
        written.and_then(|()| sync_segment_file(&*file)).context("write", &path)
    }

    /// A split copies everything from the first damaged byte on.
    fn check_room(&self, reserve_bytes: u64, original: &SegmentFile) -> Result<(), DiskError> {
        let first = self.losses_in(original.base_offset).find(|loss| !loss.bytes.is_empty());
        let bytes = first.map_or(0, |loss| original.size - loss.bytes.start);
        check_room(&*self.disk, &self.dir, reserve_bytes, 0, bytes)
    }

    /// Does everything that needs space, and changes no segment.
    fn stage(
        &self,
        dir: &HeldDir,
        original: &SegmentFile,
        (topic_id, reason): (Uuid, SetAsideReason),
        set_aside: &mut Vec<SetAside>,
    ) -> Result<Split, LogError> {
        let (disk, base) = (&*self.disk, original.base_offset);
        let losses: Vec<&Loss> = self.losses_in(base).filter(|loss| !loss.bytes.is_empty()).collect();
        let kept_bytes = losses.first().map_or(original.size, |loss| loss.bytes.start);
        let mut split = Split { base, kept_bytes, staged: Vec::new(), kept_aborts: None };
        let ends = losses.iter().skip(1).map(|loss| loss.bytes.start).chain([original.size]);
        let runs = losses.iter().zip(ends).map(|(loss, end)| (loss.offsets.end, loss.bytes.end..end));
        let staged = runs.filter(|(_, bytes)| !bytes.is_empty()).try_for_each(|(run_base, bytes)| {
            split.staged.push((run_base, bytes.end - bytes.start));
            stage_run(dir, original, run_base, bytes)
        });
        let copied = staged.and_then(|()| {
            split.kept_aborts = self.stage_txn_indexes(dir, &split)?;
            losses.iter().try_for_each(|loss| {
                let mut writer = SetAsideWriter::new(disk, &self.dir, topic_id, reason, loss.offsets.start)?;
                writer.copy(&*original.file, loss.bytes.clone(), 0)?;
                set_aside.extend(writer.finish());
                Ok(())
            })
        });
        if copied.is_err() {
            split.staged.iter().try_for_each(|(run_base, _)| dir.remove_if_there(&staged_name(*run_base)))?;
        }
        Ok(copied.map(|()| split)?)
    }

    /// Makes the file complete and durable. Recovery would write it again, but not for the runs that now end below the recovery point.
    fn complete_txn_index(&self, dir: &HeldDir, base: Offset) -> Result<AbortedIndex, DiskError> {
        let stored = read_index(&*self.disk, &name::path(&self.dir, base, name::TXN_INDEX))?;
        let end = self.segments.iter().copied().find(|next| *next > base);
        // The last segment's file may be from before a truncation.
        let is_current = |entry: &&IndexEntry| {
            let marker = entry.transaction.last_offset;
            self.segments.last() != Some(&base) || self.losses.iter().any(|loss| loss.offsets.contains(&marker))
        };
        let replayed = self.replayed_aborts.get(base..end.unwrap_or(name::OFFSET_MAX));
        let aborted = AbortedIndex::new(stored.iter().filter(is_current).chain(replayed).copied().collect());
        if !(stored.is_empty() && aborted.all().is_empty()) {
            dir.replace(&name::file(base, name::TXN_INDEX), &encode(aborted.all()))?;
        }
        Ok(aborted)
    }

    /// Gives each run the entries of its markers, and returns those that stay if they are not all.
    fn stage_txn_indexes(&self, dir: &HeldDir, split: &Split) -> Result<Option<Vec<u8>>, DiskError> {
        let (aborted, mut end) = (self.complete_txn_index(dir, split.base)?, name::OFFSET_MAX);
        for (base, _) in split.staged.iter().rev().filter(|(base, _)| *base > split.base) {
            let path = name::path(&self.dir, *base, name::TXN_INDEX);
            let file = save_index(&*self.disk, &path, aborted.get(*base..end))?;
            file.map_or(Ok(()), |file| file.sync_data()).context("sync", &path)?;
            end = *base;
        }
        let kept = aborted.get(split.base..end);
        Ok((kept.len() < aborted.all().len()).then(|| encode(kept)))
    }

    /// Needs no space.
    fn commit(&self, dir: &HeldDir, original: &SegmentFile, split: &Split) -> Result<(), LogError> {
        let path = name::path(&self.dir, split.base, name::LOG);
        let deletion = Cause::Copied.permit(split.base..name::OFFSET_MAX, &self.dir)?;
        // They have the old positions.
        remove_indexes(dir, split.base)?;
        dir.sync()?;
        for (base, _) in split.staged.iter().rev() {
            deletion.replace(dir, &staged_name(*base), &name::file(*base, name::LOG))?;
            dir.sync()?;
        }
        // Stray bytes at the very beginning leave a run that has taken the original's name.
        if split.staged.first().is_none_or(|(base, _)| *base > split.base) {
            let truncated = deletion.truncate(&*original.file, split.kept_bytes);
            truncated.and_then(|()| sync_segment_file(&*original.file)).context("truncate", &path)?;
        }
        // An entry in two files counts once, and a segment without indexes is only slower.
        if let Some(kept) = &split.kept_aborts {
            let replaced = dir.replace(&name::file(split.base, name::TXN_INDEX), kept);
            replaced.or_else(|error| if error.is_no_space() { Ok(()) } else { Err(error) })?;
        }
        for (base, _) in split.segments() {
            let indexed = self.open(base).and_then(|file| write_indexes(&self.disk, &self.dir, &file));
            match indexed.context("index", &name::path(&self.dir, base, name::LOG)) {
                Err(error) if error.is_no_space() => remove_indexes(dir, base)?,
                indexed => indexed?,
            }
        }
        Ok(dir.sync()?)
    }
}

fn remove_indexes(dir: &HeldDir, base: Offset) -> Result<(), DiskError> {
    [name::INDEX, name::TIME_INDEX].iter().try_for_each(|suffix| dir.remove_if_there(&name::file(base, suffix)))
}

impl Split {
    /// The base offsets and sizes of the segments that take the original's place.
    fn segments(&self) -> impl Iterator<Item = (Offset, u64)> {
        let is_replaced = self.staged.first().is_some_and(|(base, _)| *base == self.base);
        (!is_replaced).then_some((self.base, self.kept_bytes)).into_iter().chain(self.staged.iter().copied())
    }
}

impl Log {
    /// Turns the damage that a survey of this log has found into holes. Copies up to one segment for each that is damaged.
    pub fn isolate(&mut self, plan: &RepairPlan, now: WallMillis) -> Result<Isolation, LogError> {
        // Only that survey holds the segments, which tell whether it is outdated.
        assert!(plan.active_segment.is_some(), "an open log is repaired by a survey of its reader");
        self.check_online()?;
        if self.is_compacting || plan.dir != *self.dir() || plan.surveyed.iter().any(|segment| segment.is_retired()) {
            return Ok(Isolation::Outdated);
        }
        self.discard_checkpoint()?;
        let last = plan.damaged.iter().copied().chain(plan.unreadable.iter().map(|offsets| offsets.start)).max();
        if last == Some(self.active.segment.base_offset) {
            self.close_damaged_segment(now).map_err(|error| self.storage_failed(error))?;
            return Ok(Isolation::Outdated);
        }
        if last.is_some() && last == plan.active_segment {
            // It has grown since.
            return Ok(Isolation::Outdated);
        }
        if let [batch] = plan.wrong_epochs[..] {
            let corrected = plan.correct_epoch(&batch);
            corrected.map_err(|error| self.storage_failed(error))?;
            self.reader.suspects.lock().remove(&batch.segment);
        }
        for base in &plan.damaged {
            if !self.release_closed(*base)? {
                return Ok(Isolation::Outdated);
            }
            self.split(plan, *base)?;
            self.update_after_split(now);
        }
        Ok(Isolation::Done)
    }

    /// Makes sure that the journal never writes into this closed segment again; `false` while a sync that may cover it is under way.
    pub(super) fn release_closed(&self, base: Offset) -> Result<bool, LogError> {
        let is_synced = {
            let view = self.reader.view.read();
            view.segments
                .get(view.segment_index(base) + 1)
                .is_some_and(|next| next.base_offset <= self.dirty.durable_state_end(view.synced))
        };
        if self.is_syncing() && !is_synced {
            return Ok(false);
        }
        self.release_journal(base).map(|()| true)
    }

    /// As a roll, but the damaged file is neither read nor changed.
    fn close_damaged_segment(&mut self, now: WallMillis) -> Result<(), DiskError> {
        let (end, dir) = (self.log_end(), Arc::clone(self.dir()));
        if self.active.segment.size() == 0 {
            // Only its file can be missing.
            let segment = Arc::new(Segment::create(self.disk(), &dir, end).context("create a segment in", &dir)?);
            let mut view = self.reader.view.write();
            view.segments.pop().into_iter().for_each(|missing| missing.retire());
            view.segments.push(Arc::clone(&segment));
            self.active = Active::new(segment, now);
            self.dirty.name_changed();
            return Ok(());
        }
        self.sync_names()?;
        let derived = self.save_txn_index()?.into_iter().collect();
        self.begin_segment(end, Finished { batches: self.active.segment.file().ok(), derived }, &Undo::new(), now)
    }

    fn split(&mut self, plan: &RepairPlan, base: Offset) -> Result<(), LogError> {
        self.load_aborts(Offset::ZERO..name::OFFSET_MAX)?;
        let (disk, path) = (Arc::clone(self.disk()), name::path(self.dir(), base, name::LOG));
        let dir = HeldDir::open(&*disk, self.dir())?;
        if disk.file_len(&path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            Segment::create(&disk, self.dir(), base).context("create", &path)?;
        }
        let original = plan.open(base).context("open", &path)?;
        if plan.sizes.get(&base) != Some(&original.size) {
            let error = io::Error::other("its size has changed while it was being repaired");
            return Err(DiskError::new("repair", &path, error).into());
        }
        plan.check_room(self.config.disk_reserve_bytes, &original)?;
        let mut file = self.reader.view.read().holes_file();
        for hole in plan.losses_in(base).filter_map(Loss::hole) {
            file.insert(super::Hole { is_tail: hole.offsets.end == self.log_end(), ..hole });
        }
        file.save(&*disk, self.dir())?;
        if !self.is_syncing() {
            // Otherwise they are durable already. Recovery would not see those of the runs that end below the recovery point.
            let epochs = self.reader.view.read().epochs.to_text();
            dir.replace(name::EPOCH_CHECKPOINT, epochs.as_bytes())?;
        }
        let split =
            plan.stage(&dir, &original, (self.reader.topic_id, SetAsideReason::Damaged), &mut self.set_aside)?;
        if let Err(error) = awaiting_descriptors(|| plan.commit(&dir, &original, &split)) {
            // Half done: the segments in memory no longer match the files. Opening the log again finishes it.
            match error.is_no_space() || error.is_damage() {
                true => self.set_alone_offline(&error.to_string()),
                false => self.set_offline(&error.to_string()),
            }
            return Err(error);
        }
        let segments = split.segments().map(|(base, size)| Arc::new(Segment::existing(&disk, self.dir(), base, size)));
        self.publish_segments(segments.collect(), file.holes);
        Ok(())
    }

    /// Shows readers closed segments, in place of one with the first base offset, and the holes that the log has with them.
    pub(super) fn publish_segments(&mut self, segments: Vec<Arc<Segment>>, holes: Vec<super::Hole>) {
        let base = segments[0].base_offset;
        let place = self.reader.view.read().segments.binary_search_by_key(&base, |segment| segment.base_offset);
        self.replace_segments(place.map_or_else(|index| index..index, |index| index..index + 1), segments, holes);
    }

    /// The same, in place of the segments at these indexes.
    pub(super) fn replace_segments(
        &mut self,
        place: Range<usize>,
        segments: Vec<Arc<Segment>>,
        holes: Vec<super::Hole>,
    ) {
        assert!(!self.is_compacting, "a repair replaces no segment during a compaction");
        let base = {
            let mut view = self.reader.view.write();
            let base = segments.first().unwrap_or_else(|| &view.segments[place.start]).base_offset;
            view.segments.splice(place, segments).for_each(|replaced| replaced.retire());
            // Until the caller has looked at the transactions, any of them may be undecided.
            view.unknown.outcomes = Vec::from_iter(holes.last().map(|last| Offset::ZERO..last.offsets.end));
            view.continuity.missing = holes;
            view.forget_places();
            view.compactions += 1;
            base
        };
        // An id must not outlive its record, or the event would be dropped when it is sent again.
        if let Some(dedup) = &mut self.dedup {
            dedup.rewind(base);
        }
        self.reader.forget_hints();
        self.reader.suspects.lock().remove(&base);
        self.is_changed = true;
    }
}

/// The name of a segment while it is written.
pub(super) fn staged_name(base: Offset) -> String {
    name::file(base, &format!("{}{}", name::LOG, name::REPAIRED))
}

fn stage_run(dir: &HeldDir, original: &SegmentFile, base: Offset, bytes: Range<u64>) -> Result<(), DiskError> {
    let target = dir.create(&staged_name(base))?;
    let copied = copy_range(&*original.file, bytes, &*target, 0).and_then(|()| target.sync_data());
    copied.context("write", &dir.path(&staged_name(base)))
}

/// Writes and syncs the offset index and the time index of a closed segment.
pub(super) fn write_indexes(disk: &Arc<dyn Disk>, dir: &Arc<Path>, file: &SegmentFile) -> io::Result<()> {
    let segment = Arc::new(Segment::without_indexes(disk, dir, file.base_offset, file.size));
    let mut active = Active::new(Arc::clone(&segment), WallMillis(0));
    let mut batches = IntactBatches::from(file, 0);
    while let Some(IntactBatch { position, header, .. }) = batches.next()? {
        active.index(&header, position, INDEX_INTERVAL_BYTES);
    }
    active.index_time();
    segment.offset_index.finish()?.sync_data()?;
    segment.time_index.finish()?.sync_data()
}
