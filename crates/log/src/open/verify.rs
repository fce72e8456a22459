//! Compares a log with its [`Extent`] when it is opened, and with its batches where the two differ.
//!
//! - A segment that does not end where the next begins has lost records. The log opens, refuses to read those offsets, and keeps its start.
//! - Epochs and aborted transactions are derived from the batches, so they are built again.
//! - A log without an extent comes from an earlier release or from Apache Kafka. Its gaps are accepted, and its files believed.

use std::io;
use std::ops::Range;
use std::path::Path;

use stream_codec::batch::BatchHeader;
use stream_types::{LeaderEpoch, Offset, planted};

use super::Opening;
use crate::delete;
use crate::disk::Disk;
use crate::epoch::Epochs;
use crate::error::{Context, DiskError, LogError};
use crate::extent::{Continuity, Extent};
use crate::log::Recovery;
use crate::name;
use crate::offset_file::OffsetFile;
use crate::repair::{Hole, HolesFile};
use crate::transaction::encode;

impl Opening<'_> {
    /// Whether the last segment is as a clean shutdown left it.
    pub(super) fn has_same_end(&self) -> bool {
        let (Some(extent), Some(last)) = (self.recovery.extent, self.segments.last()) else { return true };
        extent.last_segment_bytes.is_none_or(|bytes| (extent.last_segment, bytes) == (last.base_offset, last.size()))
    }

    /// Runs after recovery, which has ended the log at `log_end`.
    pub(super) fn verify(&mut self, log_end: Offset) -> Result<Continuity, LogError> {
        let HolesFile { holes: mut missing, lost } = self.listed.clone();
        missing.retain(|hole| hole.offsets.end <= log_end);
        let Some(extent) = self.recovery.extent.filter(|_| !planted::is("a-log-starts-at-its-first-segment")) else {
            let gaps_end = self.gaps(Offset::ZERO..log_end)?.last().map_or(Offset::ZERO, |gap| gap.end);
            return Ok(Continuity { missing, lost, gaps_end, ..Continuity::default() });
        };
        let is_same = extent.crc_of_segments(&self.segments) == extent.segments_crc;
        let from = if is_same { extent.last_segment } else { extent.start };
        let mut gaps = Vec::from_iter(extent.missing_before(self.segments[0].base_offset, self.recovery.log_start));
        gaps.extend(self.gaps(from..self.recovery.recovery_point)?.into_iter().filter(|gap| gap.end > extent.gaps_end));
        gaps.retain(|gap| gap.end > self.accepted_gaps_end && missing.iter().all(|hole| hole.offsets != *gap));
        missing.retain(|hole| !gaps.iter().any(|gap| hole.overlaps(gap)));
        missing.extend(gaps.into_iter().map(Hole::at));
        missing.sort_by_key(|hole| hole.offsets.start);
        if missing.is_empty() {
            if extent.crc_of_epochs(&self.epochs, self.recovery.log_start) != extent.epochs_crc {
                self.rebuild_epochs(&extent, log_end)?;
            }
            if extent.crc_of_aborted(&self.replay.transactions.aborted) != extent.aborted_crc {
                self.rebuild_aborted(log_end)?;
            }
        }
        Ok(Continuity { missing, lost, gaps_end: extent.gaps_end, expiring_end: Offset::ZERO })
    }

    /// A full disk removes the checkpoint with the extent. The next start would then accept a hole that only the extent has revealed.
    pub(super) fn save_holes(&self, continuity: &Continuity, stored: &[Hole]) -> Result<(), DiskError> {
        if continuity.missing == stored {
            return Ok(());
        }
        let file = HolesFile { holes: continuity.missing.clone(), lost: continuity.lost.clone() };
        restore(&**self.disk, &self.dir.join(name::HOLES), file.to_text().as_bytes())
    }

    /// The gaps that the segments really have where holes are listed.
    pub(super) fn confirm_holes(&self) -> Result<Vec<Hole>, LogError> {
        let mut holes = Vec::new();
        for listed in &self.listed.holes {
            let Range { start, end } = listed.offsets;
            let index = self.segments.partition_point(|segment| segment.base_offset <= start).saturating_sub(1);
            let base = self.segments[index].base_offset;
            let before_first = (start < base && base <= end).then_some(start..base);
            for gap in before_first.into_iter().chain(self.gaps(base..end)?).filter(|gap| listed.overlaps(gap)) {
                // More may have been lost since.
                let is_known = start <= gap.start && gap.end <= end;
                holes.push(if is_known { Hole { offsets: gap, ..listed.clone() } } else { Hole::at(gap) });
            }
        }
        holes.dedup_by_key(|hole| hole.offsets.end);
        holes.retain(|hole| hole.offsets.end > self.recovery.log_start);
        Ok(holes)
    }

    /// The offsets between two segments, after those whose base offsets are in `bases`.
    fn gaps(&self, bases: Range<Offset>) -> Result<Vec<Range<Offset>>, LogError> {
        let mut gaps = Vec::new();
        for pair in self.segments.windows(2).filter(|pair| bases.contains(&pair[0].base_offset)) {
            let (segment, next) = (&pair[0], pair[1].base_offset);
            match segment.scan_end().context("read", &segment.log_path()) {
                Ok((end, _)) => gaps.extend((end < next).then_some(end..next)),
                // A Fetch reports it.
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error.into()),
            }
            segment.close_files();
        }
        Ok(gaps)
    }

    /// Epochs ascend, so their first batches are found by bisection.
    fn rebuild_epochs(&mut self, extent: &Extent, log_end: Offset) -> Result<(), LogError> {
        let start = self.segments[0].base_offset.max(self.recovery.log_start);
        let mut epochs = self.epochs.clone();
        epochs.truncate_end(start);
        let mut offset = start;
        while let Some(first) = self.batch_at(offset)? {
            let epoch = first.partition_leader_epoch;
            if extent.contradicts_epoch(&first) {
                // The batch is what is damaged. A Fetch reports it.
                return Ok(());
            }
            epochs.assign_over(epoch, first.base_offset.max(start));
            offset = self.end_of_epoch(epoch, first.next_offset()..log_end)?;
        }
        self.segments.iter().for_each(|segment| segment.close_files());
        let local = |epochs: &Epochs| Extent { start, end: log_end, ..*extent }.crc_of_epochs(epochs, start);
        if offset >= log_end && start < log_end && local(&epochs) != local(&self.epochs) {
            self.rebuild(&self.dir.join(name::EPOCH_CHECKPOINT), epochs.to_text().as_bytes())?;
            self.epochs = epochs;
        }
        Ok(())
    }

    /// The first of `offsets` from which on the batches have a later epoch.
    fn end_of_epoch(&self, epoch: LeaderEpoch, mut offsets: Range<Offset>) -> Result<Offset, LogError> {
        while offsets.start < offsets.end {
            let middle = offsets.start.plus((offsets.end.0 - offsets.start.0) / 2);
            match self.batch_at(middle)? {
                Some(batch) if batch.partition_leader_epoch <= epoch => offsets.start = batch.next_offset(),
                _ => offsets.end = middle,
            }
        }
        Ok(offsets.start)
    }

    /// The first batch that reaches `offset`; `None` also if it is damaged.
    fn batch_at(&self, offset: Offset) -> Result<Option<BatchHeader>, LogError> {
        let first = self.segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1);
        for segment in &self.segments[first..] {
            match segment.locate(offset, segment.size()).context("read", &segment.log_path()) {
                Ok(None) => {}
                Ok(located) => return Ok(located.map(|located| located.header)),
                Err(error) if error.is_damage() => break,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(None)
    }

    fn rebuild_aborted(&mut self, log_end: Offset) -> Result<(), LogError> {
        let mut replay = self.snapshots().load(&self.segments, self.segments[0].base_offset, self.now)?;
        for segment in &self.segments {
            replay.walk(segment, segment.base_offset..log_end)?;
            segment.close_files();
        }
        let found = replay.transactions.aborted;
        let bases: Vec<Offset> = self.segments.iter().map(|segment| segment.base_offset).chain([log_end]).collect();
        for pair in bases.windows(2) {
            let entries = found.get(pair[0]..pair[1]);
            if entries != self.replay.transactions.aborted.get(pair[0]..pair[1]) {
                self.rebuild(&name::path(self.dir, pair[0], name::TXN_INDEX), &encode(entries))?;
            }
        }
        self.replay.transactions.aborted = found;
        Ok(())
    }

    fn rebuild(&mut self, path: &Path, content: &[u8]) -> Result<(), DiskError> {
        self.rebuilt.push(path.to_owned());
        restore(&**self.disk, path, content)
    }
}

