//! Compares a log with its [`Extent`](crate::Extent) when it is opened, and with its batches where the two differ.
//!
//! - A segment that does not end where the next begins has lost records. The log opens, refuses to read those offsets, and keeps its start.
//! - Epochs and aborted transactions are derived from the batches, so they are built again (`rebuild.rs`).
//! - A log without an extent comes from an earlier release or from Apache Kafka. Its gaps are accepted, and its files believed.

use std::io;
use std::ops::Range;
use std::path::Path;

use stream_types::Offset;

use super::Opening;
use crate::delete;
use crate::disk::Disk;
use crate::error::{Context, DiskError, LogError};
use crate::extent::Continuity;
use crate::log::Recovery;
use crate::name;
use crate::offset_file::OffsetFile;
use crate::repair::{Hole, HolesFile};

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
        let Some(extent) = self.recovery.extent else {
            let gaps_end = self.gaps(Offset::ZERO..log_end)?.last().map_or(Offset::ZERO, |gap| gap.end);
            return Ok(Continuity { missing, lost, gaps_end, ..Continuity::default() });
        };
        self.add_unlisted_holes(&mut missing, log_end)?;
        let has_same_epochs = extent.crc_of_epochs(&self.epochs, self.recovery.log_start) == extent.epochs_crc;
        for hole in &mut missing {
            hole.lacks_epochs |= !has_same_epochs || hole.offsets.end > extent.end;
        }
        if !has_same_epochs {
            self.rebuild_epochs(&extent, log_end, &missing)?;
        }
        if extent.crc_of_aborted(&self.replay.transactions.aborted) != extent.aborted_crc {
            self.rebuild_aborted(log_end, &missing)?;
        }
        Ok(Continuity { missing, lost, gaps_end: extent.gaps_end, expiring_end: Offset::ZERO })
    }

    /// Adds the gaps that the extent contradicts, and that begin below `end`.
    pub(super) fn add_unlisted_holes(&self, holes: &mut Vec<Hole>, end: Offset) -> Result<(), LogError> {
        let Some(extent) = self.recovery.extent else {
            return Ok(());
        };
        let is_same = extent.crc_of_segments(&self.segments) == extent.segments_crc;
        let from = if is_same { extent.last_segment } else { extent.start };
        let mut gaps = Vec::from_iter(extent.missing_before(self.segments[0].base_offset, self.recovery.log_start));
        gaps.extend(self.gaps(from..self.recovery.recovery_point)?.into_iter().filter(|gap| gap.end > extent.gaps_end));
        gaps.retain(|gap| gap.start < end && gap.end > self.accepted_gaps_end);
        gaps.retain(|gap| holes.iter().all(|hole| hole.offsets != *gap));
        for gap in gaps {
            let lacks_epochs = holes.iter().any(|hole| hole.overlaps(&gap) && hole.lacks_epochs);
            holes.retain(|hole| !hole.overlaps(&gap));
            holes.push(Hole { lacks_epochs, ..Hole::at(gap) });
        }
        holes.sort_by_key(|hole| hole.offsets.start);
        Ok(())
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
                let hole = if is_known { Hole { offsets: gap, ..listed.clone() } } else { Hole::at(gap) };
                holes.push(Hole { lacks_epochs: listed.lacks_epochs, ..hole });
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
