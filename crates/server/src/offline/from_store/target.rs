//! The directories that a restore fills.
//!
//! From before the first write until after the last, the first of them has a file that lists them all. No broker starts on it, and the
//! next restore empties the directories that it lists.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use stream_broker::offline::data_dir::RESTORING;
use stream_config::ServerConfig;
use stream_log::disk::file::FileDisk;
use stream_log::disk::{Disk, DiskLock};
use stream_log::log_dir::LOCK;

use crate::offline::error::OfflineError;
use crate::offline::stopped_node::lock_all;

/// Directories that are empty, or hold only an interrupted restore.
#[derive(Debug)]
pub(super) struct Target {
    /// Absolute; never empty.
    dirs: Vec<PathBuf>,
}

/// Directories that are marked as incomplete.
#[derive(Debug)]
pub(super) struct Marked {
    marker: PathBuf,
    /// Excludes another restore while the directories' own locks change hands.
    _lock: Box<dyn DiskLock>,
    /// Closing it would release the lock.
    _file: fs::File,
}

impl Target {
    /// Changes nothing.
    pub(super) fn inspect(config: &ServerConfig) -> Result<Target, OfflineError> {
        let dirs = config.log_dirs.iter().map(|dir| std::path::absolute(dir).map_err(failed(dir)));
        let target = Target { dirs: dirs.collect::<Result<_, _>>()? };
        target.leftovers()?;
        Ok(target)
    }

    /// Marks the directories, and removes what an interrupted restore has left.
    pub(super) fn begin(self) -> Result<Marked, OfflineError> {
        let _locks = lock_all(&FileDisk, &self.dirs)?;
        let (first, marker) = (&self.dirs[0], self.marker());
        // Again, because reading the backup took a while.
        let leftovers = self.leftovers()?;
        stream_log::disk::create_dir_durably(&FileDisk, first).map_err(failed(first))?;
        let lock = FileDisk.lock(&marker).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => {
                OfflineError::Refused(format!("another restore is writing to {}", first.display()))
            }
            _ => failed(&marker)(error),
        })?;
        for path in &leftovers {
            let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            removed.map_err(failed(path))?;
        }
        let listed: String = self.dirs.iter().map(|dir| format!("{}\n", dir.display())).collect();
        let mut file = fs::File::create(&marker).map_err(failed(&marker))?;
        let synced = file.write_all(listed.as_bytes()).and_then(|()| file.sync_all());
        synced.and_then(|()| FileDisk.sync_dir(first)).map_err(failed(&marker))?;
        Ok(Marked { marker, _lock: lock, _file: file })
    }

    fn marker(&self) -> PathBuf {
        self.dirs[0].join(RESTORING)
    }

    /// The files of an interrupted restore. Any other content is refused.
    fn leftovers(&self) -> Result<Vec<PathBuf>, OfflineError> {
        let listed = fs::read_to_string(self.marker()).unwrap_or_default();
        let mut leftovers = Vec::new();
        for (index, dir) in self.dirs.iter().enumerate() {
            let mut entries = match FileDisk.list(dir) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                entries => entries.map_err(failed(dir))?,
            };
            entries.retain(|entry| ![LOCK, RESTORING, "lost+found"].contains(&entry.name.as_str()));
            // The first directory holds the list, and may be mounted elsewhere by now.
            let is_listed = (index == 0 && self.marker().exists()) || listed.lines().any(|line| Path::new(line) == dir);
            if let Some(name) = entries.iter().map(|entry| &entry.name).min().filter(|_| !is_listed) {
                return Err(OfflineError::Refused(format!(
                    "data directory {} is not empty (it has {}): restore needs empty directories; name another with --data-dir",
                    dir.display(),
                    name.escape_debug()
                )));
            }
            leftovers.extend(entries.iter().map(|entry| dir.join(&entry.name)));
        }
        Ok(leftovers)
    }
}

impl Marked {
    /// Lets a broker start.
    pub(super) fn finish(self) -> Result<(), OfflineError> {
        let dir = self.marker.parent().unwrap_or(&self.marker);
        fs::remove_file(&self.marker).and_then(|()| FileDisk.sync_dir(dir)).map_err(failed(&self.marker))
    }
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> OfflineError {
    move |error| OfflineError::write(format!("cannot use {}: {error}", path.display()))
}
