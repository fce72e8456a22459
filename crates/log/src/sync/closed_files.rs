//! The files of a closed segment that no acknowledgement has to wait for: its indexes and the producer snapshot behind
//! it, and the segment itself if its batches are durable already.
//!
//! Recovery reads every segment that reaches to the recovery point, and derives those files again. So they can be
//! synced after the first batches of the next segment, while this holds:
//!
//! ```text
//! recovery point <= the end of the closed segment, until its files are synced
//! ```

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use stream_disk::DiskFile;
use stream_types::Offset;

use crate::error::{Context, DiskError};
use crate::files::name;
use crate::log::Log;
use crate::read::reader::LogReader;

/// What rolls have left unsynced.
#[derive(Debug)]
pub(crate) struct ClosedFiles {
    /// The end of the first of their segments.
    end: Offset,
    pub(crate) files: Vec<Arc<dyn DiskFile>>,
}

/// A sync of closed files, which may run beside the log's later syncs. Report success to [`Log::closed_synced`], and
/// failure to [`Log::set_offline`].
#[derive(Debug)]
pub struct ClosedSync {
    dir: Arc<Path>,
    /// Locked while they are synced, and `None` after a failure.
    files: Mutex<Option<Vec<Arc<dyn DiskFile>>>>,
    is_done: AtomicBool,
}

impl ClosedSync {
    /// Syncs the files, or waits for the thread that does.
    pub fn run(&self) -> io::Result<()> {
        self.try_run().map_err(io::Error::from)
    }

    /// Whether the log is still in the directory that it was in at the roll.
    pub fn is_where(&self, reader: &LogReader) -> bool {
        self.dir == reader.dir()
    }

    pub(crate) fn try_run(&self) -> Result<(), DiskError> {
        let mut unsynced = self.files.lock();

        // The kernel reports a write error once, so a second attempt would succeed without the data.
        let Some(files) = unsynced.take() else {
            return Err(DiskError::new("sync a file in", &self.dir, io::Error::other("an earlier sync has failed")));
        };
        for file in files {
            file.sync_data().context("sync a file in", &self.dir)?;
        }

        *unsynced = Some(Vec::new());
        self.is_done.store(true, Ordering::Release);
        Ok(())
    }
}

impl Log {
    /// Leaves the files of the segment that ends at `end` to a later sync.
    pub(crate) fn add_closed_files(&mut self, end: Offset, files: impl IntoIterator<Item = Arc<dyn DiskFile>>) {
        let closed = self.dirty.closed.get_or_insert_with(|| ClosedFiles { end, files: Vec::new() });
        // After a truncation, a later roll has the lower end.
        closed.end = closed.end.min(end);
        closed.files.extend(files);
    }

    /// Hands the closed files to a sync of their own, and holds the recovery point back until that has ended.
    pub(crate) fn take_closed_sync(&mut self) -> Option<Arc<ClosedSync>> {
        // A log that rolls faster than this work ends has to wait for its files, or it would hold ever more of them.
        if self.dirty.closed_sync.is_some() {
            self.dirty.include_closed();
        }
        let ClosedFiles { end, files } = self.dirty.closed.take()?;

        self.reader.view.write().synced_limit = end;
        let sync = ClosedSync { dir: Arc::clone(self.dir()), files: Mutex::new(Some(files)), is_done: false.into() };
        Some(Arc::clone(self.dirty.closed_sync.insert(Arc::new(sync))))
    }

    /// Lets the recovery point pass the closed segment, if its files are synced by now.
    pub fn closed_synced(&mut self) {
        if self.dirty.closed_sync.take_if(|sync| sync.is_done.load(Ordering::Acquire)).is_some() {
            let mut view = self.reader.view.write();
            view.synced_limit = name::OFFSET_MAX;
            view.synced = view.synced.max(view.batches_synced);
        }
    }

    /// Completes a [`ClosedSync`] that was handed out, on this thread.
    pub(crate) fn finish_closed_sync(&mut self) -> Result<(), DiskError> {
        let Some(sync) = self.dirty.closed_sync.clone() else { return Ok(()) };
        sync.try_run().inspect_err(|error| self.set_offline(&error.to_string()))?;
        self.closed_synced();
        Ok(())
    }
}
