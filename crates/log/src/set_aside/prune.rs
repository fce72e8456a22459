//! Deleting set-aside records: those that are obsolete, then the oldest that another copy holds, until the rest is within its limits.

use std::path::{Path, PathBuf};

use stream_disk::{DirEntry, Disk};
use stream_types::Offset;

use super::committed::committed_end;
use super::repaired::{self, is_repaired};
use super::{DIR, Entry, entries, unless_removed};
use crate::delete::{Cause, evict, evict_file};
use crate::error::{Context, DiskError};
use crate::files::name;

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
    /// It goes when the limits demand it, as far as another copy holds its files.
    Evictable(Cause),
    /// It goes now.
    Obsolete(Cause),
}

/// An entry that stays.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kept {
    /// Which.
    pub entry: Entry,
    /// Size of its files.
    pub bytes: u64,
    /// Its records below this offset were committed, and may be in no log.
    pub committed_end: Option<Offset>,
    /// Whether a repair has brought all its records back.
    pub is_repaired: bool,
}

impl Kept {
    fn read(disk: &dyn Disk, entry: Entry, bytes: u64) -> Result<Kept, DiskError> {
        let committed_end = committed_end(disk, &entry)?;
        Ok(Kept { is_repaired: is_repaired(disk, &entry.dir), entry, bytes, committed_end })
    }
}

/// The result of [`prune`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Pruned {
    /// What is still set aside, oldest first.
    pub kept: Vec<Kept>,
    /// Size of what was deleted to stay within the limits.
    pub evicted_bytes: u64,
}

/// Applies the limits to one log directory. `is_held` says whether another copy holds the records of a file; it is called only for one that
/// is about to be evicted.
pub fn prune(
    disk: &dyn Disk,
    log_dir: &Path,
    limits: Limits,
    disposal: impl Fn(&Entry) -> Disposal,
    mut is_held: impl FnMut(&Entry, &Path) -> bool,
) -> Result<Pruned, DiskError> {
    let mut found = Vec::new();
    for entry in entries(disk, &log_dir.join(DIR))? {
        match disposal(&entry) {
            Disposal::Obsolete(cause) => evict(disk, &entry, cause)?,
            disposal => found.push((files(disk, &entry.dir)?, entry, disposal)),
        }
    }
    let bytes: u64 = found.iter().flat_map(|(files, _, _)| files).map(|(_, bytes)| bytes).sum();
    if bytes == 0 {
        return Ok(Pruned::default());
    }
    // A log directory is full unless more than the reserve is free.
    let free_min = limits.disk_reserve_bytes.saturating_add(1);
    let lacking = disk.free_bytes(log_dir).map_or(0, |free| free_min.saturating_sub(free));
    let excess = bytes.saturating_sub(limits.bytes_max).max(lacking);
    let mut pruned = Pruned::default();
    for (files, entry, disposal) in found.into_iter().filter(|(files, _, _)| !files.is_empty()) {
        let mut is_replaceable = |path: &Path| is_repaired(disk, &entry.dir) || is_held(&entry, path);
        let mut left = Vec::new();
        for (path, bytes) in files {
            match disposal {
                Disposal::Evictable(cause) if pruned.evicted_bytes < excess && is_replaceable(&path) => {
                    evict_file(disk, &entry, &path, cause)?;
                    pruned.evicted_bytes += bytes;
                }
                _ => left.push(bytes),
            }
        }
        match disposal {
            Disposal::Evictable(cause) if left.is_empty() => evict(disk, &entry, cause)?,
            _ => pruned.kept.push(Kept::read(disk, entry, left.iter().sum())?),
        }
    }
    Ok(pruned)
}

/// What is set aside in one log directory, oldest first.
pub fn list(disk: &dyn Disk, log_dir: &Path) -> Result<Vec<Kept>, DiskError> {
    let mut kept = Vec::new();
    for entry in entries(disk, &log_dir.join(DIR))? {
        let bytes = files(disk, &entry.dir)?.iter().map(|(_, bytes)| bytes).sum();
        // An empty one is about to be filled.
        if bytes > 0 {
            kept.push(Kept::read(disk, entry, bytes)?);
        }
    }
    Ok(kept)
}

/// Deletes an entry that the operator has named.
pub fn delete(disk: &dyn Disk, entry: &Entry) -> Result<(), DiskError> {
    evict(disk, entry, Cause::Accepted)
}

/// The files of an entry and their sizes, lowest offset first.
pub(super) fn files(disk: &dyn Disk, dir: &Path) -> Result<Vec<(PathBuf, u64)>, DiskError> {
    let is_mark = |file: &DirEntry| file.name.ends_with(name::COMMITTED) || file.name == repaired::MARK;
    let is_records = |file: &DirEntry| !file.is_dir && !is_mark(file);

    let mut files = Vec::new();
    for file in unless_removed(disk.list(dir)).context("list", dir)?.into_iter().filter(is_records) {
        let path = dir.join(file.name);
        let bytes = unless_removed(disk.file_len(&path)).context("measure", &path)?;
        files.push((path, bytes));
    }
    files.sort();
    Ok(files)
}
