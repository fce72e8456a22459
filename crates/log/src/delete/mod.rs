//! Everything that removes, truncates or overwrites segment data. `tests/tidy` keeps those calls out of other modules.
//!
//! A caller states a [`Cause`] with its evidence, and gets a `Deletion` only for the offsets that the evidence covers. Records without a
//! cause are set aside (`set_aside`). See docs/contributors/adr/2026-12-26-a-deletion-states-its-cause.md.

mod dirs;

use std::io;
use std::ops::Range;
use std::path::Path;

use stream_disk::{Disk, DiskFile};
use stream_types::{NodeId, Offset, Uuid};

use crate::error::{Context, DiskError};
use crate::files::held_dir::HeldDir;
use crate::files::name;

pub use dirs::{Mark, Marked, mark, marked, marked_as, remove_links, remove_marked};
pub(crate) use dirs::{evict, evict_file};

/// Why data may go for good.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The leader's retention has expired the committed segments below `end`, by size or by timestamps whose checksums match.
    Retention {
        /// At most the high watermark.
        end: Offset,
    },
    /// A leader has advanced the log start: by retention, or for DeleteRecords.
    LogStart {
        /// The new start.
        start: Offset,
    },
    /// The controller has committed an upload to tiered storage.
    Uploaded {
        /// The end of the committed range.
        end: Offset,
    },
    /// A synced segment holds what compaction has kept of these offsets.
    Compaction {
        /// Its base offset.
        start: Offset,
        /// The offset after it.
        end: Offset,
    },
    /// A tail that is torn, or that the leader lacks, and that was not committed.
    Uncommitted {
        /// Everything below may have been committed.
        high_watermark: Offset,
        /// Everything below is deleted already.
        log_start: Offset,
    },
    /// The same bytes are durable elsewhere on this broker, or are being written again: set aside, journalled, or the original of a copy.
    Copied,
    /// The operator has accepted the loss.
    Accepted,
    /// The metadata log records the deletion of the topic.
    TopicDeleted {
        /// Its id.
        topic_id: Uuid,
    },
    /// The partition's leader has confirmed just now that it has committed this log's records, or this log was replicated from it again.
    Replicated {
        /// The topic.
        topic_id: Uuid,
        /// That leader.
        leader: NodeId,
    },
}

/// The permission to delete what a [`Cause`] covers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deletion(());

impl Cause {
    /// For these offsets of the log in `dir`.
    pub(crate) fn permit(self, offsets: Range<Offset>, dir: &Path) -> Result<Deletion, DiskError> {
        let is_covered = match self {
            Cause::Retention { end } | Cause::Uploaded { end } | Cause::LogStart { start: end } => offsets.end <= end,
            Cause::Compaction { start, end } => start <= offsets.start && offsets.end <= end,
            Cause::Uncommitted { high_watermark, log_start } => {
                offsets.start.max(log_start) >= high_watermark.min(offsets.end)
            }
            Cause::Copied | Cause::Accepted => true,
            Cause::TopicDeleted { .. } | Cause::Replicated { .. } => false,
        };
        self.grant(is_covered || offsets.is_empty(), dir)
    }

    /// For a whole directory of this topic.
    fn permit_topic(self, id: Uuid, dir: &Path) -> Result<Deletion, DiskError> {
        let is_covered = match self {
            Cause::TopicDeleted { topic_id } | Cause::Replicated { topic_id, .. } => topic_id == id,
            Cause::Copied | Cause::Accepted => true,
            _ => false,
        };
        self.grant(is_covered, dir)
    }

    fn grant(self, is_covered: bool, dir: &Path) -> Result<Deletion, DiskError> {
        let refusal =
            || io::Error::other(format!("{self:?} does not cover them; this is a bug, and nothing was deleted"));
        is_covered.then_some(Deletion(())).ok_or_else(|| DiskError::new("delete records in", dir, refusal()))
    }
}

impl Deletion {
    /// Removes a segment's files, whichever there are.
    pub(crate) fn remove_segment(self, disk: &dyn Disk, dir: &Path, base_offset: Offset) -> Result<(), DiskError> {
        name::SEGMENT_SUFFIXES.iter().try_for_each(|suffix| self.remove(disk, &name::path(dir, base_offset, suffix)))
    }

    /// Removes a file, if it is there.
    pub(crate) fn remove(self, disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
        match disk.remove(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error).context("remove", path),
            _ => Ok(()),
        }
    }

    /// Gives a segment's file a name that is no segment's, or puts another file in its place.
    pub(crate) fn rename(self, disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
        disk.rename(from, to)
    }

    /// Puts another file in the place of a segment.
    pub(crate) fn replace(self, dir: &HeldDir, from: &str, to: &str) -> Result<(), DiskError> {
        dir.rename(from, to)
    }

    pub(crate) fn truncate(self, file: &dyn DiskFile, position: u64) -> io::Result<()> {
        file.set_len(position)
    }

    pub(crate) fn overwrite(self, file: &dyn DiskFile, bytes: &[u8], position: u64) -> io::Result<()> {
        file.write_at(bytes, position)
    }
}

/// Removes what lies behind a segment's last batch: a failed append, or space that older versions reserved. Also for an index's unsynced end.
pub(crate) fn trim(file: &dyn DiskFile, published_bytes: u64) -> io::Result<()> {
    file.set_len(published_bytes)
}

/// Removes a file that is no segment, if it is there: an index, a snapshot, or what a compaction or a deletion has left.
pub fn remove_auxiliary(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    assert!(path.extension().is_none_or(|extension| extension != "log"), "removing a segment takes a cause");
    Deletion(()).remove(disk, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_covers_only_what_its_evidence_does() {
        let covers = |cause: Cause, start, end| cause.permit(Offset(start)..Offset(end), Path::new("t-0")).is_ok();
        let uploaded = Cause::Uploaded { end: Offset(100) };
        assert_eq!([covers(uploaded, 0, 100), covers(uploaded, 0, 101)], [true, false]);
        let tail = Cause::Uncommitted { high_watermark: Offset(100), log_start: Offset(20) };
        assert_eq!([covers(tail, 100, 150), covers(tail, 99, 150), covers(tail, 0, 20)], [true, false, true]);
        let deleted = Cause::TopicDeleted { topic_id: Uuid([1; 16]) };
        assert!(!covers(deleted, 0, 1));
        assert_eq!([1, 2].map(|id| deleted.permit_topic(Uuid([id; 16]), Path::new("t-0")).is_ok()), [true, false]);
    }
}
