//! Recovery after an unclean stop.
//!
//! - Every segment that reaches to the recovery point or above is read with its checksums, and its indexes are rebuilt: one that ends
//!   there may have been closed, and its indexes not synced. The first one is read from its checkpoint on (`resume.rs`).
//! - Batches above the recovery point are written again. After a failed fsync they are in the page cache only, which calls them clean.
//! - Above the recovery point the log ends at a torn batch (`integrity/torn_write.rs`), or where a segment does not begin at the end of the one before
//!   and compaction does not explain it (`gaps.rs`). The rest is truncated, last segment first, so that a crash on the way leaves it to be
//!   truncated again. It is set aside if it has intact batches, is not torn, or begins below the high watermark.
//! - Nothing is truncated for damage below the recovery point, or before intact batches: the log does not open until a repair has
//!   turned the damage into a hole (`repair/`).

use std::sync::Arc;

use stream_codec::batch::{BatchError, BatchHeader};
use stream_disk::DiskFile;
use stream_types::{Offset, planted};

use super::resume::WalkStart;
use super::{Cut, Opening};
use crate::delete::{Cause, remove_auxiliary};
use crate::derive::Derivation;
use crate::error::{Context, DiskError, LogError};
use crate::files::name;
use crate::integrity::torn_write::{Diagnosis, SegmentFile};
use crate::log::{Active, Recovery};
use crate::repair::Hole;
use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};
use crate::segment::{Segment, sync_segment_file};
use crate::set_aside::{SetAsideReason, SetAsideWriter};
use crate::sync::UNSYNCED_FILES_MAX;
use crate::transaction::{encode, read_index, save_index};

/// Why recovery ends the walk of a segment at a batch.
#[derive(Debug, thiserror::Error)]
enum BadBatch {
    #[error(transparent)]
    Invalid(BatchError),
    #[error("offsets go back")]
    OffsetsGoBack,
    #[error("last offset is before the first")]
    NegativeOffsetDelta,
    #[error("last offset is out of the segment's range")]
    OutOfRange,
    /// It is intact, and follows a gap that nothing explains.
    #[error("its base offset is beyond the end of the log")]
    UnexplainedGap,
}

/// Consecutive batches that are written to their place again.
#[derive(Default)]
struct Rewrite {
    position: u64,
    bytes: Vec<u8>,
}

/// A segment that was walked.
struct Walked {
    active: Active,
    /// Its last batch, if that follows a gap.
    jump: Option<Jump>,
}

/// A batch behind a gap.
#[derive(Clone, Copy)]
struct Jump {
    position: u64,
    /// Whether the log may have a gap there: see `gaps.rs`.
    is_explained: bool,
}

