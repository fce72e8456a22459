//! Setting records aside. They are durable in their new place before the log deletes anything.

use std::io;
use std::ops::Range;
use std::path::Path;

use stream_disk::{Disk, DiskFile, copy_range};
use stream_types::{Offset, Uuid};

use super::committed::mark;
use super::{DIR, SetAside, SetAsideReason, entries, unless_removed};
use crate::delete::{Cause, remove_auxiliary};
use crate::error::{Context, DiskError, LogError};
use crate::files::name;
use crate::files::partition_metadata::read_topic_id;
use crate::read::reader::LogReader;
use crate::segment::scan::WALK_CHUNK_BYTES;
use crate::segment::sync_segment_file;

/// Leaves room for the rest of a directory's name.
const TOPIC_BYTES_MAX: usize = 160;

/// Fills one entry with records of the log in `dir`.
pub(crate) struct SetAsideWriter<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    report: SetAside,
}

/// Sets all segments of a log aside that cannot be opened, and removes a `partition.metadata` that is damaged.
pub fn damaged_log(disk: &dyn Disk, dir: &Path, topic_id: Uuid) -> Result<Option<SetAside>, LogError> {
    let segments = name::segments(&unless_removed(disk.list(dir)).context("list", dir)?);
    let first = segments.first().copied().unwrap_or(Offset::ZERO);
    let mut writer = SetAsideWriter::new(disk, dir, topic_id, SetAsideReason::Damaged, first)?;
    for base_offset in segments.into_iter().rev() {
        writer.move_segment(base_offset)?;
    }
    if !matches!(read_topic_id(disk, dir), Ok(found) if found.is_none_or(|found| found == topic_id)) {
        remove_auxiliary(disk, &dir.join(name::PARTITION_METADATA))?;
    }
    Ok(writer.finish())
}

impl LogReader {
    /// Sets committed batches aside that begin at `offset`, and that this log has lost and cannot take back. Continues an `earlier`
    /// entry.
    pub fn set_aside_batches(
        &self,
        earlier: Option<SetAside>,
        offset: Offset,
        batches: &[u8],
    ) -> Result<SetAside, DiskError> {
        let (disk, dir) = (&*self.disk, self.dir());
        let mut writer = match earlier {
            Some(report) => SetAsideWriter { disk, dir: &dir, report },
            None => SetAsideWriter::new(disk, &dir, self.topic_id, SetAsideReason::Committed, offset)?,
        };
        writer.add_batches(offset, batches)?;
        Ok(writer.report)
    }
}

impl<'a> SetAsideWriter<'a> {
    pub(crate) fn new(
        disk: &'a dyn Disk,
        dir: &'a Path,
        topic_id: Uuid,
        reason: SetAsideReason,
        offset: Offset,
    ) -> Result<Self, DiskError> {
        let root = dir.with_file_name(DIR);
        let sequence = entries(disk, &root)?.last().map_or(1, |last| last.sequence.saturating_add(1));
        let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let (topic, partition) = name.rsplit_once('-').unwrap_or((name, "0"));
        let topic = topic.get(..TOPIC_BYTES_MAX).unwrap_or(topic);
        let entry = root.join(format!("{topic}-{partition}.{topic_id}.{sequence}.{}", reason.name()));
        Ok(SetAsideWriter { disk, dir, report: SetAside { reason, offset, dir: entry, bytes: 0 } })
    }

    /// Fails on a full disk now, before the log is changed.
    pub(crate) fn reserve(self) -> Result<Self, DiskError> {
        self.disk.create_dir(&self.report.dir).context("create", &self.report.dir)?;
        Ok(self)
    }

    /// Marks the records below `end` before they arrive, so that no crash leaves them without the mark.
    pub(crate) fn mark_committed(&self, end: Offset) -> Result<(), DiskError> {
        self.create_entry().context("create", &self.report.dir)?;
        mark(self.disk, &self.report, end)
    }

