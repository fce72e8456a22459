//! Recovery after an unclean stop.
//!
//! - Every segment that reaches to the recovery point or above is read with its checksums, and its indexes are rebuilt: one that ends
//!   there may have been closed, and its indexes not synced. The first one is read from its checkpoint on (`resume.rs`).
//! - Batches above the recovery point are written again. After a failed fsync they are in the page cache only, which calls them clean.
//! - Above the recovery point the log ends at a torn batch (`damage.rs`), or where a segment does not begin at the end of the one before
//!   and compaction does not explain it (`gaps.rs`). The rest is truncated, last segment first, so that a crash on the way leaves it to be
//!   truncated again. It is set aside if it has intact batches, is not torn, or begins below the high watermark.
//! - Nothing is truncated for damage below the recovery point, or before intact batches: the log does not open until a repair has
//!   turned the damage into a hole (`repair/`).

use std::ops::Range;
use std::sync::Arc;

use stream_codec::batch::BatchHeader;
use stream_types::{Offset, planted};

use super::resume::WalkStart;
use super::{Cut, Opening};
use crate::damage::{Diagnosis, SegmentFile};
use crate::delete::{Cause, remove_auxiliary};
use crate::disk::DiskFile;
use crate::error::{Context, DiskError, LogError};
use crate::gaps;
use crate::log::{Active, Recovery};
use crate::name;
use crate::repair::Hole;
use crate::scan::{Scanner, Step, WALK_CHUNK_BYTES};
use crate::segment::Segment;
use crate::set_aside::{SetAsideReason, SetAsideWriter};
use crate::sync::UNSYNCED_FILES_MAX;
use crate::transaction::save_index;

const WRONG_OFFSET: &str = "its base offset is beyond the end of the log";

/// Consecutive batches that are written to their place again.
#[derive(Default)]
struct Rewrite {
    position: u64,
    bytes: Vec<u8>,
}

/// A segment that was walked.
struct Walked {
    active: Active,
    end: Offset,
    is_cut: bool,
    /// The position of its last batch, if that follows a gap.
    jump: Option<u64>,
}

