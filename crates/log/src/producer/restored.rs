//! A log that was restored from a backup forgets its producers' sequences: running producers are further than the
//! backup, and would fail with OUT_OF_ORDER_SEQUENCE_NUMBER. An unknown producer continues with any sequence.
//!
//! Producer state is derived from batches, so removing snapshots is not enough. The file `<offset>.restored` stays in
//! the partition's directory, and producers that have written nothing since that offset are dropped.
//!
//! The file contains the [`RestorePoint`]'s epoch; up to release 0.8.0 it is empty. It outlasts a truncation, and may
//! be beyond the log end, because the same batches usually return. After an unclean election they do not, so:
//!
//! - No batch of a later epoch is below the file's offset. The file is lowered before such a batch is written.

use std::path::Path;

use stream_disk::Disk;
use stream_types::recovery::RestorePoint;
use stream_types::{LeaderEpoch, Offset};

use super::{Entry, Producers};
use crate::append::Group;
use crate::delete::remove_auxiliary;
use crate::error::{Context, DiskError, LogError};
use crate::files::name;
use crate::log::Log;
use crate::read::reader::LogReader;

const FILE_BYTES_MAX: usize = 64;

/// A log's restore point in memory.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RestoreState {
    point: Option<RestorePoint>,
    /// The file does not have `point` yet.
    is_unsaved: bool,
}

impl LogReader {
    /// Where the restored batches of this log end.
    pub fn restore_point(&self) -> Option<RestorePoint> {
        self.restore.lock().point
    }

    /// Whether [`Log::save_restore_point`] is due.
    pub fn has_unsaved_restore_point(&self) -> bool {
        self.restore.lock().is_unsaved
    }
}

impl Log {
    /// Has every later opening of this log forget the sequences written so far. Durable when it returns.
    pub fn mark_restored(&self) -> Result<(), LogError> {
        let offset = self.log_end();
        Ok(self.store_restore_point(RestorePoint { last_epoch: self.last_restored_epoch(offset), offset })?)
    }

    /// As [`Log::mark_restored`], for a log that stays open.
    pub fn forget_producers(&mut self) -> Result<(), LogError> {
        self.mark_restored()?;
        let end = self.log_end();
        self.reader.producers.lock().forget_before(end);
        Ok(())
    }

    /// Applies the later of the partition's restore point and this log's own to the producer state. Does not wait for
    /// the disk: [`Log::save_restore_point`] follows.
    pub fn set_restore_point(&mut self, assigned: Option<RestorePoint>) {
        let own = self.reader.restore_point();
        let Some(latest) = own.max(assigned) else { return };

        let point = self.limit_to_own_history(latest, own);
        if own.is_none() && point.offset == Offset::ZERO {
            return;
        }
        if own != Some(point) {
            *self.reader.restore.lock() = RestoreState { point: Some(point), is_unsaved: true };
        }

        // Also if the point is the same: a follower that has not reached it yet may be about to lead.
        self.reader.producers.lock().forget_before(point.offset);
    }

    /// Makes the result of [`Log::set_restore_point`] durable.
    ///
    /// # Errors
    /// When the log is offline, or the disk refuses. The point stays unsaved then.
    pub fn save_restore_point(&mut self) -> Result<(), LogError> {
        let RestoreState { point: Some(point), is_unsaved: true } = *self.reader.restore.lock() else { return Ok(()) };

        self.check_online()?;
        self.store_restore_point(point).map_err(|error| self.storage_failed(error))
    }

    /// The highest offset of the directory's files.
    pub(crate) fn restored_at(&self) -> Result<Offset, LogError> {
        Ok(list_files(&**self.disk(), self.dir())?.into_iter().max().unwrap_or(Offset::ZERO))
    }

    /// Reads the file with this offset, once the log's epochs are known.
    pub(crate) fn load_restore_point(&self, offset: Offset) {
        if offset == Offset::ZERO {
            return;
        }

        // A file that is empty or unreadable must not keep the log from opening. The batches have the epoch too.
        let path = name::path(self.dir(), offset, name::RESTORED);
        let content = self.disk().read(&path, FILE_BYTES_MAX).unwrap_or_default();
        let stored = String::from_utf8_lossy(&content).trim().parse().ok().filter(|epoch| *epoch >= 0);
        let last_epoch = stored.map_or_else(|| self.last_restored_epoch(offset), LeaderEpoch);

        self.reader.restore.lock().point = Some(RestorePoint { last_epoch, offset });
    }

