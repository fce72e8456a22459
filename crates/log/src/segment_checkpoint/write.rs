//! Writes a checkpoint in four steps. The log's thread does the first and the last, which sync nothing.
//!
//! 1. [`Log::take_checkpoint`] copies the state at the log's end.
//! 2. [`CheckpointWork::stage`] writes it to a temporary file.
//! 3. [`StagedCheckpoint::sync`] syncs that, and the index files if it names more of them than the last one did.
//! 4. [`Log::install_checkpoint`] renames the file, once the recovery point has reached it.
//!
//! A step that cannot be done returns `None`, and the previous checkpoint stays.

use std::sync::{Arc, Weak};

use stream_disk::DiskFile;
use stream_types::Offset;

use super::{Installed, SegmentCheckpoint};
use crate::append::Undo;
use crate::error::{Context, DiskError};
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::integrity::dir_health::DirHealth;
use crate::integrity::verify_reads::check_epoch;
use crate::log::Log;
use crate::segment::Segment;
use crate::transaction::encode;

/// A checkpoint in memory.
#[derive(Debug)]
pub struct CheckpointWork {
    content: Vec<u8>,
    dir: HeldDir,
    unsynced_indexes: Vec<Arc<dyn DiskFile>>,
    health: Option<Arc<DirHealth>>,
    result: SyncedCheckpoint,
}

/// A checkpoint in its temporary file.
#[derive(Debug)]
pub struct StagedCheckpoint {
    work: CheckpointWork,
    file: Arc<dyn DiskFile>,
}

/// A checkpoint that waits for the recovery point. It keeps no file open.
#[derive(Clone, Debug)]
pub struct SyncedCheckpoint {
    /// The offset after its last batch.
    pub offset: Offset,
    segment: Weak<Segment>,
    generation: u64,
    installed: Installed,
}

impl Log {
    /// Begins a checkpoint at the log's end. One log has one under way at most.
    pub fn take_checkpoint(&mut self) -> Option<CheckpointWork> {
        self.check_online().ok()?;
        // A repair is about to change this state.
        if self.reader.missing_offsets().is_some() {
            return None;
        }
        let producers = self.reader.snapshot(&Undo::new())?;
        // Appends, reads and the scrub report a segment that cannot be read.
        self.activate().ok()?;
        let segment = Arc::clone(&self.active.segment);
        let offsets = segment.base_offset..self.log_end();
        let last = segment.locate(offsets.end.plus(-1), segment.size()).ok()??;
        check_epoch(&last.header, self.reader.epoch_of(last.header.last_offset())).ok()?;
        if last.header.next_offset() != offsets.end {
            return None;
        }
        let previous = self.reader.checkpoint.lock().installed_in(segment.base_offset);
        let mut unsynced_indexes = Vec::new();
        let offset_index = segment.offset_index.end(previous.synced_entries[0], &mut unsynced_indexes).ok()?;
        let time_index = segment.time_index.end(previous.synced_entries[1], &mut unsynced_indexes).ok()?;
        let view = self.reader.view.read();
        let epochs = view.epochs.entries().iter().copied().filter(|it| offsets.contains(&it.start_offset)).collect();
        let aborted = encode(view.transactions.aborted.get(offsets.clone()));
        let health = view.health.clone();
        drop(view);
        let checkpoint = SegmentCheckpoint {
            segment: segment.base_offset,
            position: segment.size(),
            last_batch: last.header,
            unindexed: self.active.unindexed,
            first_timestamp: self.active.first_timestamp?,
            indexed_timestamp: self.active.indexed_timestamp,
            max_timestamp: self.active.max_timestamp,
            offset_index,
            time_index,
            epochs,
            aborted,
            producers,
        };
        let result = SyncedCheckpoint {
            offset: offsets.end,
            segment: Arc::downgrade(&segment),
            generation: self.reader.checkpoint.lock().generation,
            installed: checkpoint.as_installed(),
        };
        let dir = HeldDir::open(&**self.disk(), self.dir()).ok()?;
        Some(CheckpointWork { content: checkpoint.encode(self.reader.topic_id), dir, unsynced_indexes, health, result })
    }

    /// Makes it the checkpoint from which recovery resumes. `recovery_point` is the one on the disk.
    pub fn install_checkpoint(&mut self, checkpoint: &SyncedCheckpoint, recovery_point: Offset) -> Option<()> {
        self.check_online().ok()?;
        // Truncation, repair and a move run on this thread too, so none can come between this check and the rename.
        let is_current = self.reader.checkpoint.lock().generation == checkpoint.generation
            && checkpoint.segment.upgrade().is_some_and(|segment| !segment.is_retired());
        if !is_current || checkpoint.offset > recovery_point {
            return None;
        }
        // The directory needs no sync: a power loss leaves this checkpoint or the previous one, and both are true.
        let dir = HeldDir::open(&**self.disk(), self.dir()).ok()?;
        dir.rename(name::STAGED_SEGMENT_CHECKPOINT, name::SEGMENT_CHECKPOINT).ok()?;
        self.reader.checkpoint.lock().installed = checkpoint.installed;
        Some(())
    }
}

impl CheckpointWork {
    /// Stage many before the first is synced: one commit of the file system then covers them all.
    pub fn stage(self) -> Option<StagedCheckpoint> {
        // The topic may have been deleted.
        let file = self.dir.create(name::STAGED_SEGMENT_CHECKPOINT).ok()?;
        match file.write_at(&self.content, 0).context("write", &self.dir.path(name::STAGED_SEGMENT_CHECKPOINT)) {
            Err(error) if error.is_no_space() => return None,
            written => self.unless_failed(written)?,
        }
        file.start_write_back();
        Some(StagedCheckpoint { work: self, file })
    }

    fn unless_failed(&self, result: Result<(), DiskError>) -> Option<()> {
        result.inspect_err(|error| self.health.iter().for_each(|health| health.fail(&error.to_string()))).ok()
    }
}

impl StagedCheckpoint {
    /// A failure takes the log directory offline, unless only the staged file found no space.
    pub fn sync(self) -> Option<SyncedCheckpoint> {
        let StagedCheckpoint { work, file } = self;
        for file in &work.unsynced_indexes {
            work.unless_failed(file.sync_data().context("sync a file in", &work.dir.path("")))?;
        }
        match file.sync_data().context("sync a file in", &work.dir.path("")) {
            Err(error) if error.is_no_space() => return None,
            synced => work.unless_failed(synced)?,
        }
        if !work.unsynced_indexes.is_empty() {
            // An index file may be new.
            work.unless_failed(work.dir.sync())?;
        }
        Some(work.result)
    }
}