impl Opening<'_> {
    /// Walks the segments that reach above the recovery point; the log's end and the active segment.
    pub(super) fn recover(&mut self) -> Result<(Offset, Active), LogError> {
        let point = self.recovery.recovery_point;
        let first = self.segments.partition_point(|segment| segment.base_offset < point).saturating_sub(1);
        let first_base = self.segments.get(first).map_or(Offset::ZERO, |segment| segment.base_offset);
        self.remove_snapshots_after(first_base)?;
        let mut resumed = self.resume(&Arc::clone(&self.segments[first]))?;
        if planted::is("recovery-forgets-producers") {
            self.replay.producers = Default::default();
        } else if resumed.is_none() {
            self.load_producers(first_base)?;
        }
        let mut next_offset = first_base;
        let (mut active, mut jump) = (None, None);
        let mut index = first;
        while let Some(segment) = self.segments.get(index).cloned() {
            // Only offsets from the log start on can be missing, and only those are listed as a hole.
            let log_start = self.log_start();
            let undeleted = |offsets: &Range<Offset>| offsets.start.max(log_start)..offsets.end;
            let missing = undeleted(&(next_offset..segment.base_offset));

            // A hole before the first segment is empty from the log start on, but it lies between no two segments.
            let is_between = |hole: &&Hole| next_offset < segment.base_offset && undeleted(&hole.offsets) == missing;
            let listed = self.listed.holes.iter().find(is_between).cloned();

            let is_gap = segment.base_offset > next_offset.max(self.compacted_end);
            let has_lost_neighbour = is_gap && !missing.is_empty() && listed.is_none() && next_offset >= point;
            if segment.base_offset < next_offset || (index > first && has_lost_neighbour) {
                let wrong_offset = jump.take().filter(|_| segment.base_offset < next_offset);
                if let Some((segment, position)) =
                    wrong_offset.or((next_offset < point).then(|| (segment.log_path(), 0)))
                {
                    let reason = "segments overlap".to_owned();
                    return Err(LogError::Corrupt { segment, position, offset: next_offset, reason });
                }
                let bytes = self.discard(index, next_offset, None)?;
                self.note_cut(next_offset, bytes, "the next segment begins elsewhere");
                break;
            }
            if let Some(hole) = listed.or(is_gap.then(|| Hole::at(next_offset..segment.base_offset))) {
                self.replay.cross(&hole);
            }
            if let Some(finished) = active.take() {
                self.close_recovered(finished, segment.base_offset)?;
                self.write_snapshot(segment.base_offset)?;
            }
            let start = resumed.take().unwrap_or_else(|| self.start_of(&segment));
            let recovered = self.recover_segment(index, &segment, start)?;
            (next_offset, active) = (recovered.end, Some(recovered.active));
            jump = recovered.jump.map(|position| (segment.log_path(), position));
            index += 1;
            if recovered.is_cut {
                break;
            }
        }
        let verified_end = self.recovery.extent.map(|extent| extent.end.max(first_base));
        let walked = std::mem::take(&mut self.walked_epochs);
        self.unconfirmed_epoch = walked.merge_into(&mut self.epochs, verified_end, &self.listed.holes);
        // When all records are deleted, the last epoch starts at the log's end. Elections still compare it.
        let is_all_deleted = next_offset > Offset::ZERO && next_offset == self.log_start();
        self.epochs.truncate_end(next_offset.plus(i64::from(is_all_deleted)));
        let active = active.expect("there is at least one segment, and the first is always walked");
        Ok((next_offset, active))
    }

    /// Walks one segment and cuts off what is bad, with all segments after it.
    fn recover_segment(&mut self, index: usize, segment: &Segment, start: WalkStart) -> Result<Walked, LogError> {
        let path = segment.log_path();
        let WalkStart { mut active, position: first_position, offset: mut next_offset } = start;
        let indexed = Arc::clone(&active.segment);
        if let Some(place) = self.segments.get_mut(index) {
            *place = Arc::clone(&indexed);
        }
        let file = indexed.writable_file().context("open", &path)?;
        active.file = Some(Arc::downgrade(&file));
        let mut scanner = Scanner::new(Arc::clone(&file), first_position, segment.size(), WALK_CHUNK_BYTES);
        let (mut rewrite, mut jump) = (Rewrite::default(), None);
        let reason = loop {
            let position = scanner.position();
            match scanner.step_checked().context("read", &path)? {
                Step::Batch(header) => {
                    if let Some(reason) = misplaced(&header, segment.base_offset, next_offset) {
                        break Some(reason.to_owned());
                    }
                    jump = (header.base_offset > next_offset).then_some(position);
                    let is_last = index + 1 == self.segments.len() && position + header.size() as u64 == segment.size();
                    if is_last && jump.is_some() && !self.may_end_after_gap(&header, next_offset)? {
                        break Some(WRONG_OFFSET.to_owned());
                    }
                    active.index(&header, position, self.config.index_interval_bytes);
                    self.replay.apply(&mut scanner, &header).context("read", &path)?;
                    self.note_epoch(&header);
                    next_offset = header.next_offset();
                    if next_offset > self.recovery.recovery_point {
                        rewrite.push(position, scanner.batch(&header).context("read", &path)?);
                    }
                    if rewrite.bytes.len() >= WALK_CHUNK_BYTES {
                        rewrite.flush(&*file, segment)?;
                    }
                    scanner.skip(&header);
                }
                Step::End => break None,
                Step::Bad(error) => break Some(error.to_string()),
            }
        };
        rewrite.flush(&*file, segment)?;
        let size = scanner.position();
        self.recovered.read_bytes += size - first_position;
        let is_cut = reason.is_some();
        if let Some(reason) = reason {
            let file = SegmentFile { file, base_offset: segment.base_offset, size: segment.size() };
            self.end_at_bad_batch(index, &file, size, next_offset, &reason)?;
        }
        indexed.set_size(size);
        indexed.set_max_timestamp(active.max_timestamp);
        Ok(Walked { active, end: next_offset, is_cut, jump })
    }

    /// Whether the log's last batch may begin after `previous_end`. No later batch would reveal a base offset that is too high.
    fn may_end_after_gap(&self, last: &BatchHeader, previous_end: Offset) -> Result<bool, LogError> {
        let point = self.recovery.recovery_point;
        if self.recovery.extent.is_none() || last.next_offset() <= point {
            return Ok(true);
        }

        // The log once ended at the recovery point, so no gap can span that.
        if previous_end < point {
            return Ok(false);
        }

        let was_compacted = self.config.compact || last.base_offset <= self.compacted_end;
        Ok(was_compacted || last.base_offset <= gaps::last_gap_end(&**self.disk, self.dir)?)
    }

    /// A damaged epoch that is too high would hide all later ones. A Fetch reports the batch.
    fn note_epoch(&mut self, header: &BatchHeader) {
        if !self.recovery.extent.is_some_and(|extent| extent.contradicts_epoch(header)) {
            self.walked_epochs.add(header, &self.epochs);
        }
    }

    /// Truncates the log at the bad batch at `position` of the segment `index`, unless that would take intact batches for a torn tail.
    fn end_at_bad_batch(
        &mut self,
        index: usize,
        segment: &SegmentFile,
        position: u64,
        offset: Offset,
        reason: &str,
    ) -> Result<(), LogError> {
        let (path, point) = (name::path(self.dir, segment.base_offset, name::LOG), self.recovery.recovery_point);
        let corrupt = |reason| LogError::Corrupt { segment: path.clone(), position, offset, reason };
        if offset < point {
            return Err(corrupt(format!("{reason}, below the recovery point {point}")));
        }
        let diagnosis = match reason {
            _ if planted::is("every-bad-batch-is-a-torn-tail") => {
                Diagnosis { is_torn: true, has_intact_batches: false }
            }
            WRONG_OFFSET => Diagnosis { is_torn: false, has_intact_batches: false },
            _ => segment.diagnose(position).context("read", &path)?,
        };
        let has_later_segments = self.segments.iter().skip(index + 1).any(|later| later.size() > 0);
        if !diagnosis.is_torn && (diagnosis.has_intact_batches || has_later_segments) {
            return Err(corrupt(format!("{reason}, and intact batches follow")));
        }
        let is_committed = offset.max(self.recovery.log_start) < self.recovery.high_watermark;
        let keeps_tail = is_committed || has_later_segments || diagnosis.has_intact_batches || !diagnosis.is_torn;
        let later_bytes = self.discard(index + 1, offset, keeps_tail.then_some((&*segment.file, position)))?;
        let Recovery { high_watermark, log_start, .. } = self.recovery;
        let cause = if keeps_tail { Cause::Copied } else { Cause::Uncommitted { high_watermark, log_start } };
        cause.permit(offset..name::OFFSET_MAX, self.dir)?.truncate(&*segment.file, position).context("cut", &path)?;
        segment.file.sync_data().context("sync", &path)?;
        self.note_cut(offset, segment.size - position + later_bytes, reason);
        Ok(())
    }

    /// Completes the indexes of a recovered segment that is not the last.
    fn close_recovered(&mut self, mut active: Active, end: Offset) -> Result<(), LogError> {
        active.index_time();
        let segment = &active.segment;
        let indexes = [
            segment.offset_index.finish().context("write", segment.offset_index.path())?,
            segment.time_index.finish().context("write", segment.time_index.path())?,
        ];
        self.dirty.extend(indexes);
        let aborted = self.replay.transactions.aborted.get(segment.base_offset..end);
        self.dirty.extend(save_index(&**self.disk, &segment.path(name::TXN_INDEX), aborted)?);
        self.dirty.push(segment.file().context("open", &segment.log_path())?);
        segment.close_files();
        if self.dirty.len() >= UNSYNCED_FILES_MAX {
            // A log may have more segments than this process may open files.
            for file in self.dirty.drain(..) {
                file.sync_data().context("sync a file in", self.dir)?;
            }
        }
        Ok(())
    }

    fn write_snapshot(&mut self, offset: Offset) -> Result<(), LogError> {
        let path = name::path(self.dir, offset, name::SNAPSHOT);
        let file = self.disk.create(&path).context("create", &path)?;
        file.write_at(&self.replay.to_snapshot(), 0).context("write", &path)?;
        self.dirty.push(file);
        Ok(())
    }

    fn remove_snapshots_after(&mut self, offset: Offset) -> Result<(), LogError> {
        while let Some(snapshot) = self.snapshots.pop_if(|snapshot| *snapshot > offset) {
            remove_auxiliary(&**self.disk, &name::path(self.dir, snapshot, name::SNAPSHOT))?;
        }
        Ok(())
    }

    /// Ends the log at `end`: sets the segments from `index` on aside, durably, and returns their size. `tail` is a file that is set aside
    /// too, from the position where the caller truncates it afterwards.
    fn discard(&mut self, index: usize, end: Offset, tail: Option<(&dyn DiskFile, u64)>) -> Result<u64, LogError> {
        let (disk, dir) = (&**self.disk, self.dir);
        let later = self.segments.split_off(index);
        let bytes = later.iter().map(|segment| segment.size()).sum();
        let mut writer = SetAsideWriter::new(disk, dir, self.topic_id, SetAsideReason::Recovery, end)?;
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
fn misplaced(header: &BatchHeader, base_offset: Offset, next_offset: Offset) -> Option<&'static str> {
    if header.base_offset < next_offset {
        return Some("offsets go back");
    }
    if header.base_offset > name::OFFSET_MAX {
        return Some("last offset is out of the segment's range");
    }
    if header.last_offset_delta < 0 {
        return Some("last offset is before the first");
    }
    // What follows without a gap was appended here: older versions believed clients that claimed billions of records, and
    // what came after such a batch is no less acknowledged.
    let is_next = header.base_offset == next_offset;
    if !is_next && header.last_offset().0 - base_offset.0 > i64::from(i32::MAX) {
        return Some("last offset is out of the segment's range");
    }
    None
}
