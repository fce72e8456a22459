//! The journals of the log directories: replay at startup, and turning them on.

use std::path::Path;
use std::sync::Arc;

use stream_disk::Disk;
use stream_log::LogError;
use stream_log::journal::{self, Journal, JournalConfig, Replayed};

use super::LogDirs;
use super::previous_run::remove_run_marker;

/// Replays the journal of a locked log directory. After damage the broker no longer claims that the directory is complete.
///
/// # Errors
/// When the disk fails.
pub fn replay_journal(disk: &dyn Disk, dir: &Path) -> Result<Replayed, LogError> {
    journal::replay(disk, dir, || remove_run_marker(disk, dir))
}

impl LogDirs {
    /// Lets the logs use their directory's journal.
    pub fn enable_journals(&self, config: JournalConfig) {
        self.journals().for_each(|journal| journal.enable(config));
    }

    /// The journal of each directory.
    pub fn journals(&self) -> impl Iterator<Item = &Arc<Journal>> {
        self.dirs.iter().map(|dir| &dir.journal)
    }

    /// What was replayed in each directory at startup.
    pub fn replayed(&self) -> impl Iterator<Item = (&Path, &Replayed)> {
        self.dirs.iter().map(|dir| (dir.held.path.as_path(), &dir.replayed))
    }
}