impl Opening<'_> {
    /// The index of the first segment that recovery walks.
    pub(super) fn first_walked(&self) -> usize {
        let point = self.recovery.recovery_point;
        self.source.segments.partition_point(|segment| segment.base_offset < point).saturating_sub(1)
    }

    /// Walks the segments that reach above the recovery point. Returns the state at the log's end, and the active
    /// segment.
    pub(super) fn recover(&mut self) -> Result<(Derivation, Active), LogError> {
        let mut index = self.first_walked();
        let mut segment = Arc::clone(&self.source.segments[index]);
        let first_base = segment.base_offset;

        // A snapshot above the recovery point may stand for batches that the crash has lost.
        self.remove_snapshots_after(first_base.max(self.recovery.recovery_point))?;
        let mut derivation = self.derivation();
        let mut start = match self.resume(&segment, &mut derivation)? {
            Some(start) => start,
            None => {
                derivation.advance_to(first_base)?;
                derivation.end = first_base;
                self.start_of(&segment)
            }
        };
        if planted::is("recovery-forgets-producers") {
            derivation.producers = Default::default();
        }

        let active = loop {
            let walked = self.recover_segment(index, &segment, start, &mut derivation)?;
            index += 1;
            let Some(next) = self.source.segments.get(index).cloned() else { break walked.active };
            if !self.continues_with(next.base_offset, derivation.end, walked.jump.map(|at| (&*segment, at)))? {
                let bytes = self.discard(index, derivation.end, None)?;
                self.note_cut(derivation.end, bytes, "the next segment begins elsewhere");
                break walked.active;
            }

            // This crosses a hole, and takes the snapshot behind it if there is one.
            if derivation.end < next.base_offset || !derivation.is_complete() {
                derivation.advance_to(next.base_offset)?;
            }
            self.close_recovered(walked.active, &derivation)?;
            start = self.start_of(&next);
            segment = next;
        };

        // The files of the walked segments may be incomplete, or from before a truncation.
        let walked = derivation.transactions.aborted.get(first_base..name::OFFSET_MAX);
        self.aborted.replace(first_base..name::OFFSET_MAX, walked);
        Ok((derivation, active))
    }

    /// Whether the log goes on with the segment at `base` after batches that reach to `end`. If not, the crash has
    /// lost an unsynced tail. `jump` is where the last of those batches is, if a gap precedes it.
    fn continues_with(&self, base: Offset, end: Offset, jump: Option<(&Segment, Jump)>) -> Result<bool, LogError> {
        if base == end {
            return Ok(true);
        }

        let corrupt = |segment, position, reason: &str| {
            Err(LogError::Corrupt { segment, position, offset: end, reason: reason.to_owned() })
        };
        match jump {
            Some((segment, jump)) if base < end => {
                return corrupt(segment.log_path(), jump.position, "segments overlap");
            }
            Some((segment, jump)) if !jump.is_explained => {
                return corrupt(segment.log_path(), jump.position, &BadBatch::UnexplainedGap.to_string());
            }
            _ => {}
        }
        let is_synced = end < self.recovery.recovery_point;
        if base < end && is_synced {
            return corrupt(name::path(&self.source.dir, base, name::LOG), 0, "segments overlap");
        }

        // Only offsets from the log start on can be missing, and only those are listed as a hole.
        let log_start = self.source.log_start;
        let is_listed =
            |hole: &Hole| (hole.offsets.start.max(log_start), hole.offsets.end) == (end.max(log_start), base);
        let is_legal = base <= log_start.max(self.compacted_end) || self.source.holes.iter().any(is_listed);
        Ok(base > end && (is_synced || is_legal))
    }

    /// Walks one segment and cuts off what is bad, with all segments after it.
    fn recover_segment(
        &mut self,
        index: usize,
        segment: &Segment,
        start: WalkStart,
        derivation: &mut Derivation,
    ) -> Result<Walked, LogError> {
        let path = segment.log_path();
        let WalkStart { mut active, position: first_position } = start;
        let indexed = Arc::clone(&active.segment);
        self.source.segments[index] = Arc::clone(&indexed);
        let file = indexed.writable_file().context("open", &path)?;
        active.file = Some(Arc::downgrade(&file));

        let mut scanner = Scanner::new(Arc::clone(&file), first_position, segment.size(), WALK_CHUNK_BYTES);
        let mut rewrite = Rewrite::default();
        let mut jump = None;
        let bad_batch = loop {
            let position = scanner.position();
            let header = match scanner.step_checked().read_context(&path)? {
                Step::Batch(header) => header,
                Step::End => break None,
                Step::Bad(error) => break Some(BadBatch::Invalid(error)),
            };
            if let Some(bad_batch) = misplaced(&header, segment.base_offset, derivation.end) {
                break Some(bad_batch);
            }

            // No later batch would reveal that the last one has a base offset which is too high.
            let is_active = index + 1 == self.source.segments.len();
            let is_explained = self.explains_gap(&header, derivation.end, is_active);
            let is_last = position + header.size() as u64 == segment.size();
            if is_last && !is_explained && (is_active || self.spans_recovery_point(&header, derivation.end)) {
                break Some(BadBatch::UnexplainedGap);
            }
            jump = (header.base_offset > derivation.end).then_some(Jump { position, is_explained });

            active.index(&header, position, self.config.index_interval_bytes);
            derivation.apply(&header, scanner.marker(&header).read_context(&path)?);
            if !derivation.is_complete() {
                // A clean stop or a disk move leaves a snapshot within a segment.
                derivation.load_snapshot(derivation.end)?;
            }
            if derivation.end > self.recovery.recovery_point {
                rewrite.push(position, scanner.batch(&header).read_context(&path)?);
            }
            if rewrite.bytes.len() >= WALK_CHUNK_BYTES {
                rewrite.flush(&*file, segment)?;
            }
            scanner.skip(&header);
        };
        rewrite.flush(&*file, segment)?;

        let size = scanner.position();
        self.recovered.read_bytes += size - first_position;
        if let Some(bad_batch) = bad_batch {
            // The batch before the bad one would become the last. A repair can tell whether it is in its place.
            if let Some(Jump { position, is_explained: false }) = jump {
                let reason = bad_batch.to_string();
                return Err(LogError::Corrupt { segment: path, position, offset: derivation.end, reason });
            }
            let file = SegmentFile { file, base_offset: segment.base_offset, size: segment.size() };
            self.end_at_bad_batch(index, &file, size, derivation.end, &bad_batch)?;
        }
        indexed.set_size(size);
        indexed.set_max_timestamp(active.max_timestamp);
        Ok(Walked { active, jump })
    }

    /// Whether something other than its own header says that the batch may begin where it does.
    fn explains_gap(&self, header: &BatchHeader, previous_end: Offset, is_active: bool) -> bool {
        // The log once ended at the recovery point. That confirms a batch which ends there, and only a
        // compaction since can have left a gap across it.
        let point = self.recovery.recovery_point;
        if header.base_offset == previous_end || header.next_offset() == point {
            return true;
        }
        header.base_offset <= self.source.gap_limit && !(is_active && self.spans_recovery_point(header, previous_end))
    }

    /// Whether the batch and the gap before it leave no place for the batch that has ended at the recovery point.
    fn spans_recovery_point(&self, header: &BatchHeader, previous_end: Offset) -> bool {
        let point = self.recovery.recovery_point;
        self.recovery.extent.is_some() && previous_end < point && point < header.next_offset()
    }

    /// Truncates the log at the bad batch at `position` of the segment `index`, unless that would take intact batches for a torn tail.
    fn end_at_bad_batch(
        &mut self,
        index: usize,
        segment: &SegmentFile,
        position: u64,
        offset: Offset,
        bad_batch: &BadBatch,
    ) -> Result<(), LogError> {
        let (path, point) =
            (name::path(&self.source.dir, segment.base_offset, name::LOG), self.recovery.recovery_point);
        let corrupt = |reason| LogError::Corrupt { segment: path.clone(), position, offset, reason };
        if offset < point {
            return Err(corrupt(format!("{bad_batch}, below the recovery point {point}")));
        }
        let diagnosis = match bad_batch {
            _ if planted::is("every-bad-batch-is-a-torn-tail") => {
                Diagnosis { is_torn: true, has_intact_batches: false }
            }
            BadBatch::UnexplainedGap => Diagnosis { is_torn: false, has_intact_batches: false },
            _ => segment.diagnose(position).read_context(&path)?,
        };
        let has_later_segments = self.source.segments.iter().skip(index + 1).any(|later| later.size() > 0);
        if !diagnosis.is_torn && (diagnosis.has_intact_batches || has_later_segments) {
            return Err(corrupt(format!("{bad_batch}, and intact batches follow")));
        }
        let is_committed = offset.max(self.recovery.log_start) < self.recovery.high_watermark;
        let keeps_tail = is_committed || has_later_segments || diagnosis.has_intact_batches || !diagnosis.is_torn;
        let later_bytes = self.discard(index + 1, offset, keeps_tail.then_some((&*segment.file, position)))?;
        let Recovery { high_watermark, log_start, .. } = self.recovery;
        let cause = if keeps_tail { Cause::Copied } else { Cause::Uncommitted { high_watermark, log_start } };
        cause
            .permit(offset..name::OFFSET_MAX, &self.source.dir)?
            .truncate(&*segment.file, position)
            .context("cut", &path)?;
        sync_segment_file(&*segment.file).context("sync", &path)?;
        self.note_cut(offset, segment.size - position + later_bytes, &bad_batch.to_string());
        Ok(())
    }

    /// Completes the indexes of a recovered segment that is not the last, and writes the snapshot at its end.
    fn close_recovered(&mut self, mut active: Active, derivation: &Derivation) -> Result<(), LogError> {
        active.index_time();
        let segment = &active.segment;
        let indexes = [
            segment.offset_index.finish().context("write", segment.offset_index.path())?,
            segment.time_index.finish().context("write", segment.time_index.path())?,
        ];
        self.dirty.extend(indexes);
        let aborted = derivation.transactions.aborted.get(segment.base_offset..derivation.end);
        self.dirty.extend(save_index(&*self.source.disk, &segment.path(name::TXN_INDEX), aborted)?);
        self.dirty.push(segment.file().context("open", &segment.log_path())?);
        segment.close_files();
        if self.dirty.len() >= UNSYNCED_FILES_MAX {
            // A log may have more segments than this process may open files.
            for file in self.dirty.drain(..) {
                file.sync_data().context("sync a file in", &self.source.dir)?;
            }
        }

        // Behind a hole an intact snapshot is the only source of the state, and a full disk could destroy it.
        if self.source.snapshot(derivation.end)?.is_some() {
            return Ok(());
        }
        let Some(content) = derivation.to_snapshot() else { return Ok(()) };
        let path = name::path(&self.source.dir, derivation.end, name::SNAPSHOT);
        let file = self.source.disk.create(&path).context("create", &path)?;
        file.write_at(&content, 0).context("write", &path)?;
        self.dirty.push(file);

        let snapshots = &mut self.source.listing.snapshots;
        if let Err(index) = snapshots.binary_search(&derivation.end) {
            snapshots.insert(index, derivation.end);
        }
        Ok(())
    }

    /// Removes the aborts behind the log's end from the `.txnindex` files, because other batches will get those offsets.
    pub(super) fn drop_lost_aborts(&mut self, txn_indexes: &[Offset], last: Offset) -> Result<(), DiskError> {
        // A lost tail may have been longer than its hole, and its file is not that of the last segment.
        let has_lost_tail = self.source.holes.last().is_some_and(|hole| hole.offsets.end == self.source.log_end);
        let before_last = txn_indexes.iter().filter(|base| has_lost_tail && **base < last).max();

        for base in before_last.into_iter().chain(txn_indexes.iter().find(|base| **base == last)) {
            let (disk, path) = (&*self.source.disk, name::path(&self.source.dir, *base, name::TXN_INDEX));
            let (kept, lost): (Vec<_>, Vec<_>) = read_index(disk, &path)?
                .into_iter()
                .partition(|entry| entry.transaction.last_offset < self.source.log_end);
            if lost.is_empty() {
                continue;
            }

            // The next roll saves the other aborts of the last segment.
            if kept.is_empty() || *base == last {
                remove_auxiliary(disk, &path)?;
            } else {
                self.rebuild(path, &encode(&kept))?;
            }
        }
        Ok(())
    }

    fn remove_snapshots_after(&mut self, offset: Offset) -> Result<(), LogError> {
        while let Some(snapshot) = self.source.listing.snapshots.pop_if(|snapshot| *snapshot > offset) {
            remove_auxiliary(&*self.source.disk, &name::path(&self.source.dir, snapshot, name::SNAPSHOT))?;
        }
        Ok(())
    }

    /// Ends the log at `end`: sets the segments from `index` on aside, durably, and returns their size. `tail` is a file that is set aside
    /// too, from the position where the caller truncates it afterwards.
    fn discard(&mut self, index: usize, end: Offset, tail: Option<(&dyn DiskFile, u64)>) -> Result<u64, LogError> {
        let later = self.source.segments.split_off(index);
        let (disk, dir) = (&*self.source.disk, &self.source.dir);
        let bytes = later.iter().map(|segment| segment.size()).sum();
        let mut writer = SetAsideWriter::new(disk, dir, self.topic_id, SetAsideReason::Recovery, end)?;
        if end < self.recovery.committed_end && (bytes > 0 || tail.is_some()) {
            // Whole segments move without space, so the mark must not keep the log from opening. The caller repeats it.
            let marked = writer.mark_committed(self.recovery.committed_end);
            marked.or_else(|error| if error.is_no_space() { Ok(()) } else { Err(error) })?;
        }

        if let Some((file, position)) = tail {
            // The log has to open on a full disk, or retention could free none.
            writer.copy_tail(file, position, 0)?;
        }
        let deletion = Cause::Copied.permit(end..name::OFFSET_MAX, dir)?;
        for segment in later.iter().rev() {
            writer.move_segment(segment.base_offset)?;
            deletion.remove_segment(disk, dir, segment.base_offset)?;
        }
        if !later.is_empty() {
            disk.sync_dir(dir).context("sync", dir)?;
        }
        self.set_aside = writer.finish();
        Ok(bytes)
    }

    fn note_cut(&mut self, offset: Offset, bytes: u64, reason: &str) {
        if bytes > 0 {
            self.cut = Some(Cut { offset, bytes, reason: reason.to_owned() });
        }
    }
}

