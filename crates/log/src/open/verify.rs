//! Compares a log with its [`Extent`](crate::Extent) when it is opened, and with its batches where the two differ.
//!
//! - A segment that does not end where the next begins has lost records. The log opens, refuses to read those offsets, and keeps its start.
//! - Epochs and aborted transactions are derived from the batches, so they are built again (`rebuild.rs`).
//! - A log without an extent comes from an earlier release or from Apache Kafka. Its gaps are accepted, and its files believed.

use std::io;
use std::ops::Range;
use std::path::Path;

use stream_disk::Disk;
use stream_types::{Offset, ProducerId};

use super::Opening;
use crate::delete;
use crate::error::{Context, DiskError, LogError};
use crate::files::name;
use crate::files::offset_file::OffsetFile;
use crate::integrity::gaps;
use crate::integrity::intact_batches::{Limits, PlacedBatches};
use crate::integrity::torn_write::SegmentFile;
use crate::log::Recovery;
use crate::repair::{Hole, HolesFile, markers_in};
use crate::segment::Segment;

/// Offsets between two segments.
struct Gap {
    offsets: Range<Offset>,
    /// Whether the segment before it has no damaged header.
    is_whole: bool,
    /// See [`Hole::markers`].
    markers: Option<Vec<ProducerId>>,
}

impl Gap {
    fn into_hole(self) -> Hole {
        Hole { markers: self.markers, ..Hole::at(self.offsets) }
    }
}

