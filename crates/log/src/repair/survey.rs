//! Reads segments with their checksums, and finds the offsets that have no intact batch. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_codec::batch::{Attributes, BatchHeader, CHECKSUMMED_AT, HEADER_BYTES, check_checksum};
use stream_types::{LeaderEpoch, Offset, ProducerId, Sequence, WallMillis};

use super::accept::{LostTransaction, TransactionFate, lost_transactions};
use super::{Hole, HolesFile};
use crate::damage::SegmentFile;
use crate::disk::{Disk, read_up_to};
use crate::epoch::Epochs;
use crate::error::{Context, LogError, is_unreadable};
use crate::extent::Extent;
use crate::log::Recovery;
use crate::name;
use crate::offset_file::OffsetFile;
use crate::producer::{Replay, Snapshots, list_snapshots};
use crate::reader::LogReader;
use crate::scan::{Scanner, Step, WALK_CHUNK_BYTES};
use crate::segment::Segment;
use crate::transaction::{AbortedIndex, load_indexes};
use crate::verify::{RangeError, check_epoch};

/// No transaction marker is larger.
const MARKER_BYTES_MAX: usize = 128;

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
    /// As the batches have them.
    pub(super) epochs: Epochs,
    do_epochs_ascend: bool,
    /// As the next start will have them.
    pub(super) stored_epochs: Epochs,
}

impl Loss {
    /// Whether it has any of these offsets.
    pub fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.hole().is_some_and(|hole| hole.overlaps(offsets))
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
        let gaps_end = compacted_end.get().max(known_gaps_end).max(recovery.log_start);
        let start = segments.first().copied().unwrap_or(recovery.log_start);
        let stored_epochs = Epochs::load(&*disk, dir);
        let mut plan = RepairPlan {
            rebuilds_epochs: stored_epochs.as_ref().is_err_and(LogError::is_damage),
            stored_epochs: stored_epochs.unwrap_or_default(),
            listed: HolesFile::load(&*disk, dir)?,
            segments: segments.clone(),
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
            plan.open(*base).and_then(|file| plan.survey(&file, next_base, known_end)).context("read", &path)?;
            let is_lost =
                |next: &Offset| *next > plan.log_end && (*next > gaps_end || plan.listed_before(*next).is_some());
            if let Some(next_base) = next_base.filter(is_lost) {
                plan.lose(next_base, None, 0..0);
            }
        }
        // Batches that agree with each other outweigh the checkpoint, and so does one if the extent contradicts that too.
        let is_doubted = |it: Extent| it.crc_of_epochs(&plan.stored_epochs, recovery.log_start) != it.epochs_crc;
        if plan.wrong_epochs.len() > usize::from(!recovery.extent.is_some_and(is_doubted)) && plan.do_epochs_ascend {
            (plan.rebuilds_epochs, plan.wrong_epochs, plan.stored_epochs) = (true, Vec::new(), plan.epochs.clone());
        }
        if recovery.recovery_point > plan.log_end.max(gaps_end) {
            plan.lose(known_end, None, 0..0);
        }
        let (log_end, last_segment) = (plan.log_end, segments.last().copied());
        if let Some(last) = plan.losses.last_mut().filter(|last| last.offsets.end == log_end) {
            last.is_tail |= last_segment.is_none_or(|base| base < log_end);
        }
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
            epochs: Epochs::default(),
            do_epochs_ascend: true,
            stored_epochs: Epochs::default(),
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
        let markers = segment.and_then(|segment| {
            markers_in(segment, bytes.clone(), offsets.clone()).or_else(|| lone_marker(segment, &bytes, &offsets))
        });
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

    fn survey(&mut self, segment: &SegmentFile, next_base: Option<Offset>, known_end: Offset) -> io::Result<()> {
        let base = segment.base_offset;
        self.log_end = self.log_end.max(base);
        let (mut position, mut damaged_from) = (0, None);
        let mut batches = IntactBatches::from(segment, 0);
        let mut current = batches.next()?;
        while let Some((at, header)) = current {
            current = batches.next()?;
            if at > position {
                damaged_from.get_or_insert(position);
            }
            position = at + header.size() as u64;
            // The checksum does not cover the base offset. One that is too high runs into the next batch or segment.
            let limit = current.map(|(_, next)| next.base_offset).or(next_base).or(Some(known_end));
            let limit = limit.filter(|limit| *limit > self.log_end);
            let has_jumped =
                header.base_offset > self.log_end && limit.is_some_and(|limit| limit < header.next_offset());
            // An interrupted split has copied it to the next segment already.
            let is_copied = damaged_from.is_some() && next_base.is_some_and(|next| header.base_offset >= next);
            if header.base_offset < self.log_end || has_jumped || is_copied {
                damaged_from.get_or_insert(at);
                continue;
            }
            if let Some(from) = damaged_from.take() {
                self.lose(header.base_offset, Some(segment), from..at);
            }
            self.compare_epoch(base, at, &header);
            self.epochs.assign(header.partition_leader_epoch, header.base_offset);
            self.kept_records += u64::try_from(header.record_count).unwrap_or(0);
            self.log_end = header.next_offset();
        }
        if let Some(from) = damaged_from.or((position < segment.size).then_some(position)) {
            self.lose(next_base.unwrap_or(known_end), Some(segment), from..segment.size);
        }
        Ok(())
    }

