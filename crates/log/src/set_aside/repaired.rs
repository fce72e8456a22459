//! Damaged bytes whose records the log has again. Their entry is marked, because after a restart nothing else could tell them from those
//! of a loss that the operator has accepted.

use std::path::Path;

use stream_disk::Disk;

use super::unless_removed;
use crate::error::{Context, DiskError};

/// An empty file in the entry's directory.
pub(super) const MARK: &str = "repaired";

/// Marks the entry in `dir`, unless the operator has deleted it.
pub fn mark_repaired(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
    let path = dir.join(MARK);
    unless_removed(disk.replace(&path, &[])).context("write", &path)
}

pub(super) fn is_repaired(disk: &dyn Disk, dir: &Path) -> bool {
    disk.file_len(&dir.join(MARK)).is_ok()
}
