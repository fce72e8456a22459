//! Running producers are further than the backup from which a log was restored, and must not fail with
//! OUT_OF_ORDER_SEQUENCE_NUMBER. So a producer that has written nothing since may skip sequences with its next batch.
//! Its restored batches stay known, so that their retries are not stored twice.
//!
//! The file `<offset>.restored` in the partition's directory says where the restored batches end.
//!
//! The file contains the [`RestorePoint`]'s epoch; up to release 0.8.0 it is empty. It outlasts a truncation, and may
//! be beyond the log end, because the same batches usually return. After an unclean election they do not, so:
//!
//! - No batch of a later epoch is below the file's offset. The file is lowered before such a batch is written.

use std::path::Path;

use stream_disk::Disk;
use stream_types::recovery::RestorePoint;
use stream_types::{LeaderEpoch, Offset};

use super::Entry;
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

    /// The offset of that point, or 0.
    pub(crate) fn restored_end(&self) -> Offset {
        self.restore_point().map_or(Offset::ZERO, |point| point.offset)
    }

    /// Whether [`Log::save_restore_point`] is due.
    pub fn has_unsaved_restore_point(&self) -> bool {
        self.restore.lock().is_unsaved
    }
}

impl Log {
    /// Lets each producer of the batches so far skip sequences once. Durable when it returns.
    pub fn mark_restored(&self) -> Result<(), LogError> {
        let offset = self.log_end();
        Ok(self.store_restore_point(RestorePoint { last_epoch: self.last_restored_epoch(offset), offset })?)
    }

    /// Applies the later of the partition's restore point and this log's own. Does not wait for the disk:
    /// [`Log::save_restore_point`] follows.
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

    /// Call it before `group` is written.
    pub(crate) fn track_restore_point(&self, group: &Group) -> Result<(), DiskError> {
        let RestoreState { point, is_unsaved } = *self.reader.restore.lock();
        let Some(before) = point.filter(|point| self.log_end() < point.offset) else { return Ok(()) };

        // The file comes first. Otherwise the start after a crash would take these batches for restored ones, and let
        // their producers skip a batch that was rejected.
        let first_later = group.batches.iter().find(|placed| placed.header.partition_leader_epoch > before.last_epoch);
        let offset = first_later.map_or(before.offset, |placed| placed.header.base_offset.min(before.offset));
        if is_unsaved || offset < before.offset {
            self.store_restore_point(RestorePoint { offset, ..before })?;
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

        // An epoch that seems to begin at the log start may have begun earlier. Its deleted batches are not
        // restored ones.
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

impl Entry {
    /// Whether its last batch is below `offset`, and leaves no transaction open.
    pub(crate) fn is_idle_since(&self, offset: Offset) -> bool {
        self.transaction.is_none() && self.last_batch().is_some_and(|batch| batch.last_offset() < offset)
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
