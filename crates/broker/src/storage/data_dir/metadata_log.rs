//! Where the metadata log is.

use std::io;
use std::path::{Path, PathBuf};

use stream_disk::{DirEntry, Disk, wait_for_descriptor};
use stream_partition::dirs::known::KNOWN_DIRS;
use stream_quorum::{LogPresence, log_presence};

use super::{DataDirError, META_PROPERTIES, METADATA_DIR, is_partition};

/// Which of the directories holds the metadata log; `None` in a new cluster.
///
/// # Errors
/// When several do, or when none does and there are partitions: what is missing may be a disk that is not mounted, a directory that is
/// not listed, or a part of a backup. So it is when the first directory alone is blank: a new cluster begins in it, and so it is the
/// first to be formatted.
pub(super) fn find(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Option<usize>, DataDirError> {
    let mut holder: Option<usize> = None;
    let mut found = Vec::new();
    let mut has_partitions = false;
    let mut is_formatted = Vec::new();
    for (index, dir) in dirs.iter().enumerate() {
        // One that is not there yet, or cannot be read, is for whoever opens it.
        let listed = list(disk, dir);
        let is_there = listed.is_ok();
        let entries = listed.unwrap_or_default();
        if entries.iter().any(is_metadata_log)
            && let Some(other) = holder.replace(index)
        {
            return Err(DataDirError::TwoMetadataLogs { one: dirs[other].clone(), other: dir.clone() });
        }
        let partitions = entries.iter().filter(|entry| entry.is_dir && is_partition(&entry.name)).count();
        has_partitions |= partitions > 0;
        let has_meta = entries.iter().any(|entry| entry.name == META_PROPERTIES);
        is_formatted.push(has_meta);
        found.push(match partitions {
            0 if has_meta => format!("{} has none", dir.display()),
            0 if is_there => format!("{} is empty", dir.display()),
            0 => format!("{} is not there", dir.display()),
            _ => format!("{} has {partitions}", dir.display()),
        });
    }
    let misses_first = is_formatted.first() == Some(&false) && is_formatted.contains(&true);
    if holder.is_none() && (has_partitions || misses_first) {
        return Err(DataDirError::NoMetadataLog { found: found.join(", ") });
    }
    Ok(holder)
}

/// The directory that gets a copy of the metadata log, if this node has lost its own: a replaced disk, or else the first.
pub(super) fn place_for_copy(disk: &dyn Disk, dirs: &[PathBuf]) -> Option<usize> {
    let has = |dir: &PathBuf, is_wanted: fn(&DirEntry) -> bool| {
        list(disk, dir).is_ok_and(|entries| entries.iter().any(is_wanted))
    };
    let has_partitions = || dirs.iter().any(|dir| has(dir, |entry| is_partition(&entry.name)));

    // Its name counts. A log that cannot be read now may be readable later, and then needs its directory's old id.
    let Some(holder) = dirs.iter().position(|dir| has(dir, is_metadata_log)) else {
        let unformatted = dirs.iter().position(|dir| !has(dir, |entry| entry.name == META_PROPERTIES));
        let previous = dirs.iter().position(|dir| has(dir, |entry| entry.name == KNOWN_DIRS));
        return has_partitions().then_some(previous.or(unformatted).unwrap_or(0));
    };

    let is_lost = match log_presence(disk, &dirs[holder].join(METADATA_DIR)) {
        LogPresence::Present => false,
        LogPresence::Absent => has_partitions(),
        LogPresence::SetAside => true,
    };
    (is_lost && find(disk, dirs).is_ok()).then_some(holder)
}

fn is_metadata_log(entry: &DirEntry) -> bool {
    entry.is_dir && entry.name == METADATA_DIR
}

/// The callers take an error for a directory that is missing or has failed, which a lack of descriptors does not show.
fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<DirEntry>> {
    wait_for_descriptor(|| disk.list(dir))
}