    /// Call it before `group` is written, and after its batches were applied to the producer state.
    pub(crate) fn track_restore_point(&self, group: &Group) -> Result<(), DiskError> {
        let RestoreState { point, is_unsaved } = *self.reader.restore.lock();
        let Some(before) = point.filter(|point| self.log_end() < point.offset) else { return Ok(()) };

        // The file comes first. Otherwise the start after a crash would forget the producers of these batches, and
        // their retries would be stored twice.
        let first_later = group.batches.iter().find(|placed| placed.header.partition_leader_epoch > before.last_epoch);
        let offset = first_later.map_or(before.offset, |placed| placed.header.base_offset.min(before.offset));
        if is_unsaved || offset < before.offset {
            self.store_restore_point(RestorePoint { offset, ..before })?;
        }

        if group.next_offset >= offset {
            self.reader.producers.lock().forget_before(offset);
        }
        Ok(())
    }

    /// Lowers `point` to this log's first batch of a later epoch.
    fn limit_to_own_history(&self, point: RestorePoint, own: Option<RestorePoint>) -> RestorePoint {
        if point.last_epoch == LeaderEpoch::NONE {
            return point;
        }

        let first_later = self.reader.epochs().into_iter().find(|start| start.epoch > point.last_epoch);
        let Some(first_later) = first_later.filter(|start| start.start_offset < point.offset) else { return point };

        // An epoch that seems to begin at the log start may have begun earlier. The producers of its deleted batches
        // can still retry them.
        let mut offset = first_later.start_offset;
        if offset <= self.reader.log_start() {
            offset = offset.min(own.map_or(Offset::ZERO, |own| own.offset));
        }
        RestorePoint { offset, ..point }
    }

    /// The epoch of the record before `offset`, if the log knows it.
    fn last_restored_epoch(&self, offset: Offset) -> LeaderEpoch {
        if offset > self.log_end() {
            return LeaderEpoch::NONE;
        }
        self.reader.epoch_of(offset.plus(-1)).unwrap_or(LeaderEpoch::NONE)
    }

    fn store_restore_point(&self, point: RestorePoint) -> Result<(), DiskError> {
        write_restore_point(&**self.disk(), self.dir(), point)?;
        *self.reader.restore.lock() = RestoreState { point: Some(point), is_unsaved: false };
        Ok(())
    }
}

impl Producers {
    /// Drops producers whose last batch is below `offset`, unless they have an open transaction.
    pub(crate) fn forget_before(&mut self, offset: Offset) {
        if offset <= Offset::ZERO {
            return;
        }

        let is_restored = |entry: &Entry| {
            entry.transaction.is_none() && entry.last_batch().is_some_and(|batch| batch.last_offset() < offset)
        };
        let ids: Vec<_> = self.entries.iter().filter(|(_, entry)| is_restored(entry)).map(|(id, _)| id).collect();
        for id in ids {
            self.entries.set(id, None);
        }
    }
}

/// Makes `point` the only restore point in `dir`, durably.
pub(crate) fn write_restore_point(disk: &dyn Disk, dir: &Path, point: RestorePoint) -> Result<(), DiskError> {
    let path = name::path(dir, point.offset, name::RESTORED);
    disk.replace(&path, format!("{}\n", point.last_epoch).as_bytes()).context("write", &path)?;

    // The others go last, so that no crash leaves the log without a restore point.
    let mut others = list_files(disk, dir)?;
    others.retain(|offset| *offset != point.offset);
    for offset in &others {
        remove_auxiliary(disk, &name::path(dir, *offset, name::RESTORED))?;
    }
    if !others.is_empty() {
        disk.sync_dir(dir).context("sync", dir)?;
    }
    Ok(())
}

/// The offsets of a directory's `*.restored` files.
fn list_files(disk: &dyn Disk, dir: &Path) -> Result<Vec<Offset>, DiskError> {
    let files = disk.list(dir).context("list", dir)?;
    let parsed = files.iter().filter_map(|file| name::parse(&file.name));
    Ok(parsed.filter(|(_, suffix)| *suffix == name::RESTORED).map(|(offset, _)| offset).collect())
}
