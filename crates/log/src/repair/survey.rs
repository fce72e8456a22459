//! Reads segments with their checksums, and finds the offsets that have no intact batch. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_disk::Disk;
use stream_types::{LeaderEpoch, Offset, ProducerId};

use super::accept::LostTransaction;
use super::{Hole, HolesFile, markers_in};
use crate::derive::{Derivation, EpochRuns, Listing, Source};
use crate::error::{Context, LogError, is_unreadable};
use crate::files::leader_epochs::Epochs;
use crate::files::name;
use crate::files::offset_file::OffsetFile;
use crate::integrity::gaps;
use crate::integrity::intact_batches::{IntactBatch, Limits, PlacedBatches};
use crate::integrity::torn_write::SegmentFile;
use crate::integrity::verify_reads::{RangeError, check_epoch};
use crate::log::Recovery;
use crate::read::reader::LogReader;
use crate::segment::Segment;
use crate::transaction::{AbortedIndex, load_indexes};

/// Consecutive offsets without an intact batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Loss {
    /// Empty if only stray bytes go, or if nothing says how many records they held.
    pub offsets: Range<Offset>,
    /// The segment's file, unless that is missing.
    pub segment: Option<PathBuf>,
    /// The damaged part of that file; empty if the bytes are missing.
    pub bytes: Range<u64>,
    /// Those whose markers it may have held. Only [`RepairPlan::of`] looks for them.
    pub transactions: Vec<LostTransaction>,
    pub(super) is_tail: bool,
    markers: Option<Vec<ProducerId>>,
    lacks_epochs: bool,
    /// The segment that it is in, or follows.
    base: Option<Offset>,
}

/// A batch whose leader epoch contradicts the log's epochs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WrongEpoch {
    /// Its base offset.
    pub offset: Offset,
    pub(super) segment: Offset,
    pub(super) position: u64,
    found: LeaderEpoch,
    pub(super) expected: LeaderEpoch,
}

/// The damage that a survey has found.
#[derive(Debug)]
pub struct RepairPlan {
    /// In the order of their offsets.
    pub losses: Vec<Loss>,
    /// The offsets of an open log's segments that the disk cannot read. That may pass, so they stay until they can be replaced.
    pub unreadable: Vec<Range<Offset>>,
    /// The records of the intact batches.
    pub kept_records: u64,
    /// The offset of the next record.
    pub log_end: Offset,
    /// Whether `leader-epoch-checkpoint` is damaged, and is written from the batches.
    pub rebuilds_epochs: bool,
    /// Batches that are intact but for their leader epoch, which no checksum covers. They get the one of the checkpoint.
    pub wrong_epochs: Vec<WrongEpoch>,
    /// A segment in which a read has met damage was deleted before this survey.
    pub has_deleted_suspect: bool,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: Arc<Path>,
    pub(super) recovery: Recovery,
    pub(super) segments: Vec<Offset>,
    /// The segments that have to be split.
    pub(super) damaged: Vec<Offset>,
    /// The sizes of their files.
    pub(super) sizes: BTreeMap<Offset, u64>,
    /// Of an open log: the segments that were read, and the one that was written to.
    pub(super) surveyed: Vec<Arc<Segment>>,
    pub(super) active_segment: Option<Offset>,
    pub(super) listed: HolesFile,
    /// Of a log that is not open: the aborts of the damaged segments, as their batches have them.
    pub(super) replayed_aborts: AbortedIndex,
    /// Of such a log too: what `leader-epoch-checkpoint` should contain.
    pub(super) epoch_checkpoint: String,
    stored_epochs: Epochs,
    epoch_runs: EpochRuns,
    /// See [`Limits::gap_limit`].
    gap_limit: Offset,
}

impl Loss {
    /// Whether it has any of these offsets.
    pub fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.hole().is_some_and(|hole| hole.overlaps(offsets))
    }

    fn cross(&mut self, derivation: &mut Derivation) -> Result<(), LogError> {
        if let Some(hole) = self.hole() {
            self.transactions = derivation.cross(&hole)?;
        }
        Ok(())
    }

    pub(super) fn hole(&self) -> Option<Hole> {
        let Loss { is_tail, markers, lacks_epochs, offsets, .. } = self.clone();
        let hole = Hole { is_tail, markers, lacks_epochs, ..Hole::at(offsets) };
        (!self.offsets.is_empty()).then_some(hole)
    }
}