/// Loads one of a log's own small files. If it is missing or unreadable, or differs though `is_exact`, it gets the `known` offset.
pub(super) fn load_offset(
    disk: &dyn Disk,
    dir: &Path,
    name: &'static str,
    known: Option<Offset>,
    is_exact: bool,
) -> Result<OffsetFile, LogError> {
    let file = OffsetFile::new(name);
    let loaded = file.load(disk, dir);
    let Some(known) = known else { return loaded.map(|()| file) };
    let is_wrong = match loaded {
        Ok(()) => file.get() != known && (is_exact || disk.file_len(&dir.join(name)).is_err()),
        Err(error) if error.is_damage() => true,
        Err(error) => return Err(error),
    };
    if is_wrong {
        restore(disk, &dir.join(name), format!("{known}\n").as_bytes())?;
        return Ok(OffsetFile::with(name, known));
    }
    Ok(file)
}

/// Where a tiered log starts. With an extent the checkpoint knows that, and the file only has to be there.
pub(super) fn remote_start(
    disk: &dyn Disk,
    dir: &Path,
    has_file: bool,
    recovery: Recovery,
) -> Result<Option<Offset>, LogError> {
    if !has_file && recovery.extent.is_none_or(|extent| !extent.has_remote_part) {
        return Ok(None);
    }
    let known = recovery.extent.map(|_| recovery.log_start);
    if let (Some(start), false) = (known, has_file) {
        restore(disk, &dir.join(name::REMOTE_START), format!("{start}\n").as_bytes())?;
    }
    let stored = load_offset(disk, dir, name::REMOTE_START, known, false)?.get();
    Ok(Some(known.unwrap_or(stored)))
}

/// A full disk is no error: the next start finds the same again.
pub(super) fn restore(disk: &dyn Disk, path: &Path, content: &[u8]) -> Result<(), DiskError> {
    if content.is_empty() {
        return delete::remove_auxiliary(disk, path);
    }
    let is_full = |error: &io::Error| crate::error::is_no_space(error);
    disk.replace(path, content)
        .or_else(|error| if is_full(&error) { Ok(()) } else { Err(error) })
        .context("replace", path)
}
