//! Which offset gaps between segments are left by compaction, and which mean that a segment has lost its unsynced tail.
//!
//! The segments that this broker writes begin where the previous one ends, on followers and after compaction too. Apache Kafka's
//! cleaner drops the last batches of a segment, and its recovery point checkpoint may be a minute old. It syncs what it has cleaned, so
//! a gap is harmless below the cleaner checkpoint, and below the files of a cleaning that was killed before it wrote that checkpoint.
//!
//! Within a segment, a gap before the log's last batch looks like a damaged base offset, which no checksum covers. A mirror, a restore
//! and their followers copy such gaps, so an uncompacted log records them first.

use std::path::Path;

use stream_types::Offset;

use crate::append::Group;
use crate::disk::Disk;
use crate::error::{Context, DiskError, LogError};
use crate::held_dir::HeldDir;
use crate::log::{Log, Recovery};
use crate::name;
use crate::offset_file::{self, OffsetFile};

/// Stores how far an interrupted cleaning had come. Recovery is about to remove the files that prove it, and may have to run again.
/// Returns the offset up to which gaps are harmless.
pub(crate) fn compacted_end(
    disk: &dyn Disk,
    dir: &Path,
    names: &[String],
    recovery: Recovery,
    stored: &OffsetFile,
) -> Result<Offset, LogError> {
    let cleaned = cleaned_end(names);
    if cleaned > recovery.recovery_point.max(recovery.first_dirty) {
        match HeldDir::open(disk, &dir.into()).and_then(|dir| stored.raise_to(&dir, cleaned)) {
            Err(error) if !error.is_no_space() => return Err(error.into()),
            // Only removing those files makes room.
            _ => {}
        }
    }
    Ok(cleaned.max(stored.get()).max(recovery.first_dirty))
}

/// A cleaner works from the oldest segment on: it writes `.cleaned`, renames that to `.swap`, and the replaced segments to `.deleted`.
fn cleaned_end(names: &[String]) -> Offset {
    let logs = |state: &'static str| {
        let parsed = names.iter().filter_map(|name| name::parse(name));
        parsed.filter(move |(_, suffix)| suffix.strip_prefix(name::LOG) == Some(state)).map(|(offset, _)| offset)
    };
    let replaced = logs(name::DELETED).chain(logs(name::SWAP)).max();
    let after_replaced = replaced.and_then(|replaced| logs("").filter(|offset| *offset > replaced).min());
    logs(name::CLEANED).chain(after_replaced).max().unwrap_or(Offset::ZERO)
}

/// Up to this base offset, a batch of the log in `dir` may follow a gap. A damaged file vouches for none.
pub(crate) fn last_gap_end(disk: &dyn Disk, dir: &Path) -> Result<Offset, LogError> {
    let file = OffsetFile::new(name::LAST_GAP);
    match file.load(disk, dir) {
        Err(error) if !error.is_damage() => Err(error),
        _ => Ok(file.get()),
    }
}

impl Log {
    /// Records the last gap before a batch of `group`, durably. Call it before the group is written.
    pub(crate) fn record_last_gap(&self, group: &Group) -> Result<(), DiskError> {
        // Recovery expects gaps there, and each would cost two fsyncs.
        if self.config.compact {
            return Ok(());
        }

        let mut previous_end = self.log_end();
        let mut gap_end = None;
        for placed in &group.batches {
            if placed.header.base_offset > previous_end {
                gap_end = Some(placed.header.base_offset);
            }
            previous_end = placed.header.next_offset();
        }

        let Some(gap_end) = gap_end else { return Ok(()) };
        HeldDir::open(&**self.disk(), self.dir())?.replace(name::LAST_GAP, &offset_file::content(gap_end))
    }

    /// Lets the next segment begin at `base_offset`, beyond the log's end: a gap of more than 31 bits fits into no segment.
    pub(crate) fn allow_gap_before(&mut self, base_offset: Offset) -> Result<(), DiskError> {
        let unsynced: Vec<_> = {
            let view = self.reader.view.read();
            view.segments.iter().skip(view.segment_index(view.synced)).cloned().collect()
        };
        for segment in unsynced {
            segment.sync().context("sync", &segment.log_path())?;
        }
        self.compacted_end.raise_to(&HeldDir::open(&**self.disk(), self.dir())?, base_offset)
    }
}