impl RepairPlan {
    /// Reads the whole log in `dir`, which is not open. The journal has to be replayed before.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn of(disk: Arc<dyn Disk>, dir: &Path, recovery: Recovery) -> Result<RepairPlan, LogError> {
        let segments = name::segments(&disk.list(dir).context("list", dir)?);
        let compacted_end = OffsetFile::new(name::COMPACTED_END);
        compacted_end.load(&*disk, dir)?;
        let known_gaps_end = recovery.extent.map_or(recovery.first_dirty, |extent| extent.gaps_end);
        let legal_end = compacted_end.get().max(known_gaps_end);
        let gaps_end = legal_end.max(recovery.log_start);
        let start = segments.first().copied().unwrap_or(recovery.log_start);
        let stored_epochs = Epochs::load(&*disk, dir);
        let mut plan = RepairPlan {
            rebuilds_epochs: stored_epochs.as_ref().is_err_and(LogError::is_damage),
            stored_epochs: stored_epochs.unwrap_or_default(),
            listed: HolesFile::load(&*disk, dir)?,
            segments: segments.clone(),
            gap_limit: legal_end.max(recovery.first_dirty).max(gaps::last_gap_end(&*disk, dir)?),
            recovery,
            ..RepairPlan::new(disk, dir.into(), start)
        };
        let missing = recovery.extent.and_then(|extent| extent.missing_before(start, recovery.log_start));
        let listed = plan.listed_before(start).filter(|hole| hole.offsets.end > recovery.log_start);
        if let Some(missing) =
            missing.filter(|missing| missing.end > compacted_end.get()).or(listed.map(|hole| hole.offsets))
        {
            plan.log_end = missing.start.min(start);
            plan.lose(start, None, 0..0);
        }
        let known_end = recovery.recovery_point.max(recovery.high_watermark);
        for (index, base) in segments.iter().enumerate() {
            let next_base = segments.get(index + 1).copied();
            let path = name::path(dir, *base, name::LOG);
            plan.open(*base).and_then(|file| plan.survey(&file, next_base, known_end)).read_context(&path)?;
            let is_lost =
                |next: &Offset| *next > plan.log_end && (*next > gaps_end || plan.listed_before(*next).is_some());
            if let Some(next_base) = next_base.filter(is_lost) {
                plan.lose(next_base, None, 0..0);
            }
        }
        if recovery.recovery_point > plan.log_end.max(gaps_end) {
            plan.lose(known_end, None, 0..0);
        }
        let (log_end, last_segment) = (plan.log_end, segments.last().copied());
        if let Some(last) = plan.losses.last_mut().filter(|last| last.offsets.end == log_end) {
            last.is_tail |= last_segment.is_none_or(|base| base < log_end);
        }
        plan.derive_epochs();
        plan.find_transactions()?;
        Ok(plan)
    }

    fn new(disk: Arc<dyn Disk>, dir: Arc<Path>, start: Offset) -> RepairPlan {
        RepairPlan {
            losses: Vec::new(),
            unreadable: Vec::new(),
            kept_records: 0,
            log_end: start,
            rebuilds_epochs: false,
            wrong_epochs: Vec::new(),
            has_deleted_suspect: false,
            disk,
            dir,
            recovery: Recovery::default(),
            segments: Vec::new(),
            damaged: Vec::new(),
            sizes: BTreeMap::new(),
            surveyed: Vec::new(),
            active_segment: None,
            listed: HolesFile::default(),
            replayed_aborts: AbortedIndex::default(),
            epoch_checkpoint: String::new(),
            stored_epochs: Epochs::default(),
            epoch_runs: EpochRuns::default(),
            gap_limit: Offset::ZERO,
        }
    }

    /// Whether there is nothing to repair.
    pub fn is_empty(&self) -> bool {
        let are_batches_intact = self.losses.is_empty() && self.damaged.is_empty() && self.unreadable.is_empty();
        are_batches_intact && self.wrong_epochs.is_empty() && !self.rebuilds_epochs
    }

    /// Whether [`RepairPlan::isolate`] has more to do than it has done before.
    pub fn changes_files(&self) -> bool {
        let is_listed = |hole: Hole| self.listed.holes.contains(&hole) && self.segments.contains(&hole.offsets.end);
        self.is_repairable() || self.rebuilds_epochs || !self.losses.iter().filter_map(Loss::hole).all(is_listed)
    }

    /// Of an open log: whether ranges or one header explain the damage. If many epochs differ, the log's own may be the wrong ones.
    pub fn is_repairable(&self) -> bool {
        !self.damaged.is_empty() || !self.unreadable.is_empty() || self.wrong_epochs.len() == 1
    }

    pub(super) fn open(&self, base_offset: Offset) -> io::Result<SegmentFile> {
        let file = self.disk.open(&name::path(&self.dir, base_offset, name::LOG))?;
        Ok(SegmentFile { size: file.len()?, file, base_offset })
    }

    pub(super) fn losses_in(&self, base: Offset) -> impl Iterator<Item = &Loss> {
        self.losses.iter().filter(move |loss| loss.base == Some(base))
    }

    /// The hole that an earlier repair has left before this segment.
    fn listed_before(&self, base: Offset) -> Option<Hole> {
        self.listed.holes.iter().find(|hole| hole.offsets.start < base && base <= hole.offsets.end).cloned()
    }

    fn lose(&mut self, end: Offset, segment: Option<&SegmentFile>, bytes: Range<u64>) {
        assert_eq!(segment.is_none(), bytes.is_empty(), "a loss names a file exactly if it has damaged bytes");
        assert!(segment.is_none_or(|segment| bytes.end <= segment.size), "damaged bytes are within the surveyed size");
        let offsets = self.log_end..end.max(self.log_end);
        self.log_end = offsets.end;
        let lacks_epochs = self.listed.holes.iter().any(|hole| hole.lacks_epochs && hole.overlaps(&offsets));
        let listed = self.listed_before(offsets.end).filter(|hole| hole.offsets.start <= offsets.start);
        let markers = segment.and_then(|segment| markers_in(segment, bytes.clone(), offsets.clone()));
        let base = segment.map(|segment| segment.base_offset);
        self.losses.push(Loss {
            offsets,
            segment: base.map(|base| name::path(&self.dir, base, name::LOG)),
            bytes,
            transactions: Vec::new(),
            is_tail: listed.as_ref().is_some_and(|hole| hole.is_tail),
            markers: markers.or(listed.and_then(|hole| hole.markers)),
            lacks_epochs,
            base,
        });
        if let Some(segment) = segment {
            self.note_damaged(segment.base_offset, segment.size);
        }
    }

    fn note_damaged(&mut self, base: Offset, size: u64) {
        if self.sizes.insert(base, size).is_none() {
            self.damaged.push(base);
        }
    }

    /// The batches of a segment from `start` on. The log reaches at least to `known_end`.
    fn batches<'a>(
        &self,
        segment: &'a SegmentFile,
        start: Offset,
        next_segment: Option<Offset>,
        known_end: Offset,
    ) -> PlacedBatches<'a> {
        let limits = Limits { next_segment, log_end: known_end, gap_limit: self.gap_limit };
        PlacedBatches::new(segment, start, limits).with_checkpoints(self.recovery)
    }

    fn survey(&mut self, segment: &SegmentFile, next_segment: Option<Offset>, known_end: Offset) -> io::Result<()> {
        self.log_end = self.log_end.max(segment.base_offset);
        let mut batches = self.batches(segment, self.log_end, next_segment, known_end);
        loop {
            let (damage, batch) = batches.next()?;
            if let Some(damage) = damage {
                self.lose(damage.offsets.end, Some(segment), damage.bytes);
            }
            let Some(IntactBatch { position, header, .. }) = batch else { return Ok(()) };

            if let Err(RangeError::WrongEpoch { offset, found, expected }) =
                check_epoch(&header, self.stored_epochs.epoch_of(header.last_offset()))
            {
                self.wrong_epochs.push(WrongEpoch { offset, segment: segment.base_offset, position, found, expected });
            }

            // Nothing repairs the batches below the log start, so their damage adds up.
            if header.next_offset() > self.recovery.log_start {
                self.epoch_runs.add(&header);
            }
            self.kept_records += u64::try_from(header.record_count).unwrap_or(0);
            self.log_end = header.next_offset();
        }
    }

    /// Decides whether the file or the batches are wrong where they differ. An open log knows its epochs.
    fn derive_epochs(&mut self) {
        let offsets = self.recovery.log_start..self.log_end;
        let derived = self.epoch_runs.derive(&self.stored_epochs, self.recovery.extent, offsets, false);

        // That the file lacks the latest epochs is no damage.
        let last_stored = self.stored_epochs.entries().last().copied();
        for batch in std::mem::take(&mut self.wrong_epochs) {
            let expected = derived.epochs.epoch_of(batch.offset).unwrap_or(batch.expected);
            if expected != batch.found {
                self.wrong_epochs.push(WrongEpoch { expected, ..batch });
            } else if last_stored.is_some_and(|last| batch.offset < last.start_offset || batch.found < last.epoch) {
                self.rebuilds_epochs = true;
            }
        }

        // The file that is written now may match the extent, and still lack the epochs that began in a hole.
        for loss in &mut self.losses {
            loss.lacks_epochs |= !derived.confirms(&loss.offsets);
        }
        self.epoch_checkpoint = derived.epochs.to_text_without(derived.unconfirmed);
    }

    /// Derives the state from the intact batches up to the last loss, to see which transactions are open at each.
    fn find_transactions(&mut self) -> Result<(), LogError> {
        let Some(first) = self.segments.first().copied().filter(|_| !self.losses.is_empty()) else { return Ok(()) };
        let mut derivation = Derivation::new(self.source(first)?);
        let mut lacks_tiered_transactions = !derivation.load_snapshot(first)? && self.recovery.log_start < first;

        let known_end = self.recovery.recovery_point.max(self.recovery.high_watermark);
        let mut losses = std::mem::take(&mut self.losses);
        let mut ahead = losses.iter_mut().peekable();
        let last_damaged = self.damaged.last().copied();
        for (index, base) in self.segments.iter().enumerate() {
            if ahead.peek().is_none() && Some(*base) > last_damaged {
                break;
            }

            // Only a snapshot has the transactions that began in the tier.
            let is_before_loss = ahead.peek().is_some_and(|loss| loss.offsets.start >= *base);
            if lacks_tiered_transactions && *base > first && is_before_loss {
                lacks_tiered_transactions = !derivation.load_snapshot(*base)?;
            }

            let path = name::path(&self.dir, *base, name::LOG);
            let segment = self.open(*base).context("open", &path)?;
            let next_segment = self.segments.get(index + 1).copied();
            let mut batches = self.batches(&segment, derivation.end.max(*base), next_segment, known_end);
            while let (_, Some(IntactBatch { header, marker, .. })) = batches.next().read_context(&path)? {
                while let Some(loss) = ahead.next_if(|loss| loss.offsets.end <= header.base_offset) {
                    loss.cross(&mut derivation)?;
                }
                derivation.apply(&header, marker);
            }
        }
        ahead.try_for_each(|loss| loss.cross(&mut derivation))?;

        self.losses = losses;
        self.replayed_aborts = derivation.transactions.aborted;
        Ok(())
    }

    /// The evidence beside the segments, which this survey reads itself.
    fn source(&self, start: Offset) -> Result<Source, LogError> {
        let (disk, dir) = (&*self.disk, &self.dir);
        let entries = disk.list(dir).context("list", dir)?;
        let names = entries.iter().filter_map(|entry| name::parse(&entry.name));
        let indexed: Vec<Offset> = names.filter(|(_, it)| *it == name::TXN_INDEX).map(|(base, _)| base).collect();
        let horizon = OffsetFile::new(name::TOMBSTONE_HORIZON);
        Ok(Source {
            aborted: load_indexes(disk, dir, &indexed)?.all().to_vec(),
            tombstone_horizon: horizon.load(disk, dir).map_or(name::OFFSET_MAX, |()| horizon.get()),
            ..Source::new(&self.disk, dir, Listing::of(entries.iter().map(|entry| &entry.name)), start)
        })
    }
}

