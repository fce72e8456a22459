//! A checkpoint inside the active segment, from which recovery resumes (`open/resume.rs`).
//!
//! ```text
//! segment's base offset < checkpoint's offset <= recovery point
//! ```
//! - It is a cache of what a walk up to its position yields. Without it, recovery walks the whole segment.
//! - It is removed, durably, before a truncation or a repair changes anything that it was derived from.
//! - Release 0.5.0 and Apache Kafka would not do that, so its name makes them remove it when they open the log.
//!
//! See docs/contributors/adr/2026-12-31-segment-checkpoints.md.

mod format;
mod write;

use std::io;
use std::path::Path;

use stream_disk::Disk;
use stream_types::Offset;

use crate::config::LogConfig;
use crate::delete::remove_auxiliary;
use crate::error::{Context, DiskError, LogError};
use crate::files::name;
use crate::log::Log;
use crate::read::reader::LogReader;

pub(crate) use format::SegmentCheckpoint;
pub use write::{CheckpointWork, StagedCheckpoint, SyncedCheckpoint};

/// Reading this much costs a recovery about as much as loading a checkpoint.
const INTERVAL_BYTES_MAX: u64 = 256 * 1024;
/// A topic with a denser index than the default gets denser checkpoints too.
const INDEX_INTERVALS: u64 = 64;
/// A log with very many producers appends this many times its checkpoint's size before it gets the next.
const APPENDED_PER_FILE_BYTE: u64 = 4;

/// What an open log knows of its checkpoint.
#[derive(Debug)]
pub(crate) struct CheckpointState {
    pub(crate) installed: Installed,
    interval_bytes: u64,
    /// Changes when the checkpoint is discarded, which also outdates one that is being written.
    generation: u64,
}

/// The checkpoint on the disk. The default stands for none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Installed {
    segment: Offset,
    position: u64,
    file_bytes: u64,
    /// Of the offset index and the time index.
    synced_entries: [usize; 2],
}

impl CheckpointState {
    pub(crate) fn new(config: &LogConfig) -> CheckpointState {
        let mut state = CheckpointState { installed: Installed::default(), interval_bytes: 0, generation: 0 };
        state.configure(config);
        state
    }

    pub(crate) fn configure(&mut self, config: &LogConfig) {
        self.interval_bytes = (INDEX_INTERVALS * u64::from(config.index_interval_bytes)).min(INTERVAL_BYTES_MAX);
    }

    /// The log's directory has no checkpoint any more.
    pub(crate) fn reset(&mut self) {
        self.installed = Installed::default();
        self.generation += 1;
    }

    fn installed_in(&self, segment: Offset) -> Installed {
        if self.installed.segment == segment { self.installed } else { Installed::default() }
    }
}

impl LogReader {
    /// How much of the active segment a recovery would read now, if that is worth a checkpoint. Does not use the disk.
    pub fn bytes_to_checkpoint(&self) -> Option<u64> {
        let end = self.view.read().end;
        let state = self.checkpoint.lock();
        let installed = state.installed_in(end.segment);
        let bytes = end.position.saturating_sub(installed.position);
        (bytes > state.interval_bytes.max(APPENDED_PER_FILE_BYTE * installed.file_bytes)).then_some(bytes)
    }
}

impl Log {
    /// Comes before any change to batches that are written already, or to the state that is derived from them. Needs no space.
    pub(crate) fn discard_checkpoint(&mut self) -> Result<(), LogError> {
        self.reader.checkpoint.lock().reset();
        remove(&**self.disk(), self.dir()).map_err(|error| self.storage_failed(error))
    }
}

/// Removes the checkpoint of the log in `dir` durably, if it has one.
pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
    let path = dir.join(name::SEGMENT_CHECKPOINT);
    if disk.file_len(&path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
        return Ok(());
    }
    remove_auxiliary(disk, &path)?;
    disk.sync_dir(dir).context("sync", dir)
}