    /// Moves a segment's `.log` file, unless it is empty or missing.
    pub(crate) fn move_segment(&mut self, base_offset: Offset) -> Result<(), DiskError> {
        let (disk, from) = (self.disk, name::path(self.dir, base_offset, name::LOG));
        let bytes = unless_removed(disk.file_len(&from)).context("measure", &from)?;
        let deletion = Cause::Copied.permit(base_offset..name::OFFSET_MAX, self.dir)?;
        self.store(base_offset, bytes, |to| {
            let file = disk.open(&from)?;
            sync_segment_file(&*file)?;
            match deletion.rename(disk, &from, to) {
                // The partition's directory is a link to another disk. The caller removes the file.
                Err(error) if error.kind() == io::ErrorKind::CrossesDevices => copy_to(disk, &*file, 0..bytes, to, 0),
                renamed => renamed,
            }
        })
    }

    /// Stores batches that begin at `offset`.
    pub(super) fn add_batches(&mut self, offset: Offset, batches: &[u8]) -> Result<(), DiskError> {
        let disk = self.disk;
        self.store(offset, batches.len() as u64, |to| {
            disk.create(to).and_then(|file| file.write_at(batches, 0).and_then(|()| file.sync_data()))
        })
    }

    /// Copies `file` from `position` on, if `reserve_bytes` stay free.
    pub(crate) fn copy_tail(
        &mut self,
        file: &dyn DiskFile,
        position: u64,
        reserve_bytes: u64,
    ) -> Result<(), DiskError> {
        let end = file.len().context("measure a segment in", self.dir)?;
        self.copy(file, position.min(end)..end, reserve_bytes)
    }

    /// Copies a range of `file`, if `reserve_bytes` stay free.
    pub(crate) fn copy(&mut self, file: &dyn DiskFile, range: Range<u64>, reserve_bytes: u64) -> Result<(), DiskError> {
        let disk = self.disk;
        self.store(self.report.offset, range.end - range.start, |to| {
            copy_to(disk, file, range.clone(), to, reserve_bytes)
        })
    }

    /// What was set aside, if anything.
    pub(crate) fn finish(self) -> Option<SetAside> {
        (self.report.bytes > 0).then_some(self.report)
    }

    /// Has `write` create the entry's file for `offset`. A full disk is an error: no other copy is known to hold the records.
    fn store(&mut self, offset: Offset, bytes: u64, write: impl Fn(&Path) -> io::Result<()>) -> Result<(), DiskError> {
        if bytes == 0 {
            return Ok(());
        }
        let to = name::path(&self.report.dir, offset, name::LOG);
        let attempt = || self.create_entry().and_then(|()| write(&to));
        let written = match attempt() {
            // The entry was pruned while it was empty.
            Err(error) if error.kind() == io::ErrorKind::NotFound => attempt(),
            result => result,
        };
        match written {
            Ok(()) => {
                self.report.bytes += bytes;
                unless_removed(self.disk.sync_dir(&self.report.dir)).context("sync", &self.report.dir)
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
                Cause::Copied.permit(offset..name::OFFSET_MAX, self.dir)?.remove(self.disk, &to)?;
                Err(error).context("set records aside in", &to)
            }
            Err(error) => Err(error).context("set records aside in", &to),
        }
    }

    fn create_entry(&self) -> io::Result<()> {
        self.disk.create_dir(&self.report.dir)?;
        if self.report.bytes > 0 {
            return Ok(());
        }
        // A rename is durable only between directories whose own entries are.
        self.report.dir.ancestors().skip(1).take(2).chain([self.dir]).try_for_each(|dir| self.disk.sync_dir(dir))
    }
}

/// Writes a range of `file` to a new file, durably.
fn copy_to(disk: &dyn Disk, file: &dyn DiskFile, range: Range<u64>, to: &Path, reserve_bytes: u64) -> io::Result<()> {
    let target = disk.create(to)?;
    for start in range.clone().step_by(WALK_CHUNK_BYTES) {
        // Checked for every chunk, because other logs write too.
        if disk.free_bytes(to).is_some_and(|free| free.saturating_sub(reserve_bytes) < range.end - start) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        copy_range(file, start..range.end.min(start + WALK_CHUNK_BYTES as u64), &*target, start - range.start)?;
    }
    target.sync_data()
}
