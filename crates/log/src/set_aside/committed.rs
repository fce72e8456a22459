//! Set-aside records that were committed, and that nobody has given up. Their entry is marked until the log has them again.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use stream_disk::Disk;
use stream_types::{LeaderEpoch, Offset};

use super::prune::files;
use super::{Entry, SetAside, unless_removed};
use crate::delete::remove_auxiliary;
use crate::error::{Context, DiskError};
use crate::files::name;
use crate::integrity::intact_batches::IntactBatches;
use crate::integrity::torn_write::SegmentFile;
use crate::read::reader::LogReader;
use crate::segment::scan::{Step, WALK_CHUNK_BYTES};

/// The last committed offset of each leader epoch in an entry. A log that has it in that epoch has the epoch's earlier records too.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommittedRecords {
    ends: BTreeMap<LeaderEpoch, Offset>,
    /// The entry's file, if that has one batch.
    single_batch: Option<PathBuf>,
}

impl CommittedRecords {
    /// Reads the entry's batches below `end`.
    pub fn read(disk: &dyn Disk, entry: &Entry, end: Offset) -> Result<CommittedRecords, DiskError> {
        let mut found = CommittedRecords::default();
        let mut batches = 0;
        for (path, size) in files(disk, &entry.dir)? {
            batches += unless_removed(found.add_file(disk, &path, size, end)).read_context(&path)?;
            found.single_batch = found.single_batch.or(Some(path)).filter(|_| batches == 1);
        }
        Ok(found)
    }

    /// Returns the number of its intact batches.
    fn add_file(&mut self, disk: &dyn Disk, path: &Path, size: u64, end: Offset) -> io::Result<u64> {
        let name = path.file_name().and_then(|name| name::parse(name.to_str()?));
        let Some((base_offset, name::LOG)) = name else { return Ok(0) };
        let file = SegmentFile { file: disk.open(path)?, base_offset, size };
        // The first batch is often the damaged one. Its header counts if it has the expected offset.
        if let Step::Batch(header) = file.scanner(0, WALK_CHUNK_BYTES).step()?
            && header.base_offset == base_offset
            && base_offset < end
        {
            self.ends.insert(header.partition_leader_epoch, base_offset);
        }
        let (mut batches, mut count) = (IntactBatches::from(&file, 0), 0);
        while let Some(header) = batches.next()?.map(|batch| batch.header).filter(|header| header.base_offset < end) {
            self.ends.insert(header.partition_leader_epoch, header.last_offset());
            count += 1;
        }
        Ok(count)
    }

    /// Whether the log has them all, or has deleted their offsets. A hole among them is a problem of its own.
    pub fn are_in(&self, disk: &dyn Disk, log: &LogReader) -> bool {
        let is_in = |(epoch, last): (&LeaderEpoch, &Offset)| {
            *last < log.log_start() || (*last < log.log_end() && log.epoch_of(*last) == Some(*epoch))
        };
        // Recovery may have given a log's last batch another epoch, which no checksum covers.
        self.ends.iter().all(is_in) || self.single_batch.as_ref().is_some_and(|path| log.holds_file(disk, path))
    }
}

impl LogReader {
    /// Marks the records of an entry that are below `end`, durably.
    pub fn mark_committed(&self, set_aside: &SetAside, end: Offset) -> Result<(), DiskError> {
        mark(&*self.disk, set_aside, end)
    }
}

pub(super) fn mark(disk: &dyn Disk, set_aside: &SetAside, end: Offset) -> Result<(), DiskError> {
    let path = name::path(&set_aside.dir, end.min(name::OFFSET_MAX), name::COMMITTED);
    disk.replace(&path, &[]).context("write", &path)
}

/// Removes the mark: the log has the records again.
pub fn clear_committed(disk: &dyn Disk, entry: &Entry, end: Offset) -> Result<(), DiskError> {
    remove_auxiliary(disk, &name::path(&entry.dir, end, name::COMMITTED))
}

pub(super) fn committed_end(disk: &dyn Disk, entry: &Entry) -> Result<Option<Offset>, DiskError> {
    let files = unless_removed(disk.list(&entry.dir)).context("list", &entry.dir)?;
    let names = files.iter().filter_map(|file| name::parse(&file.name));
    Ok(names.filter(|(_, suffix)| *suffix == name::COMMITTED).map(|(end, _)| end).max())
}
