//! The directories that a restore fills.
//!
//! From before the first write until after the last, the first of them has a file that lists them all. No broker starts
//! on it, and the next restore removes its files from those that it lists. A last line says if `--if-empty` has written
//! it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use stream_broker::offline::LastRestore;
use stream_broker::offline::data_dir::{self, METADATA_DIR, RESTORING};
use stream_config::ServerConfig;
use stream_disk::file::FileDisk;
use stream_disk::{DirEntry, Disk, DiskLock};
use stream_log::log_dir::{CLEAN_SHUTDOWN, LOCK, META_PROPERTIES, parse_partition_dir};
use stream_partition::dirs::known::KNOWN_DIRS;
use stream_partition::dirs::{EXTENTS, SPARE_SUFFIX, TOPIC_IDS};
use stream_store::backup::Spool;

use crate::offline::error::OfflineError;
use crate::offline::stopped_node::{VOLUME_ENTRIES, lock_all};
use crate::platform::unnamed_file;

const UNATTENDED: &str = "--if-empty";

/// What the directories hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Content {
    /// Nothing that a broker would start from. There may be foreign files.
    Nothing,
    Data,
    /// An interrupted `restore --if-empty`.
    UnattendedRestore,
    /// An interrupted restore whose flags are not known.
    ManualRestore,
}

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
        let target = Target::of(config)?;
        target.leftovers()?;
        Ok(target)
    }

    /// Changes nothing either.
    pub(super) fn content(config: &ServerConfig) -> Result<Content, OfflineError> {
        let target = Target::of(config)?;
        // The broker's own check, so that it never finds a node empty that was said to have data.
        let is_empty = data_dir::is_new(&*stream_broker::linux_host(), config);

        Ok(match fs::read_to_string(target.marker()) {
            Err(error) if error.kind() == ErrorKind::NotFound && is_empty => Content::Nothing,
            Err(error) if error.kind() == ErrorKind::NotFound => Content::Data,
            Err(error) => return Err(failed(&target.marker())(error)),
            // The file is created before it is written.
            Ok(listed) if listed.lines().last().map_or(is_empty, |last| last == UNATTENDED) => {
                Content::UnattendedRestore
            }
            Ok(_) => Content::ManualRestore,
        })
    }

    fn of(config: &ServerConfig) -> Result<Target, OfflineError> {
        let dirs = config.log_dirs.iter().map(|dir| std::path::absolute(dir).map_err(failed(dir)));
        Ok(Target { dirs: dirs.collect::<Result<_, _>>()? })
    }

    /// One on the volume of the first directory, if its file system has files without a name.
    pub(super) fn spool(&self) -> Spool {
        self.volume().and_then(unnamed_file).map(Spool::new).unwrap_or_default()
    }

    /// The free bytes on that volume.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        FileDisk.free_bytes(self.volume()?)
    }

    /// The free bytes on all volumes, once an interrupted restore is removed.
    pub(super) fn available_bytes(&self) -> Option<u64> {
        let mut by_device = BTreeMap::new();
        for dir in &self.dirs {
            let volume = dir.ancestors().find(|dir| dir.is_dir())?;
            by_device.insert(fs::metadata(volume).ok()?.dev(), FileDisk.free_bytes(volume)?);
        }

        let leftovers = self.leftovers().ok()?;
        let files = leftovers.iter().filter_map(|dir| fs::read_dir(dir).ok()).flatten().flatten();
        let sizes = files.filter_map(|file| file.metadata().ok()).map(|file| file.len());
        Some(by_device.into_values().chain(sizes).sum())
    }

    fn volume(&self) -> Option<&Path> {
        self.dirs[0].ancestors().find(|dir| dir.is_dir())
    }

    /// Marks the directories, and removes what an interrupted restore has left.
    pub(super) fn begin(&self, is_unattended: bool) -> Result<Marked, OfflineError> {
        let _locks = lock_all(&FileDisk, &self.dirs)?;
        let first = &self.dirs[0];
        let marker = self.marker();

        // Again, because reading the backup took a while.
        let leftovers = self.leftovers()?;

        stream_disk::create_dir_durably(&FileDisk, first).map_err(failed(first))?;
        let lock = FileDisk.lock(&marker).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => {
                OfflineError::Refused(format!("another restore is writing to {}", first.display()))
            }
            _ => failed(&marker)(error),
        })?;

        // Removed before the list is rewritten, so that the old list still covers what an interruption leaves.
        for path in &leftovers {
            let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            removed.map_err(failed(path))?;
        }

        let mut listed: String = self.dirs.iter().map(|dir| format!("{}\n", dir.display())).collect();
        if is_unattended {
            listed += &format!("{UNATTENDED}\n");
        }

        // Durable before the first log is written. Otherwise a crash could leave a partial restore without its mark.
        let mut file = fs::File::create(&marker).map_err(failed(&marker))?;
        file.write_all(listed.as_bytes()).map_err(failed(&marker))?;
        file.sync_all().map_err(failed(&marker))?;
        FileDisk.sync_dir(first).map_err(failed(&marker))?;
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
            let entries = entries(dir)?;

            // The first directory holds the list, and may be mounted elsewhere by now.
            let is_listed = (index == 0 && self.marker().exists()) || listed.lines().any(|line| Path::new(line) == dir);
            let foreign = entries.iter().filter(|entry| !(is_listed && is_written_by_restore(entry)));
            if let Some(name) = foreign.map(|entry| &entry.name).min() {
                return Err(OfflineError::Refused(format!(
                    "data directory {} is not empty (it has {}): restore needs empty directories; move its content \
                     away, or name another with --data-dir",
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

/// What is in a directory, apart from what any empty one may have.
fn entries(dir: &Path) -> Result<Vec<DirEntry>, OfflineError> {
    let mut entries = match FileDisk.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        entries => entries.map_err(failed(dir))?,
    };
    entries.retain(|entry| ![LOCK, RESTORING].iter().chain(&VOLUME_ENTRIES).any(|name| entry.name == *name));
    Ok(entries)
}

fn is_written_by_restore(entry: &DirEntry) -> bool {
    let name = entry.name.strip_suffix(".tmp").unwrap_or(&entry.name);
    let name = name.strip_suffix(SPARE_SUFFIX).unwrap_or(name);
    [METADATA_DIR, KNOWN_DIRS, TOPIC_IDS, EXTENTS, LastRestore::FILE].contains(&name)
        || name.ends_with("-offset-checkpoint")
        || [META_PROPERTIES, CLEAN_SHUTDOWN].contains(&name)
        || (entry.is_dir && parse_partition_dir(name).is_some())
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> OfflineError {
    move |error| OfflineError::write(format!("cannot use {}: {error}", path.display()))
}
