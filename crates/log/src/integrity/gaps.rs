//! Which offset gaps are legal. Any other is a lost segment, a lost unsynced tail or a damaged base offset.
//!
//! **Between segments.** The segments that this broker writes begin where the previous one ends, on followers and after
//! compaction too. Apache Kafka's cleaner drops the last batches of a segment, and its recovery point checkpoint may be
//! a minute old. It syncs what it has cleaned, so a gap is harmless below the cleaner checkpoint, and below the files
//! of a cleaning that was killed before it wrote that checkpoint.
//!
//! **Within a segment** a gap looks like a damaged base offset, which no checksum covers. So `hanzo-last-gap` says up
//! to which offset a batch may follow one, before the gap is written. A mirror, a restore and their followers record
//! each gap that they copy. A compacted log records once that it may have gaps anywhere, whatever its policy is later.
//! 0.8.0 did not, so the policy and the cleaner checkpoint count too.

use std::path::Path;

use stream_disk::Disk;
use stream_types::Offset;

use crate::append::Group;
use crate::error::{Context, DiskError, LogError};
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::files::offset_file::OffsetFile;
use crate::log::{Log, Recovery};
use crate::read::reader::{LogReader, View};

/// The last gap of a log that is or was compacted.
pub(crate) const ANYWHERE: Offset = name::OFFSET_MAX;

/// Stores how far an interrupted cleaning had come. Recovery is about to remove the files that prove it, and may have to run again.
/// Returns the offset up to which gaps are harmless.
pub(crate) fn compacted_end(
    disk: &dyn Disk,
    dir: &Path,
    names: &[String],
    recovery: Recovery,
    stored: &OffsetFile,
) -> Result<Offset, LogError> {
    // A log with an extent was last written by this broker, whose compactions leave no gap.
    let cleaned = if recovery.extent.is_some() { Offset::ZERO } else { cleaned_end(names) };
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

/// What `hanzo-last-gap` says. That a damaged file is there is evidence enough to keep the batches.
pub(crate) fn last_gap_end(disk: &dyn Disk, dir: &Path) -> Result<Offset, LogError> {
    let file = OffsetFile::new(name::LAST_GAP);
    match file.load(disk, dir) {
        Ok(()) => Ok(file.get()),
        Err(error) if error.is_damage() => Ok(ANYWHERE),
        Err(error) => Err(error),
    }
}

impl LogReader {
    /// A batch that begins at or below this offset may follow a gap in its segment.
    pub(crate) fn gap_limit(&self, view: &View) -> Offset {
        view.unrecorded_gaps_end.max(self.last_gap.get())
    }

    /// Whether the offsets behind `end`, where the batches of `segment` end, are accounted for up to the next segment.
    pub(crate) fn is_accounted_for(&self, segment: Offset, end: Offset) -> bool {
        let view = self.view.read();
        let next_index = view.segments.partition_point(|it| it.base_offset <= segment);
        let Some(next) = view.segments.get(next_index).map(|it| it.base_offset) else { return true };

        let legal_end = view.continuity.gaps_end.max(self.compacted_end.get());
        let end = end.max(view.log_start);
        let is_its_hole = |hole: &std::ops::Range<Offset>| (hole.start.max(view.log_start), hole.end) == (end, next);
        match view.missing().find(|hole| segment < hole.end && hole.start < next) {
            Some(hole) => is_its_hole(hole),
            None => next <= end.max(legal_end),
        }
    }
}

impl Log {
    /// Records the last gap before a batch of `group`, durably. Call it before the group is written.
    pub(crate) fn record_last_gap(&self, group: &Group) -> Result<(), DiskError> {
        let mut previous_end = self.log_end();
        let mut gap_end = Offset::ZERO;
        for placed in &group.batches {
            if placed.header.base_offset > previous_end {
                gap_end = placed.header.base_offset;
            }
            previous_end = placed.header.next_offset();
        }
        if gap_end <= self.reader.last_gap.get() {
            return Ok(());
        }

        // Each record costs two fsyncs.
        let gap_end = if self.config.compact { ANYWHERE } else { gap_end };
        self.reader.last_gap.raise_to(&HeldDir::open(&**self.disk(), self.dir())?, gap_end)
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
        self.reader.compacted_end.raise_to(&HeldDir::open(&**self.disk(), self.dir())?, base_offset)
    }
}
