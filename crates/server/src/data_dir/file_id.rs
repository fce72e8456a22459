//! Tells a log directory from a file-level copy of it. A block-level snapshot cannot be told apart this way.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// The creation time of the directory's lock file, which no copy preserves; its inode number where the file system keeps none.
pub(crate) fn of(log_dir: &Path) -> u64 {
    let Ok(metadata) = fs::metadata(log_dir.join(super::LOCK)) else { return 0 };
    let created = metadata.created().ok().and_then(|created| created.duration_since(UNIX_EPOCH).ok());
    created.and_then(|created| u64::try_from(created.as_nanos()).ok()).unwrap_or(metadata.ino())
}
