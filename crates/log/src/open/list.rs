//! Lists a log's directory, after finishing the compaction or the deletion that a crash has interrupted there.

use std::path::Path;

use stream_disk::Disk;
use stream_types::Offset;

use super::verify;
use crate::compact;
use crate::dedup::sample_file;
use crate::delete::{Cause, remove_auxiliary};
use crate::derive::Listing;
use crate::error::{Context, LogError};
use crate::files::name;
use crate::files::offset_file::OffsetFile;
use crate::integrity::gaps;
use crate::log::Recovery;

/// What a directory holds, by name, and in its small files.
pub(super) struct Contents {
    /// Base offsets, ascending.
    pub(super) segments: Vec<Offset>,
    /// Base offsets of the segments that may know of aborted transactions.
    pub(super) txn_indexes: Vec<Offset>,
    /// Those of the segments whose `.txnindex` was about to be replaced.
    pub(super) unfinished_txn_indexes: Vec<Offset>,
    pub(super) listing: Listing,
    /// Gaps between segments up to here are left by compaction.
    pub(super) cleaned_end: Offset,
    /// `hanzo-compacted-end`: those up to here are known to be no damage.
    pub(super) compacted_end: OffsetFile,
    /// What that file had before this start.
    pub(super) previous_compacted_end: Offset,
    pub(super) last_gap: OffsetFile,
    pub(super) tombstone_horizon: OffsetFile,
    /// See `dedup/sample_file.rs`.
    pub(super) has_samples: bool,
    pub(super) has_checkpoint: bool,
    /// See `tiered/start_file.rs`.
    pub(super) remote_start: Option<Offset>,
}

impl Contents {
    pub(super) fn list(disk: &dyn Disk, dir: &Path, recovery: Recovery) -> Result<Contents, LogError> {
        let mut names = list_names(disk, dir)?;
        let known = recovery.extent.map(|_| Offset::ZERO);
        let compacted_end = verify::load_offset(disk, dir, name::COMPACTED_END, known, false)?;
        let previous_compacted_end = compacted_end.get();

        // Before the swaps are finished, which removes the evidence. A compaction may have gone on after the last
        // checkpoint of a clean shutdown.
        let cleaned_end = gaps::compacted_end(disk, dir, &names, recovery, &compacted_end)?;
        let is_exact = recovery.clean && !names.iter().any(|name| name.ends_with(name::SWAP));
        let known = recovery.extent.map(|extent| extent.tombstone_horizon);
        let tombstone_horizon = verify::load_offset(disk, dir, name::TOMBSTONE_HORIZON, known, is_exact)?;

        if compact::finish_swaps(disk, dir, &names)? {
            names = list_names(disk, dir)?;
        }
        if finish_removals(disk, dir, &names)? {
            names = list_names(disk, dir)?;
        }

        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let last_gap_end = if has(name::LAST_GAP) { gaps::last_gap_end(disk, dir)? } else { Offset::ZERO };
        let mut contents = Contents {
            segments: Vec::new(),
            txn_indexes: Vec::new(),
            unfinished_txn_indexes: Vec::new(),
            listing: Listing::of(names.iter()),
            cleaned_end,
            compacted_end,
            previous_compacted_end,
            last_gap: OffsetFile::with(name::LAST_GAP, last_gap_end),
            tombstone_horizon,
            has_samples: has(sample_file::FILE_NAME),
            has_checkpoint: has(name::SEGMENT_CHECKPOINT),
            remote_start: verify::remote_start(disk, dir, has(name::REMOTE_START), recovery)?,
        };

        names.retain(|name| name != name::SEGMENT_CHECKPOINT);
        for (offset, suffix) in names.iter().filter_map(|name| name::parse(name)) {
            match suffix {
                name::LOG => contents.segments.push(offset),
                name::TXN_INDEX => contents.txn_indexes.push(offset),
                name::UNFINISHED_TXN_INDEX => contents.unfinished_txn_indexes.push(offset),
                _ if suffix.ends_with(name::DELETED) => remove_auxiliary(disk, &name::path(dir, offset, suffix))?,
                _ if suffix.ends_with(name::REPAIRED) => {
                    // An interrupted repair may have written indexes that the extent does not know.
                    contents.unfinished_txn_indexes.push(offset);
                    remove_auxiliary(disk, &name::path(dir, offset, suffix))?;
                }
                _ => {}
            }
        }
        contents.segments.sort();
        Ok(contents)
    }

    /// For a directory without segments. The log may get other batches at the same offsets.
    pub(super) fn remove_derived_files(&self, disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
        let snapshots = self.listing.snapshots.iter().map(|offset| name::file(*offset, name::SNAPSHOT));
        let txn_indexes = self.txn_indexes.iter().map(|base| name::file(*base, name::TXN_INDEX));
        for file in
            snapshots.chain(txn_indexes).chain([name::EPOCH_CHECKPOINT, name::SEGMENT_CHECKPOINT].map(String::from))
        {
            remove_auxiliary(disk, &dir.join(file))?;
        }
        Ok(())
    }
}

fn list_names(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, LogError> {
    Ok(disk.list(dir).context("list", dir)?.into_iter().map(|entry| entry.name).collect())
}

/// Completes the removal of segments that a crash has interrupted. Always the oldest go: where one has been
/// renamed durably, those before it were to go too. Whether there were any.
fn finish_removals(disk: &dyn Disk, dir: &Path, names: &[String]) -> Result<bool, LogError> {
    let parsed = || names.iter().filter_map(|name| name::parse(name));
    let is_removed = |suffix: &str| suffix.ends_with(name::EXPIRED);
    let Some(last) = parsed().filter(|(_, suffix)| is_removed(suffix)).map(|(offset, _)| offset).max() else {
        return Ok(false);
    };
    let deletion = Cause::Retention { end: last.plus(1) }.permit(Offset::ZERO..last.plus(1), dir)?;
    for (offset, _) in parsed().filter(|(offset, suffix)| *suffix == name::LOG && *offset <= last) {
        deletion.remove_segment(disk, dir, offset)?;
    }
    disk.sync_dir(dir).context("sync", dir)?;
    for (offset, suffix) in parsed().filter(|(_, suffix)| is_removed(suffix)) {
        remove_auxiliary(disk, &name::path(dir, offset, suffix))?;
    }
    Ok(true)
}
