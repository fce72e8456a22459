//! Records that truncation, recovery or repair take out of a log, and that may be the only copy of committed data.
//!
//! ```text
//! LOG_DIR/hanzo-set-aside/orders-0.<topic id>.<sequence number>.<reason>/00000000000000000300.log
//! ```
//! Whole segments are renamed, which needs no space. The tail of a segment is copied, if it fits above the disk reserve. The files are
//! outside the partition's directory, so that they outlive a move of the replica; [`prune`] limits them. An empty file
//! `<offset>.committed` says that the records below that offset were committed, and that nobody has given them up. An empty file
//! `repaired` says that the log has every record again that the damaged bytes held.

mod committed;
mod held;
mod prune;
mod repaired;
mod torn;
mod write;

use std::path::{Path, PathBuf};
use std::{fmt, io};

use stream_disk::Disk;
use stream_types::{Offset, PartitionIndex, Uuid};

use crate::error::{Context, DiskError};

pub use committed::{CommittedRecords, clear_committed};
pub use prune::{Disposal, Kept, Limits, Pruned, delete, list, prune};
pub use repaired::mark_repaired;
pub(crate) use write::SetAsideWriter;
pub use write::damaged_log;

/// The directory for set-aside records in each log directory.
pub const DIR: &str = "hanzo-set-aside";

/// Why records were set aside.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetAsideReason {
    /// The leader lacks records below this replica's high watermark.
    Committed,
    /// The leader lacks records from before an election by log comparison, or whole segments from before this replica's restart.
    Diverged,
    /// Recovery ended the log below the high watermark, before intact batches, or at damage in the last batch.
    Recovery,
    /// The log is damaged: these are its bad bytes, or all of it if it is replicated again.
    Damaged,
    /// The leader has removed tombstones that this replica never received, so the log is replicated again.
    MissedTombstones,
    /// The operator has repaired the only copy of a log.
    Unreadable,
    /// The log had already compacted or tiered these segments, and a copy of its directory has brought them back.
    Covered,
}

/// Records that were taken out of a log in one step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetAside {
    /// Why.
    pub reason: SetAsideReason,
    /// The first offset.
    pub offset: Offset,
    /// Where the files are.
    pub dir: PathBuf,
    /// Size of the files.
    pub bytes: u64,
}

/// A directory in [`DIR`], as its name describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The directory.
    pub dir: PathBuf,
    /// The topic of the records.
    pub topic_id: Uuid,
    /// Their partition.
    pub partition: PartitionIndex,
    /// Why they were set aside.
    pub reason: SetAsideReason,
    sequence: u64,
}

impl SetAsideReason {
    const ALL: [Self; 7] = [
        Self::Committed,
        Self::Diverged,
        Self::Recovery,
        Self::Damaged,
        Self::MissedTombstones,
        Self::Unreadable,
        Self::Covered,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Diverged => "diverged",
            Self::Recovery => "recovery",
            Self::Damaged => "damaged",
            Self::MissedTombstones => "missed-tombstones",
            Self::Unreadable => "unreadable",
            Self::Covered => "covered",
        }
    }
}

impl fmt::Display for SetAside {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.reason {
            SetAsideReason::Committed => "the leader lacks committed records of this replica",
            SetAsideReason::Diverged => "the leader lacks records of this replica, which may have been committed",
            SetAsideReason::Recovery => "recovery has ended the log before records that may have been committed",
            SetAsideReason::Unreadable => "the log was repaired",
            SetAsideReason::Covered => "the directory has segments that compaction or tiering had replaced",
            SetAsideReason::Damaged => "the log is damaged",
            SetAsideReason::MissedTombstones => {
                "this replica missed tombstones for longer than delete.retention.ms and is replicated again"
            }
        };
        write!(
            f,
            "{cause}: {} bytes from offset {} on are set aside in {}",
            self.bytes,
            self.offset,
            self.dir.display()
        )
    }
}

impl Entry {
    /// The name of its directory.
    pub fn name(&self) -> &str {
        self.dir.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    fn parse(root: &Path, name: &str) -> Option<Entry> {
        let mut parts = name.rsplitn(4, '.');
        let (reason, sequence, topic_id, partition) = (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
        Some(Entry {
            dir: root.join(name),
            topic_id: topic_id.parse().ok()?,
            partition: PartitionIndex(partition.rsplit_once('-')?.1.parse().ok()?),
            reason: SetAsideReason::ALL.into_iter().find(|known| known.name() == reason)?,
            sequence: sequence.parse().ok()?,
        })
    }
}

/// The entries in `root`, oldest first. Other names are left alone.
fn entries(disk: &dyn Disk, root: &Path) -> Result<Vec<Entry>, DiskError> {
    let listed = unless_removed(disk.list(root)).context("list", root)?;
    let dirs = listed.iter().filter(|entry| entry.is_dir);
    let mut entries: Vec<Entry> = dirs.filter_map(|entry| Entry::parse(root, &entry.name)).collect();
    entries.sort_by(|a, b| (a.sequence, &a.dir).cmp(&(b.sequence, &b.dir)));
    Ok(entries)
}

/// An operator may remove set-aside files at any moment.
fn unless_removed<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}
