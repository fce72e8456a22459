//! A repair looks at the free space before it writes. Filling the disk would stop every other log on it, again with each retry.

use std::io;
use std::path::Path;
use std::sync::Arc;

use stream_disk::Disk;
use stream_types::Offset;

use crate::error::DiskError;
use crate::log::Log;
use crate::read::reader::LogReader;

/// A repair of this size may use the reserve, so that a full disk does not keep a damaged batch from its consumers (bytes).
const SMALL_BYTES: u64 = 1 << 20;

/// The space for a staged file, whose final size is not known.
#[derive(Debug)]
pub(super) struct Room {
    reader: Arc<LogReader>,
    reserve_bytes: u64,
    /// Tells the file from the log's others.
    key: Offset,
}

impl Room {
    pub(super) fn new(log: &Log, key: Offset) -> Room {
        Room { reader: log.reader(), reserve_bytes: log.config.disk_reserve_bytes, key }
    }

    /// Whether `more` fits behind the `staged` bytes. A file that did not fit is not begun again until it would get further.
    pub(super) fn check(&self, staged: u64, more: u64) -> Result<(), DiskError> {
        let known = self.reader.unfit_repair.lock().take_if(|(key, _)| *key == self.key);
        let total = known.map_or(0, |(_, bytes)| bytes).max(staged + more);
        check_room(&*self.reader.disk, &self.reader.dir(), self.reserve_bytes, staged, total)
            .inspect_err(|_| *self.reader.unfit_repair.lock() = Some((self.key, total)))
    }
}

/// Fails as a full disk does, unless the rest of `total` bytes fits, of which `written` are there.
pub(super) fn check_room(disk: &dyn Disk, dir: &Path, reserve: u64, written: u64, total: u64) -> Result<(), DiskError> {
    let needed = total.saturating_add(if total > SMALL_BYTES { reserve } else { 0 });
    if disk.free_bytes(dir).is_none_or(|free| free >= needed - written) {
        return Ok(());
    }
    let reason = format!("it waits until at least {needed} bytes are free on the disk");
    Err(DiskError::new("repair", dir, io::Error::new(io::ErrorKind::StorageFull, reason)))
}
