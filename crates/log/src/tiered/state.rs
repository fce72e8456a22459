//! The epochs and producers before an offset: all that a log needs to continue there without the batches.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use stream_types::{LeaderEpoch, Offset, Uuid, WallMillis};

use crate::config::LogConfig;
use crate::delete::Cause;
use crate::disk::Disk;
use crate::epoch::{EpochStart, Epochs};
use crate::error::{Context, DiskError, LogError, ReadError};
use crate::held_dir::HeldDir;
use crate::log::{Active, Log};
use crate::producer::{Snapshots, check_snapshot, list_snapshots};
use crate::reader::{LogReader, Mark, Place};
use crate::segment::Segment;
use crate::staged_files::StagedFiles;
use crate::{name, offset_file};

/// What the batches before an offset leave behind.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogState {
    /// The offset of the next batch.
    pub offset: Offset,
    /// The epochs that begin below it, oldest first.
    pub epochs: Vec<EpochStart>,
    /// The content of a `.snapshot` file; empty for no producers.
    pub producers: Bytes,
}

impl LogState {
    /// Whether [`Log::reset_tiered`] would accept the state for the log in `dir`.
    pub fn validate(&self, dir: &Path, log_start: Offset) -> Result<(), LogError> {
        self.check(dir, log_start).map(drop)
    }

    /// Validates the state, which comes from the object store; the epochs of a log in `dir` that starts at `log_start`.
    fn check(&self, dir: &Path, log_start: Offset) -> Result<Epochs, LogError> {
        let malformed = |reason: &str| LogError::Malformed {
            path: dir.to_owned(),
            reason: format!("the remote state at offset {} is invalid: {reason}", self.offset),
        };
        if log_start < Offset::ZERO || !(log_start..=name::OFFSET_MAX).contains(&self.offset) {
            return Err(malformed(&format!("the log starts at {log_start}")));
        }
        let mut epochs = Epochs::default();
        let mut earliest = Offset::ZERO;
        for EpochStart { epoch, start_offset } in self.epochs.iter().copied() {
            if !(earliest..=self.offset).contains(&start_offset) || !epochs.assign(epoch, start_offset) {
                return Err(malformed("its leader epochs are out of order"));
            }
            earliest = start_offset;
        }
        epochs.truncate_start(log_start);
        if !self.producers.is_empty() && !check_snapshot(&self.producers) {
            return Err(malformed("its producer snapshot is damaged"));
        }
        Ok(epochs)
    }
}

impl LogReader {
    /// The leader epochs from the log start on, oldest first.
    pub fn epochs(&self) -> Vec<EpochStart> {
        self.view.read().epochs.entries().to_vec()
    }

    /// The state before the batch at `offset`, which is committed and on this disk. Reads a snapshot, and the batches since if `offset`
    /// is within a segment.
    pub fn state_at(&self, offset: Offset, now: WallMillis) -> Result<LogState, ReadError> {
        loop {
            let (segments, dir, mut epochs) = {
                let view = self.view.read();
                self.check_readable(&view)?;
                let first = view.segments.first().map_or(view.log_start, |first| first.base_offset);
                let log_end = view.high_watermark.offset();
                if !(first..=log_end).contains(&offset) {
                    return Err(ReadError::OffsetOutOfRange { offset, log_start: first, log_end });
                }
                (view.segments.clone(), Arc::clone(&view.dir), view.epochs.entries().to_vec())
            };
            let (disk, tombstone_horizon) = (&*self.disk, self.tombstone_horizon.get());
            let replay = list_snapshots(disk, &dir).and_then(|offsets| {
                Snapshots {
                    promotion_offset: None,
                    disk,
                    dir: &dir,
                    offsets: &offsets,
                    holes: &self.holes(),
                    tombstone_horizon,
                }
                .load(&segments, offset, now)
            });
            // Snapshots go with their segments, and without one the state would silently lack producers.
            if segments.iter().any(|segment| segment.is_retired()) {
                continue;
            }
            let replay = replay.map_err(|error| match error {
                LogError::Disk(error) => ReadError::Disk(error),
                other => ReadError::Offline { reason: other.to_string() },
            })?;
            epochs.retain(|entry| entry.start_offset < offset);
            return Ok(LogState { offset, epochs, producers: replay.to_snapshot().into() });
        }
    }
}

