//! The data directories of a stopped node, locked, with the metadata that they hold.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_broker::offline::data_dir::{self, METADATA_DIR};
use stream_client::clock;
use stream_config::ServerConfig;
use stream_disk::file::FileDisk;
use stream_disk::watched::WatchedDisk;
use stream_disk::{Disk, DiskLock};
use stream_log::{LogError, log_dir};
use stream_metadata::{MetadataImage, encode_entry};
use stream_quorum::OfflineLog;
use stream_types::NodeId;

use super::error::OfflineError;

/// What a file system or a provisioner puts into an empty volume. Offline commands leave these alone.
pub(crate) const VOLUME_ENTRIES: [&str; 4] = ["lost+found", ".snapshot", ".zfs", ".keep"];

#[derive(Debug)]
pub(super) struct StoppedNode {
    pub(super) disk: Arc<dyn Disk>,
    /// Those of `log.dirs` that are formatted.
    pub(super) dirs: Vec<PathBuf>,
    pub(super) log: OfflineLog,
    pub(super) image: MetadataImage,
    _locks: Vec<Box<dyn DiskLock>>,
}

impl StoppedNode {
    /// Locks and reads `log.dirs`, and changes nothing. The node's identity is that of the directories.
    pub(super) fn open(config: &ServerConfig) -> Result<StoppedNode, OfflineError> {
        let disk = WatchedDisk::over(FileDisk);
        let Some(holder) = config.log_dirs.iter().find(|dir| dir.join(METADATA_DIR).is_dir()) else {
            let dirs: Vec<String> = config.log_dirs.iter().map(|dir| dir.display().to_string()).collect();
            return Err(OfflineError::Refused(format!(
                "there is no metadata log, {METADATA_DIR}, in {}: name the node's directories with --config or --data-dir",
                dirs.join(", ")
            )));
        };
        data_dir::locate_metadata(&*stream_broker::linux_host(), config)
            .map_err(|error| OfflineError::Refused(error.to_string()))?;
        let locks = lock_all(&*disk, &config.log_dirs)?;
        let log = OfflineLog::read(Arc::clone(&disk), &holder.join(METADATA_DIR), clock::random_u64())?;
        let log = log.ok_or_else(|| refused(holder, "has an empty or incomplete metadata log"))?;
        let mut dirs = Vec::new();
        for dir in config.log_dirs.iter().filter(|dir| dir.exists()) {
            match log_dir::read_meta_properties(&*disk, dir)? {
                Some(meta) if meta.cluster_id == log.cluster_id && meta.node_id == log.replica.node => {
                    dirs.push(dir.clone())
                }
                Some(_) => return Err(refused(dir, "belongs to another node or cluster than the metadata log")),
                None if dir == holder => return Err(refused(dir, "has no meta.properties")),
                None => {}
            }
        }
        let mut image = MetadataImage::empty(&log.cluster_id);
        for content in &log.contents {
            image.replay_entry(content.clone())?;
        }
        Ok(StoppedNode { disk, dirs, log, image, _locks: locks })
    }

    pub(super) fn id(&self) -> NodeId {
        self.log.replica.node
    }

    /// Prints which node this is, and then a row for each fact.
    pub(super) fn report(&self, facts: &[(&str, String)]) {
        let identity = [("cluster", self.log.cluster_id.clone()), ("node", self.id().to_string())];
        for (name, value) in identity.iter().chain(facts) {
            print_fact(name, value);
        }
    }

    /// Makes `image` the metadata, with this node as the sole voter.
    pub(super) fn replace_metadata(&self, image: &MetadataImage) -> Result<(), OfflineError> {
        self.log.replace_as_sole_voter(encode_entry(image.records())?)?;
        self.dirs.iter().try_for_each(|dir| restore_owner(dir))
    }
}

fn refused(dir: &Path, why: &str) -> OfflineError {
    OfflineError::Refused(format!("data directory {} {why}", dir.display()))
}

pub(super) fn lock_all(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Vec<Box<dyn DiskLock>>, OfflineError> {
    let lock = |dir: &PathBuf| {
        log_dir::lock(disk, dir).map_err(|error| match error {
            LogError::Locked { .. } => refused(dir, "is in use: stop the node first"),
            other => other.into(),
        })
    };
    // Without a lock file no process runs there, and a dry run creates none.
    dirs.iter().filter(|dir| dir.join(log_dir::LOCK).exists()).map(lock).collect()
}

/// As [`give_to_owner`], with the error of an offline command.
pub(super) fn restore_owner(dir: &Path) -> Result<(), OfflineError> {
    give_to_owner(dir).map_err(|error| OfflineError::Owner { dir: dir.to_owned(), error })
}

/// Gives what root has created in a log directory to the directory's owner.
pub(crate) fn give_to_owner(dir: &Path) -> io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let owner = fs::metadata(dir)?;
    if owner.uid() == 0 { Ok(()) } else { give_to(&owner, dir) }
}

/// Prints a line. A closed pipe must not interrupt a repair.
pub(super) fn print_line(line: &str) {
    let _ = writeln!(io::stdout(), "{line}");
}

/// Prints a row of a report.
pub(super) fn print_fact(name: &str, value: &str) {
    print_line(&format!("{name:<19}{value}"));
}

/// `2, 3`.
pub(super) fn list(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// The broker's user has to be able to write what root has just created. Links are left alone.
fn give_to(owner: &fs::Metadata, dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if VOLUME_ENTRIES.iter().any(|name| entry.file_name() == *name) {
            continue;
        }

        let found = entry.metadata()?;
        let is_dir = found.is_dir();
        if is_dir {
            give_to(owner, &entry.path())?;
        }
        if found.uid() == 0 && (is_dir || (found.is_file() && found.nlink() == 1)) {
            lchown(entry.path(), Some(owner.uid()), Some(owner.gid()))?;
        }
    }
    Ok(())
}

/// As [`list`], with only the first items of a long list.
pub(super) fn short_list<T: std::fmt::Display>(items: &[T]) -> String {
    const ITEMS_MAX: usize = 20;
    list(&items[..items.len().min(ITEMS_MAX)]) + if items.len() > ITEMS_MAX { ", ..." } else { "" }
}