impl Rewrite {
    fn push(&mut self, position: u64, batch: &[u8]) {
        if self.bytes.is_empty() {
            self.position = position;
        }
        self.bytes.extend_from_slice(batch);
    }

    fn flush(&mut self, file: &dyn DiskFile, segment: &Segment) -> Result<(), DiskError> {
        if self.bytes.is_empty() {
            return Ok(());
        }
        let path = segment.log_path();
        let deletion = Cause::Copied.permit(segment.base_offset..name::OFFSET_MAX, &path)?;
        let written = deletion.overwrite(file, &self.bytes, self.position).context("write", &path);
        self.bytes.clear();
        // Only a copy-on-write file system needs space for this. The log has to open there too, or retention could free none.
        written.or_else(|error| if error.is_no_space() { Ok(()) } else { Err(error) })
    }
}

/// Why a batch cannot stand where it is.
fn misplaced(header: &BatchHeader, base_offset: Offset, next_offset: Offset) -> Option<BadBatch> {
    if header.base_offset < next_offset {
        return Some(BadBatch::OffsetsGoBack);
    }
    if header.base_offset > name::OFFSET_MAX {
        return Some(BadBatch::OutOfRange);
    }
    if header.last_offset_delta < 0 {
        return Some(BadBatch::NegativeOffsetDelta);
    }
    // What follows without a gap was appended here: older versions believed clients that claimed billions of records, and
    // what came after such a batch is no less acknowledged.
    let is_next = header.base_offset == next_offset;
    if !is_next && header.last_offset().0 - base_offset.0 > i64::from(i32::MAX) {
        return Some(BadBatch::OutOfRange);
    }
    None
}