impl LogReader {
    /// Reads the segments in which reads have met damage. Holes are not reported again. Does not hold up the log.
    ///
    /// # Errors
    /// When the disk refuses for another reason than damage.
    pub fn survey_suspects(&self) -> Result<RepairPlan, LogError> {
        let suspects = std::mem::take(&mut *self.suspects.lock());
        self.survey_where(Some(&suspects)).inspect_err(|_| self.suspects.lock().extend(&suspects))
    }

    /// The same for all segments.
    pub fn survey_all(&self) -> Result<RepairPlan, LogError> {
        self.survey_where(None)
    }

    fn survey_where(&self, suspects: Option<&BTreeSet<Offset>>) -> Result<RepairPlan, LogError> {
        let view = self.view.read();
        let (segments, end, log_start) = (view.segments.clone(), view.end, view.log_start);
        let first_kept = segments.get(view.segment_index(log_start)).map(|segment| segment.base_offset);
        let mut plan = RepairPlan {
            has_deleted_suspect: suspects.and_then(BTreeSet::first).is_some_and(|first| Some(*first) < first_kept),
            stored_epochs: view.epochs.clone(),
            active_segment: Some(end.segment),
            listed: view.holes_file(),
            gap_limit: self.gap_limit(&view),
            ..RepairPlan::new(Arc::clone(&self.disk), Arc::clone(&view.dir), Offset::ZERO)
        };
        drop(view);
        for (index, segment) in segments.iter().enumerate() {
            let (base, next_base) = (segment.base_offset, segments.get(index + 1).map(|next| next.base_offset));
            if suspects.is_some_and(|suspects| !suspects.contains(&base))
                || next_base.is_some_and(|next| next <= log_start)
            {
                continue;
            }
            let (size, next) = next_base.map_or((end.position, end.offset), |next| (segment.size(), next));
            let found = (plan.losses.len(), plan.wrong_epochs.len());
            plan.log_end = base;
            // The scrub reads by name and past the page cache, where the damage may not show yet.
            let file = if suspects.is_some() { self.disk.open_uncached(&segment.log_path()) } else { segment.file() };
            let surveyed = file.and_then(|file| {
                let len = file.len()?;
                // The active segment may be longer by now.
                let size = if next_base.is_some() { len } else { len.min(size) };
                plan.survey(&SegmentFile { file, base_offset: base, size }, next_base, end.offset).map(|()| len)
            });
            match surveyed {
                Ok(len) => {
                    // A split lists the holes of the whole segment again, also the one behind its last batch.
                    let has_hole = plan.damaged.last() == Some(&base) && plan.listed_before(next).is_some();
                    let lacks_offsets = next_base.is_some() && !self.is_accounted_for(base, plan.log_end);
                    if len < size || has_hole || lacks_offsets {
                        plan.lose_rest(base, len, next);
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound && segment.file().is_err() => {
                    plan.lose_rest(base, 0, next);
                }
                // A removed file that is still open is served until it is replaced.
                Err(error) if is_unreadable(&error) || error.kind() == io::ErrorKind::NotFound => {
                    plan.losses.truncate(found.0);
                    plan.damaged.retain(|damaged| *damaged != base);
                    plan.unreadable.push(base..next);
                }
                Err(error) => return Err(error).read_context(&segment.log_path())?,
            }
            let is_damaged = plan.damaged.last() == Some(&base) || plan.unreadable.last() == Some(&(base..next));
            if is_damaged || plan.wrong_epochs.len() > found.1 {
                plan.surveyed.push(Arc::clone(segment));
                // Until it is repaired, so that a retry need not read the whole log.
                self.suspects.lock().insert(base);
            }
        }
        // `Log::isolate` could not tell otherwise that one of them was replaced since.
        assert!(plan.damaged.len() + plan.unreadable.len() <= plan.surveyed.len(), "a plan holds each damaged segment");
        Ok(plan)
    }
}

impl RepairPlan {
    /// An open log's segment has only `len` bytes left, or no file, and should reach to `end`.
    fn lose_rest(&mut self, base: Offset, len: u64, end: Offset) {
        if self.log_end < end {
            self.lose(end, None, 0..0);
            self.losses.last_mut().into_iter().for_each(|loss| loss.base = Some(base));
        }
        self.note_damaged(base, len);
    }
}