    fn compare_epoch(&mut self, segment: Offset, position: u64, header: &BatchHeader) {
        self.do_epochs_ascend &= self.epochs.latest() <= Some(header.partition_leader_epoch);
        // The checkpoint may lack the latest epochs. An open log knows them all.
        let is_latest = self.stored_epochs.entries().last().is_none_or(|last| last.start_offset <= header.base_offset);
        let is_contradicted = self.recovery.extent.is_some_and(|extent| extent.contradicts_epoch(header));
        if is_latest && !is_contradicted && self.active_segment.is_none() {
            self.stored_epochs.assign(header.partition_leader_epoch, header.base_offset);
        }
        if let Err(RangeError::WrongEpoch { offset, expected, .. }) =
            check_epoch(header, self.stored_epochs.epoch_of(header.last_offset()))
        {
            self.wrong_epochs.push(WrongEpoch { offset, segment, position, expected });
        }
    }

    /// Replays the intact batches up to the last damaged segment, to see which transactions are open at each.
    fn find_transactions(&mut self) -> Result<(), LogError> {
        let (disk, dir) = (Arc::clone(&self.disk), Arc::clone(&self.dir));
        let Some(first) = self.segments.first().copied().filter(|_| !self.losses.is_empty()) else { return Ok(()) };
        let (offsets, horizon) = (list_snapshots(&*disk, &dir)?, OffsetFile::new(name::TOMBSTONE_HORIZON));
        let tombstone_horizon = horizon.load(&*disk, &dir).map_or(name::OFFSET_MAX, |()| horizon.get());
        let snapshots = Snapshots {
            disk: &*disk,
            dir: &dir,
            offsets: &offsets,
            holes: &[],
            tombstone_horizon,
            promotion_offset: None,
        };
        let names = disk.list(&dir).context("list", &dir)?;
        let indexed =
            names.iter().filter_map(|entry| name::parse(&entry.name)).filter(|(_, it)| *it == name::TXN_INDEX);
        let aborted = load_indexes(&*disk, &dir, &indexed.map(|(base, _)| base).collect::<Vec<_>>())?;
        let mut replay = Replay::new(WallMillis(0));
        replay.producers = snapshots.producers_at(first)?.unwrap_or_default();
        let (mut index, mut position) = (0, 0);
        for number in 0..self.losses.len() {
            let loss = self.losses[number].clone();
            // Between two losses the files have nothing but intact batches.
            while let Some(base) = self.segments.get(index).copied() {
                let is_here = loss.base == Some(base);
                if !is_here && (loss.base.is_some_and(|own| own < base) || base >= loss.offsets.end) {
                    break;
                }
                let path = name::path(&dir, base, name::LOG);
                let segment = self.open(base).context("open", &path)?;
                let end = if is_here { loss.bytes.start } else { segment.size };
                let scanner = Scanner::new(segment.file, position, end, WALK_CHUNK_BYTES);
                replay.walk_batches(scanner, Offset::ZERO..name::OFFSET_MAX).context("read", &path)?;
                if is_here {
                    position = loss.bytes.end;
                    break;
                }
                (index, position) = (index + 1, 0);
            }
            let Some(hole) = loss.hole() else { continue };
            let entries = aborted.get(hole.offsets.start..name::OFFSET_MAX);
            let lost = lost_transactions(&hole, replay.producers.open_transactions(false), entries, snapshots)?;
            for ended in lost.iter().filter(|lost| lost.fate != TransactionFate::LeftOpen) {
                replay.producers.forget_transaction(ended.transaction.producer_id);
            }
            self.losses[number].transactions = lost;
        }
        if let Some(base) = self.segments.get(index).filter(|base| self.damaged.contains(base)) {
            let walked = self.open(*base).and_then(|segment| {
                replay.walk_batches(segment.scanner(position, WALK_CHUNK_BYTES), Offset::ZERO..name::OFFSET_MAX)
            });
            walked.context("read", &name::path(&dir, *base, name::LOG))?;
        }
        self.replayed_aborts = replay.transactions.aborted;
        Ok(())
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
                Ok(len) if len < size => plan.lose_rest(base, len, next),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound && segment.file().is_err() => {
                    plan.lose_rest(base, 0, next);
                }
                // A removed file that is still open is served until it is replaced.
                Err(error) if is_unreadable(&error) || error.kind() == io::ErrorKind::NotFound => {
                    plan.losses.truncate(found.0);
                    plan.damaged.retain(|damaged| *damaged != base);
                    plan.unreadable.push(base..next);
                }
                Err(error) => return Err(error).context("read", &segment.log_path())?,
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

/// The producers of the transaction markers among damaged batches. `None` unless their headers account for every byte and offset, as
/// they do when only records have changed.
fn markers_in(segment: &SegmentFile, bytes: Range<u64>, offsets: Range<Offset>) -> Option<Vec<ProducerId>> {
    let (mut position, mut offset, mut markers) = (bytes.start, offsets.start, Vec::new());
    while position < bytes.end {
        let mut buffer = [0; MARKER_BYTES_MAX];
        let filled = read_up_to(&*segment.file, &mut buffer, position).ok()?;
        let header = BatchHeader::parse(&buffer[..filled]).ok()?;
        if header.base_offset != offset || i64::from(header.record_count) != i64::from(header.last_offset_delta) + 1 {
            return None;
        }
        // One changed bit cannot hide both signs.
        let has_no_sequence = header.attributes.is_transactional() && header.base_sequence == Sequence::NONE;
        if header.attributes.is_control() || has_no_sequence {
            markers.push(producer_of_marker(header, buffer.get(HEADER_BYTES..header.size())?));
        }
        (position, offset) = (position + header.size() as u64, header.next_offset());
    }
    (position == bytes.end && offset == offsets.end).then_some(markers)
}

/// The producer of a single marker whose offset, length, magic or counts have changed.
fn lone_marker(segment: &SegmentFile, bytes: &Range<u64>, offsets: &Range<Offset>) -> Option<Vec<ProducerId>> {
    const ATTRIBUTES_AT: usize = CHECKSUMMED_AT;
    const PRODUCER_ID_AT: usize = 43;
    let mut header = [0; HEADER_BYTES];
    read_up_to(&*segment.file, &mut header, bytes.start).ok()?;
    let attributes = Attributes(i16::from_be_bytes(*header[ATTRIBUTES_AT..].first_chunk()?));
    let is_alone = offsets.end == offsets.start.plus(1)
        && (HEADER_BYTES as u64..=MARKER_BYTES_MAX as u64).contains(&(bytes.end - bytes.start));
    let is_marker = attributes == Attributes::default().with_transactional(true).with_control(true);
    (is_alone && is_marker).then_some(vec![ProducerId(i64::from_be_bytes(*header[PRODUCER_ID_AT..].first_chunk()?))])
}

/// Producer ids are close to each other, so a changed bit could name another open transaction. The checksum tells.
fn producer_of_marker(header: BatchHeader, body: &[u8]) -> ProducerId {
    let is_original = |producer_id: &ProducerId| {
        let header = BatchHeader { producer_id: *producer_id, ..header };
        check_checksum(&[&header.to_bytes()[..], body].concat(), &header).is_ok()
    };
    (0..64).map(|bit| ProducerId(header.producer_id.0 ^ (1 << bit))).find(is_original).unwrap_or(header.producer_id)
}

/// The batches of a segment whose checksums match, with their positions.
pub(crate) struct IntactBatches<'a> {
    segment: &'a SegmentFile,
    scanner: Scanner,
}

impl<'a> IntactBatches<'a> {
    pub(crate) fn from(segment: &'a SegmentFile, position: u64) -> Self {
        IntactBatches { segment, scanner: segment.scanner(position, WALK_CHUNK_BYTES) }
    }

    pub(crate) fn next(&mut self) -> io::Result<Option<(u64, BatchHeader)>> {
        loop {
            let position = self.scanner.position();
            match self.scanner.step_checked()? {
                Step::Batch(header) if header.base_offset <= name::OFFSET_MAX => {
                    self.scanner.skip(&header);
                    return Ok(Some((position, header)));
                }
                Step::End => return Ok(None),
                Step::Batch(_) | Step::Bad(_) => {}
            }
            let Some(next) = self.segment.next_intact_batch(position + 1)? else { return Ok(None) };
            self.scanner = self.segment.scanner(next, WALK_CHUNK_BYTES);
        }
    }
}
