//! Deleting set-aside records: those that are obsolete, then the oldest that another broker has, until the rest is within its limits.

use std::path::{Path, PathBuf};

use super::{DIR, Entry, entries, unless_removed};
use crate::delete::{Cause, evict, evict_file};
use crate::disk::Disk;
use crate::error::{Context, DiskError};

/// How much may be set aside in one log directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// `hanzo.set.aside.max.bytes`.
    pub bytes_max: u64,
    /// `hanzo.disk.reserve.bytes`.
    pub disk_reserve_bytes: u64,
}

/// What may become of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Disposal {
    /// It may be the last copy, and stays whatever the limits say.
    Keep,
    /// It goes when the limits demand it.
    Evictable(Cause),
    /// It goes now.
    Obsolete(Cause),
}

/// The result of [`prune`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Pruned {
    /// Size of what is still set aside.
    pub kept_bytes: u64,
    /// Size of what was deleted to stay within the limits.
    pub evicted_bytes: u64,
}

/// Applies the limits to one log directory.
pub fn prune(
    disk: &dyn Disk,
    log_dir: &Path,
    limits: Limits,
    disposal: impl Fn(&Entry) -> Disposal,
) -> Result<Pruned, DiskError> {
    let mut kept = Vec::new();
    for entry in entries(disk, &log_dir.join(DIR))? {
        match disposal(&entry) {
            Disposal::Obsolete(cause) => evict(disk, &entry, cause)?,
            disposal => kept.push((files(disk, &entry.dir)?, entry, disposal)),
        }
    }
    let bytes: u64 = kept.iter().flat_map(|(files, _, _)| files).map(|(_, bytes)| bytes).sum();
    if bytes == 0 {
        return Ok(Pruned::default());
    }
    // A log directory is full unless more than the reserve is free.
    let free_min = limits.disk_reserve_bytes.saturating_add(1);
    let lacking = disk.free_bytes(log_dir).map_or(0, |free| free_min.saturating_sub(free));
    let excess = bytes.saturating_sub(limits.bytes_max).max(lacking);
    let mut evicted_bytes = 0;
    'evict: for (files, entry, disposal) in kept.iter().filter(|(files, _, _)| !files.is_empty()) {
        let Disposal::Evictable(cause) = *disposal else { continue };
        for (path, bytes) in files {
            if evicted_bytes >= excess {
                break 'evict;
            }
            evict_file(disk, entry, path, cause)?;
            evicted_bytes += bytes;
        }
        evict(disk, entry, cause)?;
    }
    Ok(Pruned { kept_bytes: bytes - evicted_bytes, evicted_bytes })
}

/// The files of an entry and their sizes, lowest offset first.
fn files(disk: &dyn Disk, dir: &Path) -> Result<Vec<(PathBuf, u64)>, DiskError> {
    let mut files = Vec::new();
    for file in unless_removed(disk.list(dir)).context("list", dir)?.into_iter().filter(|file| !file.is_dir) {
        let path = dir.join(file.name);
        let bytes = unless_removed(disk.file_len(&path)).context("measure", &path)?;
        files.push((path, bytes));
    }
    files.sort();
    Ok(files)
}
