//! A node that has lost its metadata log, and not its partitions. It joins as a new replica, never founds a cluster, and shows the broker
//! no metadata until it has caught up (`rejoin.rs`).

use std::path::Path;
use std::sync::Arc;

use stream_disk::Disk;

use super::rejoin::REJOINING;
use crate::error::QuorumError;
use crate::quorum_state::FILE;
use crate::state_files::StateFiles;

/// The start of the name of a directory that holds a damaged log.
const DAMAGED_LOG: &str = "damaged-log-";
/// No node's log is known to be complete.
const NO_LEADER: &[u8] = b"-1";

/// What the directory of a metadata log holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogPresence {
    /// A log, a vote, or a copy in progress.
    Present,
    /// Nothing.
    Absent,
    /// Only what [`set_damaged_log_aside`] has left.
    SetAside,
}

/// Changes nothing. A directory that cannot be read is for [`crate::Node::open`] to report.
pub fn log_presence(disk: &dyn Disk, dir: &Path) -> LogPresence {
    let Ok(entries) = disk.list(dir) else { return LogPresence::Present };
    let has_content = |name: &str| !matches!(disk.file_len(&dir.join(name)), Ok(0));
    if entries.iter().any(|entry| !entry.is_dir && is_state(&entry.name) && has_content(&entry.name)) {
        return LogPresence::Present;
    }
    if entries.iter().any(|entry| entry.name.starts_with(DAMAGED_LOG)) {
        LogPresence::SetAside
    } else {
        LogPresence::Absent
    }
}

/// Has the next [`crate::Node::open`] copy the log from the others. The directory id has to be new: the old one may have voted.
///
/// # Errors
/// When the disk refuses.
pub fn begin_copy(disk: Arc<dyn Disk>, dir: &Path) -> Result<(), QuorumError> {
    StateFiles::new(disk, dir).replace(REJOINING, NO_LEADER)
}

/// Moves a log that does not open into a directory of its own, whose name is returned.
///
/// # Errors
/// When the disk refuses. What is left does not open either.
pub fn set_damaged_log_aside(disk: &dyn Disk, dir: &Path) -> Result<String, QuorumError> {
    move_aside(disk, dir, None)
}

/// As [`set_damaged_log_aside`]. The file `except` stays.
pub(super) fn move_aside(disk: &dyn Disk, dir: &Path, except: Option<&str>) -> Result<String, QuorumError> {
    let failed = |error| QuorumError::Io { action: "moving aside", file: dir.display().to_string(), error };
    let mut entries = disk.list(dir).map_err(failed)?;
    let number = entries.iter().filter_map(|entry| entry.name.strip_prefix(DAMAGED_LOG)?.parse::<u32>().ok()).max();
    let name = format!("{DAMAGED_LOG}{}", number.unwrap_or(0).saturating_add(1));
    let aside = dir.join(&name);
    disk.create_dir(&aside).map_err(failed)?;
    entries.retain(|entry| Some(entry.name.as_str()) != except);
    // A vote without its log would pass for an intact replica.
    entries.sort_by_key(|entry| entry.name != FILE);
    for entry in entries.iter().filter(|entry| !entry.is_dir && is_state(&entry.name)) {
        disk.rename(&dir.join(&entry.name), &aside.join(&entry.name)).map_err(failed)?;
        disk.sync_dir(&aside).and_then(|()| disk.sync_dir(dir)).map_err(failed)?;
    }
    Ok(name)
}

pub(super) fn is_state(name: &str) -> bool {
    [FILE, REJOINING].contains(&name) || name.ends_with(".log") || name.ends_with(".checkpoint")
}