impl Log {
    /// Durably creates a log in `dir` whose records from `log_start` to the state's offset are remote.
    pub fn create_tiered(
        disk: Arc<dyn Disk>,
        dir: &Path,
        topic_id: Uuid,
        config: LogConfig,
        log_start: Offset,
        state: &LogState,
        now: WallMillis,
    ) -> Result<Log, LogError> {
        let epochs = state.check(dir, log_start)?;
        let mut log = Log::create_at(Arc::clone(&disk), dir, topic_id, config, log_start, now)?;
        log.sync_now()?;
        log.skip_to(state, epochs, &mut StagedFiles::new(&*disk, dir), now)?;
        log.sync_now()?;
        Ok(log)
    }

    /// Replaces the log by one as [`Log::create_tiered`] makes it; otherwise as [`Log::reset`]. An invalid state changes nothing.
    pub fn reset_tiered(
        &mut self,
        log_start: Offset,
        state: &LogState,
        now: WallMillis,
        lower_checkpoints: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        let epochs = state.check(self.dir(), log_start)?;
        self.check_online()?;
        let (disk, dir) = (Arc::clone(self.disk()), Arc::clone(self.dir()));
        let mut files = StagedFiles::new(&*disk, &dir);
        stage_skip(&mut files, log_start, state, epochs.clone()).map_err(|error| self.storage_failed(error))?;
        self.restart_with(&mut files, Cause::Uploaded { end: state.offset }, log_start, None, now, lower_checkpoints)?;
        self.skip_to(state, epochs, &mut files, now).map_err(|error| self.fail(error))
    }

    /// Whether the log was opened without a snapshot, and so knows only the producers of its local batches.
    pub fn lacks_tiered_producers(&self) -> bool {
        self.lacks_tiered_producers
    }

    /// Takes the producers from the state of a tiered segment that ends within the local log, and writes the later snapshots again.
    pub fn restore_producers(&mut self, state: &LogState, now: WallMillis) -> Result<(), LogError> {
        self.check_online()?;
        let (segments, end) = (self.reader.view.read().segments.clone(), self.log_end());
        if state.check(self.dir(), self.reader.log_start()).is_err() || state.producers.is_empty() {
            return Ok(());
        }

        // Without its epoch checkpoint the log has nothing to compare, and no batch that could contradict the tier.
        if state.offset == segments[0].base_offset && self.reader.epoch_of(state.offset.plus(-1)).is_none() {
            self.restore_tiered_epochs(state)?;
        }
        let last_epoch = state.epochs.last().map(|last| last.epoch);
        let is_usable = (segments[0].base_offset..=end).contains(&state.offset)
            && last_epoch == self.reader.epoch_of(state.offset.plus(-1));
        if !is_usable {
            return Ok(());
        }

        let dir = HeldDir::open(&**self.disk(), self.dir())?;
        self.discard_checkpoint()?;
        self.remove_snapshots()?;
        dir.replace(&name::file(state.offset, name::SNAPSHOT), &state.producers)?;
        for base in segments.iter().map(|segment| segment.base_offset).filter(|base| *base > state.offset) {
            let replay = self.with_snapshots(|snapshots| snapshots.load(&segments, base, now))?;
            dir.replace(&name::file(base, name::SNAPSHOT), &replay.to_snapshot())?;
        }
        let mut producers = self.with_snapshots(|snapshots| snapshots.load(&segments, end, now))?.producers;
        producers.forget_before(self.restored_at()?);
        self.reader.view.write().transactions.set_open(producers.open_state());
        *self.reader.producers.lock() = producers;
        (self.lacks_tiered_producers, self.is_changed) = (false, true);
        Ok(())
    }

