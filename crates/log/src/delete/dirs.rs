//! Whole directories: a partition's is renamed first, in Kafka's way, and removed later.

use std::io;
use std::path::{Path, PathBuf};

use stream_disk::{DirEntry, Disk};
use stream_types::Uuid;

use super::Cause;
use crate::error::{Context, DiskError, LogError};
use crate::set_aside::Entry;

/// Longest name of a directory (Linux: NAME_MAX).
const FILE_NAME_BYTES_MAX: usize = 255;

/// Why a directory is no partition any more. Its name says so.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mark {
    /// It is to be removed.
    Deleted(Cause),
    /// It is kept for the operator.
    Stray,
    /// The partition was reassigned to other brokers. It is a stray until they confirm that they hold its records.
    Reassigned,
    /// They lack some, so it stays.
    LastCopy,
}

/// The marked directories of a log directory.
#[derive(Debug)]
pub struct Marked {
    /// [`Mark::Deleted`].
    pub deleted: Vec<PathBuf>,
    /// [`Mark::Reassigned`].
    pub reassigned: Vec<PathBuf>,
    /// [`Mark::LastCopy`].
    pub last_copies: Vec<PathBuf>,
}

impl Mark {
    fn suffix(self) -> &'static str {
        match self {
            Mark::Deleted(_) => "-delete",
            Mark::Stray => "-stray",
            Mark::Reassigned => "-moved-stray",
            Mark::LastCopy => "-kept-stray",
        }
    }
}

/// Renames `dir`, which has records of the topic `topic_id`, and returns where it is then. `dir` has the name of a partition, or is marked
/// already. Not durable before the log directory is synced: until then a power loss brings the old name back.
pub fn mark(disk: &dyn Disk, dir: &Path, topic_id: Uuid, mark: Mark) -> Result<PathBuf, LogError> {
    if let Mark::Deleted(cause) = mark {
        cause.permit_topic(topic_id, dir)?;
    }
    let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let unmarked = name.strip_suffix(Mark::Reassigned.suffix()).and_then(|name| name.rsplit_once('.'));
    let partition_dir = dir.with_file_name(unmarked.map_or(name, |(partition, _)| partition));
    let mut id = topic_id;
    let mut marked = marked_as(&partition_dir, id, mark);
    // The partition was here before, and its files still are.
    while disk.list(&marked).is_ok() {
        id = Uuid((u128::from_be_bytes(id.0).wrapping_add(1)).to_be_bytes());
        marked = marked_as(&partition_dir, id, mark);
    }
    disk.rename(dir, &marked).context("rename", dir)?;
    Ok(marked)
}

/// What the directory of a partition is called once it is marked, with an id that tells it from others of its name.
pub fn marked_as(dir: &Path, id: Uuid, mark: Mark) -> PathBuf {
    let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let (topic, partition) = name.rsplit_once('-').unwrap_or((name, ""));
    let end = format!("-{partition}.{}{}", hex::encode(id.0), mark.suffix());
    // The id is enough to tell topics apart whose names are too long for this.
    let kept = topic.len().min(FILE_NAME_BYTES_MAX - end.len());
    dir.with_file_name(format!("{}{end}", topic.get(..kept).unwrap_or_default()))
}

/// Lists what an earlier process has marked.
pub fn marked(disk: &dyn Disk, log_dir: &Path) -> Result<Marked, LogError> {
    let entries = disk.list(log_dir).context("list", log_dir)?;
    let with = |mark: Mark| {
        let has_mark =
            |entry: &&DirEntry| entry.is_dir && entry.name.ends_with(mark.suffix()) && entry.name.contains('.');
        entries.iter().filter(has_mark).map(|entry| log_dir.join(&entry.name)).collect()
    };
    let deleted = with(Mark::Deleted(Cause::Accepted));
    Ok(Marked { deleted, reassigned: with(Mark::Reassigned), last_copies: with(Mark::LastCopy) })
}

/// Removes directories that are marked as deleted, for good. May take its time. Returns those in which a compaction that has not noticed
/// yet has just written something: they are to be removed again.
pub fn remove_marked(disk: &dyn Disk, log_dir: &Path, deleted: &[PathBuf]) -> Result<Vec<PathBuf>, LogError> {
    // Only when the marks are durable: half of a partition must not be taken for a whole one after a power loss.
    disk.sync_dir(log_dir).context("sync", log_dir)?;
    let mut left = Vec::new();
    for dir in deleted {
        assert!(dir.to_string_lossy().ends_with("-delete"), "a directory is marked before it is removed");
        match disk.remove_dir_all(dir) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => left.push(dir.clone()),
            result => result.context("remove", dir)?,
        }
    }
    Ok(left)
}

/// Removes a directory of [`crate::retention::hard_links`]. Its records were uploaded, or a user has deleted them and the disk needs the space.
pub fn remove_links(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
    assert!(
        dir.parent().is_some_and(|parent| parent.ends_with(crate::retention::hard_links::DIR)),
        "it holds only links"
    );
    match disk.remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error).context("remove", dir),
        _ => Ok(()),
    }
}

/// Removes records that were set aside. The operator may have been faster.
pub(crate) fn evict(disk: &dyn Disk, entry: &Entry, cause: Cause) -> Result<(), DiskError> {
    cause.permit_topic(entry.topic_id, &entry.dir)?;
    match disk.remove_dir_all(&entry.dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error).context("remove", &entry.dir),
        _ => Ok(()),
    }
}

/// As [`evict`], for one file of the entry.
pub(crate) fn evict_file(disk: &dyn Disk, entry: &Entry, path: &Path, cause: Cause) -> Result<(), DiskError> {
    cause.permit_topic(entry.topic_id, &entry.dir)?.remove(disk, path)
}
