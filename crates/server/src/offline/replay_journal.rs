//! `hanzo-stream replay-journal`: completes the segments of a node that crashed, so that other programs can read them.

use stream_config::ServerConfig;
use stream_disk::file::FileDisk;
use stream_disk::watched::WatchedDisk;
use stream_log::journal::needs_replay;
use stream_log::log_dir;
use stream_partition::dirs;

use super::error::OfflineError;
use super::stopped_node::{lock_all, print_line, restore_owner};

/// Replays and removes the journal of each log directory. The metadata log need not be among them.
///
/// # Errors
/// When a directory is not that of a stopped node, a journal is damaged, or the storage fails.
pub fn replay_journal(config: &ServerConfig, dry_run: bool) -> Result<(), OfflineError> {
    let disk = WatchedDisk::over(FileDisk);
    for dir in &config.log_dirs {
        if !dir.is_dir() || log_dir::read_meta_properties(&*disk, dir)?.is_none() {
            return Err(OfflineError::Refused(format!(
                "{} has no meta.properties: name the node's directories with --config or --data-dir",
                dir.display()
            )));
        }
    }
    let _locks = lock_all(&*disk, &config.log_dirs)?;
    let mut damage = Vec::new();
    for dir in &config.log_dirs {
        let outcome = if !needs_replay(&*disk, dir)? {
            "nothing to replay".to_owned()
        } else if dry_run {
            "needs replay; this was a dry run".to_owned()
        } else {
            let replayed = dirs::replay_journal(&*disk, dir)?;
            restore_owner(dir)?;
            damage.extend(replayed.damage_message(dir));
            if needs_replay(&*disk, dir)? {
                return Err(OfflineError::Journal(format!(
                    "{} is full: free some space and run this again",
                    dir.display()
                )));
            }
            format!("replayed {} bytes into {} segments", replayed.bytes, replayed.segments)
        };
        print_line(&format!("{}: {outcome}", dir.display()));
    }
    if damage.is_empty() { Ok(()) } else { Err(OfflineError::Journal(damage.join("\n"))) }
}
