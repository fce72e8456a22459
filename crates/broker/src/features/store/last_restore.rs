//! The file `hanzo-restored`, in which `restore` tells the broker what it did. Nobody may have watched it run.

use std::io;
use std::path::{Path, PathBuf};

use stream_disk::Disk;
use stream_types::WallMillis;

/// The restore that has filled this node's directories.
#[derive(Clone, Copy, Debug)]
pub struct LastRestore {
    /// When it ran.
    pub time: WallMillis,
    /// The time of the backup, or of the oldest of several.
    pub backup_time: WallMillis,
}

impl LastRestore {
    /// The file's name in a log directory.
    pub const FILE: &str = "hanzo-restored";

    /// Durable when it returns.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn write(self, disk: &dyn Disk, log_dir: &Path) -> io::Result<()> {
        disk.replace(&log_dir.join(Self::FILE), format!("{} {}\n", self.time.0, self.backup_time.0).as_bytes())
    }

    /// A damaged file is ignored: only a note depends on it.
    pub(super) fn read(disk: &dyn Disk, log_dirs: &[PathBuf]) -> Option<LastRestore> {
        let content = log_dirs.iter().find_map(|dir| disk.read(&dir.join(Self::FILE), 64).ok())?;
        let (time, backup_time) = str::from_utf8(&content).ok()?.trim().split_once(' ')?;
        Some(LastRestore { time: WallMillis(time.parse().ok()?), backup_time: WallMillis(backup_time.parse().ok()?) })
    }
}