impl Opening<'_> {
    /// Whether the last segment is as a clean shutdown left it.
    pub(super) fn has_same_end(&self) -> bool {
        let (Some(extent), Some(last)) = (self.recovery.extent, self.source.segments.last()) else { return true };
        extent.last_segment_bytes.is_none_or(|bytes| (extent.last_segment, bytes) == (last.base_offset, last.size()))
    }

    /// Finds the offsets that are missing, and with them where the log starts.
    pub(super) fn find_holes(&mut self) -> Result<(), LogError> {
        let mut holes = self.confirm_holes()?;
        self.add_unlisted_holes(&mut holes)?;

        let (first_segment, checkpointed) = (self.source.segments[0].base_offset, self.recovery.log_start);
        self.source.start = holes.first().map_or(first_segment, |hole| hole.offsets.start.min(first_segment));
        self.source.log_start = checkpointed.max(self.remote_start.unwrap_or(self.source.start).min(self.source.start));
        self.source.holes = holes;
        Ok(())
    }

    /// The end of the last gap between segments that is no loss.
    pub(super) fn legal_gaps_end(&self) -> Result<Offset, LogError> {
        if let Some(extent) = self.recovery.extent {
            return Ok(extent.gaps_end);
        }

        // Above the recovery point, recovery decides. Behind a damaged segment, a repair does.
        let limit = self.recovery.recovery_point.max(self.compacted_end);
        let is_legal = |gap: &Gap| {
            let is_hole = self.source.holes.iter().any(|hole| hole.overlaps(&gap.offsets));
            gap.is_whole && !is_hole && (self.recovery.clean || gap.offsets.start < limit)
        };
        let gaps = self.gaps(Offset::ZERO..name::OFFSET_MAX)?;
        Ok(gaps.into_iter().rfind(is_legal).map_or(Offset::ZERO, |gap| gap.offsets.end))
    }

    /// Adds the gaps that the extent contradicts. One behind the synced offsets is a lost unsynced tail.
    fn add_unlisted_holes(&self, holes: &mut Vec<Hole>) -> Result<(), LogError> {
        let Some(extent) = self.recovery.extent else { return Ok(()) };
        let synced = self.recovery.recovery_point.max(extent.end);
        let is_same = extent.crc_of_segments(&self.source.segments) == extent.segments_crc;
        let is_first_covered = extent.start <= self.source.segments[0].base_offset;
        let from = if is_same && is_first_covered { extent.last_segment } else { Offset::ZERO };

        let before_first = extent.missing_before(self.source.segments[0].base_offset, self.recovery.log_start);
        let between = self.gaps(from..synced)?.into_iter().map(Gap::into_hole);
        let legal_end = extent.gaps_end.max(self.accepted_gaps_end).max(self.recovery.log_start);
        let between = between.filter(|gap| gap.offsets.start < synced && gap.offsets.end > legal_end);
        let mut gaps: Vec<Hole> = before_first.map(Hole::at).into_iter().chain(between).collect();
        gaps.retain(|gap| holes.iter().all(|hole| hole.offsets != gap.offsets));

        for gap in gaps {
            let lacks_epochs = holes.iter().any(|hole| hole.overlaps(&gap.offsets) && hole.lacks_epochs);
            holes.retain(|hole| !hole.overlaps(&gap.offsets));
            holes.push(Hole { lacks_epochs, ..gap });
        }
        holes.sort_by_key(|hole| hole.offsets.start);
        Ok(())
    }

    /// A full disk removes the checkpoint with the extent. The next start would then accept a hole that only the extent has revealed.
    pub(super) fn save_holes(&self) -> Result<(), DiskError> {
        if self.source.holes == self.listed.holes {
            return Ok(());
        }
        let file = HolesFile { holes: self.source.holes.clone(), lost: self.listed.lost.clone() };
        restore(&*self.source.disk, &self.source.dir.join(name::HOLES), file.to_text().as_bytes())
    }

    /// The gaps that the segments really have where holes are listed.
    fn confirm_holes(&self) -> Result<Vec<Hole>, LogError> {
        let mut holes = Vec::new();
        for listed in &self.listed.holes {
            let Range { start, end } = listed.offsets;
            let index = self.source.segments.partition_point(|segment| segment.base_offset <= start).saturating_sub(1);
            let base = self.source.segments[index].base_offset;
            let before_first = (start < base && base <= end).then(|| Hole::at(start..base));
            let between = self.gaps(base..end)?.into_iter().map(Gap::into_hole);
            for gap in before_first.into_iter().chain(between).filter(|gap| listed.overlaps(&gap.offsets)) {
                // More may have been lost since.
                let is_known = start <= gap.offsets.start && gap.offsets.end <= end;
                let hole = if is_known { Hole { offsets: gap.offsets, ..listed.clone() } } else { gap };
                holes.push(Hole { lacks_epochs: listed.lacks_epochs, ..hole });
            }
        }
        holes.dedup_by_key(|hole| hole.offsets.end);
        holes.retain(|hole| hole.offsets.end > self.recovery.log_start);
        Ok(holes)
    }

    /// The offsets between two segments, after those whose base offsets are in `bases`.
    fn gaps(&self, bases: Range<Offset>) -> Result<Vec<Gap>, LogError> {
        let mut gaps = Vec::new();
        for pair in self.source.segments.windows(2).filter(|pair| bases.contains(&pair[0].base_offset)) {
            let (segment, next) = (&pair[0], pair[1].base_offset);
            match self.gap_behind(segment, next).read_context(&segment.log_path()) {
                Ok(gap) if !gap.offsets.is_empty() => gaps.push(gap),
                Ok(_) => {}
                // A Fetch reports it.
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error.into()),
            }
            segment.close_files();
        }
        Ok(gaps)
    }

    /// The offsets from the last batch of a closed segment to the `next` one, which may be none.
    fn gap_behind(&self, segment: &Segment, next: Offset) -> io::Result<Gap> {
        // Apache Kafka's cleaner leaves a gap behind most segments, and those are not worth reading.
        let has_no_holes = self.listed.holes.is_empty();
        let gaps_end = self.recovery.extent.map_or(self.source.gap_limit, |extent| extent.gaps_end);
        let (scanned_end, is_whole) = segment.scan_end()?;
        if is_whole && (scanned_end == next || (has_no_holes && next <= gaps_end)) {
            return Ok(Gap { offsets: scanned_end..next, is_whole, markers: None });
        }

        // Without an extent, a gap behind intact batches is accepted whatever the policy is by now.
        let may_be_legal = is_whole && has_no_holes && self.recovery.extent.is_none();
        let gap_limit = if may_be_legal { gaps::ANYWHERE } else { self.source.gap_limit };

        // A damaged header may be the cause. A hole must not span the intact batches around it.
        let file = SegmentFile { file: segment.file()?, base_offset: segment.base_offset, size: segment.size() };
        let limits = Limits { next_segment: Some(next), log_end: next, gap_limit };
        let mut batches = PlacedBatches::new(&file, segment.base_offset, limits);
        let (mut position, mut end) = (0, segment.base_offset);
        while let (_, Some(batch)) = batches.next()? {
            (position, end) = (batch.end_position(), batch.header.next_offset());
        }

        let markers = markers_in(&file, position..file.size, end..next);
        Ok(Gap { offsets: end..next, is_whole: is_whole && end == scanned_end, markers })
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
    let stored =
        if has_file { load_offset(disk, dir, name::REMOTE_START, known, false)?.get() } else { name::OFFSET_MAX };

    // A start that is too high would count once a full disk has removed the extent.
    if let Some(start) = known.filter(|start| *start < stored) {
        restore(disk, &dir.join(name::REMOTE_START), format!("{start}\n").as_bytes())?;
    }
    Ok(Some(known.unwrap_or(stored)))
}

/// A full disk is no error: the next start finds the same again.
pub(super) fn restore(disk: &dyn Disk, path: &Path, content: &[u8]) -> Result<(), DiskError> {
    if content.is_empty() {
        return delete::remove_auxiliary(disk, path);
    }
    let is_full = |error: &io::Error| stream_disk::is_no_space(error);
    disk.replace(path, content)
        .or_else(|error| if is_full(&error) { Ok(()) } else { Err(error) })
        .context("replace", path)
}