    /// Puts the state's epochs before those of the local batches, unless they are higher.
    fn restore_tiered_epochs(&mut self, state: &LogState) -> Result<(), DiskError> {
        let (log_start, first_local) = (self.reader.log_start(), self.reader.epochs().first().copied());
        if state.epochs.last().zip(first_local).is_some_and(|(last, first)| last.epoch > first.epoch) {
            return Ok(());
        }

        self.change_epochs(|epochs| {
            state.epochs.iter().for_each(|start| epochs.insert(start.epoch, start.start_offset));
            epochs.truncate_start(log_start);
        })
    }

    /// Lets an empty log that is about to lead continue after the remote records, which it would otherwise contradict. Of their epochs
    /// it then knows only the last, and it knows no producers. Other logs stay as they are.
    pub fn resume_after_remote(&mut self) -> Result<(), LogError> {
        let (log_start, remote) = {
            let view = self.reader.view.read();
            let is_empty = matches!(&view.segments[..], [only] if only.size() == 0);
            (view.log_start, view.remote_records().filter(|range| is_empty && range.end > view.end.offset))
        };
        let Some(range) = remote else { return Ok(()) };
        self.check_online()?;
        let last = EpochStart { epoch: range.last_epoch, start_offset: range.end.plus(-1) };
        let epochs = [last].into_iter().filter(|last| last.epoch != LeaderEpoch::NONE).collect();
        let state = LogState { offset: range.end, epochs, producers: Bytes::new() };
        let (disk, dir) = (Arc::clone(self.disk()), Arc::clone(self.dir()));
        let skipped = state.check(&dir, log_start).and_then(|epochs| {
            self.remove_snapshots()?;
            self.skip_to(&state, epochs, &mut StagedFiles::new(&*disk, &dir), self.active.created)
        });
        skipped.map_err(|error| self.fail(error))
    }

    /// Moves the end of an empty log. Renaming its segment is the one step that counts: after a crash before it, recovery drops the
    /// snapshot and the epochs, which are beyond the log's end.
    fn skip_to(
        &mut self,
        state: &LogState,
        epochs: Epochs,
        files: &mut StagedFiles<'_>,
        now: WallMillis,
    ) -> Result<(), LogError> {
        let (disk, dir, empty) = (Arc::clone(self.disk()), Arc::clone(self.dir()), Arc::clone(&self.active.segment));
        assert_eq!(self.reader.size().bytes, 0, "only an empty log skips offsets");
        let offset = state.offset;
        if !state.producers.is_empty() {
            files.replace(&name::file(offset, name::SNAPSHOT), &state.producers)?;
        }
        files.replace(name::EPOCH_CHECKPOINT, epochs.to_text().as_bytes())?;
        if offset > empty.base_offset {
            self.write_start_file(files, self.reader.log_start())?;
            let segment = Arc::new(Segment::without_indexes(&disk, &dir, offset, 0));
            // First, so that a sync under way does not take the missing name for a failure.
            empty.retire();
            let deletion = Cause::Uploaded { end: offset }.permit(empty.base_offset..offset, &dir)?;
            deletion.rename(&*disk, &empty.log_path(), &segment.log_path()).context("rename", &empty.log_path())?;
            disk.sync_dir(&dir).context("sync", &dir)?;
            self.active = Active::new(segment, now);
        }
        {
            let mut view = self.reader.view.write();
            view.segments = vec![Arc::clone(&self.active.segment)];
            view.end = Place { offset, segment: offset, position: 0 };
            view.high_watermark = Mark::Offset(offset);
            view.epochs = epochs;
            view.follow_remote_start();
        }
        self.settle(offset, files, now)
    }
}

/// Stages what [`Log::skip_to`] writes.
fn stage_skip(
    files: &mut StagedFiles<'_>,
    log_start: Offset,
    state: &LogState,
    mut epochs: Epochs,
) -> Result<(), DiskError> {
    if !state.producers.is_empty() {
        files.stage(&name::file(state.offset, name::SNAPSHOT), &state.producers)?;
    }
    files.stage(name::EPOCH_CHECKPOINT, epochs.to_text().as_bytes())?;
    files.stage(name::REMOTE_START, &offset_file::content(log_start))?;
    epochs.truncate_end(state.offset);
    files.stage(name::EPOCH_CHECKPOINT, epochs.to_text().as_bytes())
}
