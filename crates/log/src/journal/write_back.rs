//! Syncs busy segments one at a time between checkpoints.
//!
//! A checkpoint that wrote everything at once would occupy the disk, and the rounds behind it would wait for tens of milliseconds.
//! This only moves that work: the checkpoint still syncs every segment before it frees an entry.

use std::path::PathBuf;

use stream_disk::throttle::Bulk;

use super::{Journal, Journaled};
use crate::error::{DiskError, LogError};

/// Less than this is not worth a sync of its own.
const WRITE_BACK_BYTES_MIN: u64 = 256 * 1024;

impl Journal {
    /// Whether [`Journal::write_back`] has work.
    pub fn needs_write_back(&self) -> bool {
        self.segments.lock().values().any(Journaled::needs_write_back)
    }

    /// Syncs the segment with the most unsynced bytes, if it has enough. Rounds continue meanwhile.
    ///
    /// # Errors
    /// When the sync fails, which has taken the directory offline.
    pub fn write_back(&self) -> Result<(), LogError> {
        let bytes = self.segments.lock().values().map(|segment| segment.unsynced_bytes).max().unwrap_or(0);
        let _permit = self.throttle().and_then(|throttle| throttle.acquire(Bulk::Background, bytes));
        self.check_online()?;
        let mut segments = self.segments.lock();
        let busy = segments.values_mut().filter(|segment| segment.needs_write_back());
        let Some(path) = busy.max_by_key(|segment| segment.unsynced_bytes).map(Journaled::start_sync) else {
            return Ok(());
        };
        drop(segments);
        // The checkpoint deals with a segment that is gone, or cannot be opened.
        let Ok(file) = self.disk.open(&path) else { return Ok(()) };
        file.sync_data().map_err(|error| self.sync_failed(&DiskError::new("sync", &path, error)))
    }
}

impl Journaled {
    fn needs_write_back(&self) -> bool {
        self.unsynced_bytes >= WRITE_BACK_BYTES_MIN
    }

    /// Returns the file that the caller is about to sync.
    pub(super) fn start_sync(&mut self) -> PathBuf {
        self.unsynced_bytes = 0;
        self.path.clone()
    }
}
