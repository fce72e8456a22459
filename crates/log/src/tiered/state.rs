//! The epochs and producers before an offset: all that a log needs to continue there without the batches.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use stream_disk::Disk;
use stream_types::{LeaderEpoch, Offset, Uuid, WallMillis};

use crate::config::LogConfig;
use crate::delete::Cause;
use crate::error::{Context, DiskError, LogError, ReadError};
use crate::files::held_dir::HeldDir;
use crate::files::leader_epochs::{EpochStart, Epochs};
use crate::files::name;
use crate::files::offset_file;
use crate::files::staged_files::StagedFiles;
use crate::log::{Active, Log};
use crate::producer::{ActiveProducer, LOG_BYTES_MAX_DEFAULT, Producers, Snapshot};
use crate::read::reader::{LogReader, Mark, Place};
use crate::segment::Segment;

/// What the batches before an offset leave behind.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogState {
    /// The offset of the next batch.
    pub offset: Offset,
    /// The epochs that begin below it, oldest first.
    pub epochs: Vec<EpochStart>,
    /// The content of a `.snapshot` file; empty if the producers are forgotten.
    pub producers: Bytes,
}

impl LogState {
    /// Whether [`Log::reset_tiered`] would accept the state for the log in `dir`.
    pub fn validate(&self, dir: &Path, log_start: Offset) -> Result<(), LogError> {
        self.check(dir, log_start).map(drop)
    }

    /// The producers that have had a transaction. None if the state is damaged, which [`LogState::validate`] reports.
    pub fn transactional_producers(&self) -> Vec<ActiveProducer> {
        let Ok(snapshot) = Snapshot::parse(&self.snapshot(), Path::new(""), LOG_BYTES_MAX_DEFAULT) else {
            return Vec::new();
        };
        let is_transactional =
            |one: &ActiveProducer| one.coordinator_epoch >= 0 || one.current_transaction_first_offset.is_some();
        snapshot.producers.active().filter(is_transactional).collect()
    }

    fn snapshot(&self) -> Bytes {
        if self.producers.is_empty() { Producers::default().to_snapshot(&[]).into() } else { self.producers.clone() }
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
        if !self.producers.is_empty() && Snapshot::parse(&self.producers, dir, LOG_BYTES_MAX_DEFAULT).is_err() {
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

    /// The state before the batch at `offset`, which is committed and on this disk. Reads a snapshot, and the batches
    /// since if `offset` is within a segment.
    ///
    /// # Errors
    /// As a read, and while the sequences there are unknown.
    pub fn state_at(&self, offset: Offset, now: WallMillis) -> Result<LogState, ReadError> {
        loop {
            let (segments, mut epochs) = {
                let view = self.view.read();
                self.check_readable(&view)?;
                let first = view.segments.first().map_or(view.log_start, |first| first.base_offset);
                let log_end = view.high_watermark.offset();
                if !(first..=log_end).contains(&offset) {
                    return Err(ReadError::OffsetOutOfRange { offset, log_start: first, log_end });
                }
                (view.segments.clone(), view.epochs.after(&view.deleted_epochs).entries().to_vec())
            };

            let derived = self.source(now).and_then(|source| self.derive(source, offset));
            // Snapshots go with their segments, so the state would lack producers.
            if segments.iter().any(|segment| segment.is_retired()) {
                continue;
            }
            let derivation = derived.map_err(|error| match error {
                LogError::Disk(error) => ReadError::Disk(error),
                other => ReadError::Unverified { reason: other.to_string() },
            })?;

            // The live state may come from a later snapshot, so the log may learn only here what it lacks.
            let mut view = self.view.write();
            let lacks_tier = derivation.unknown.sequences.as_ref().is_some_and(|it| it.start < view.start_with_holes());
            view.unknown.lacks_earlier_state |= lacks_tier;
            let lacks_epochs = view.lacks_tiered_epochs();
            drop(view);

            let Some(producers) = derivation.to_snapshot().filter(|_| !lacks_epochs) else {
                return Err(ReadError::Offline { reason: format!("its state before offset {offset} is unknown") });
            };
            epochs.retain(|entry| entry.start_offset < offset);
            return Ok(LogState { offset, epochs, producers: producers.into() });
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
        log.skip_to(state.offset, Some(state.snapshot()), epochs, &mut StagedFiles::new(&*disk, dir), now)?;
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
        self.finish_or_fail(|log| log.skip_to(state.offset, Some(state.snapshot()), epochs, &mut files, now))
    }

    /// Takes the producers and the leader epochs from the state of a tiered segment that ends within the local log.
    /// Returns whether the state was of use: it may be damaged, or belong to another history.
    pub fn restore_tiered_state(&mut self, state: &LogState, now: WallMillis) -> Result<bool, LogError> {
        self.check_online()?;
        let source = self.reader.source(now)?;
        let Ok(tiered_epochs) = state.check(self.dir(), source.log_start) else { return Ok(false) };
        if state.producers.is_empty() || !(source.start..=source.log_end).contains(&state.offset) {
            return Ok(false);
        }

        // Before its first segment the log has no batch that could contradict the tier, and its epoch checkpoint may
        // be lost. Only the order of the epochs can tell then.
        let (last, last_epoch) = (state.offset.plus(-1), tiered_epochs.latest());
        let is_doubted = self.reader.view.read().unknown.wants_tiered_state && state.offset == source.start;
        let own = self.reader.epoch_of(last);
        let next = self.next_known_epoch(state.offset);
        let fits = (is_doubted || own.is_none()) && next.is_none_or(|next| last_epoch <= Some(next));
        if own != last_epoch && !fits {
            return Ok(false);
        }
        let log = source.log_start..source.log_end;
        self.change_epochs(|epochs| _ = epochs.replace(Offset::ZERO..state.offset, &tiered_epochs, log))?;

        self.continue_from(state.offset, &state.producers, now)?;
        Ok(true)
    }

    /// Gives up the state of the tiered records, which the tier cannot provide. Their producers are forgotten.
    pub fn forget_tiered_state(&mut self, now: WallMillis) -> Result<(), LogError> {
        self.check_online()?;
        let source = self.reader.source(now)?;
        let stored = source.snapshot(source.start)?.unwrap_or_default();
        self.continue_from(source.start, &stored.producers.to_snapshot(&stored.unreplicated), now)
    }

    /// Stores a snapshot at `offset`, and derives what follows from it.
    fn continue_from(&mut self, offset: Offset, snapshot: &[u8], now: WallMillis) -> Result<(), LogError> {
        self.discard_checkpoint()?;
        HeldDir::open(&**self.disk(), self.dir())?.replace(&name::file(offset, name::SNAPSHOT), snapshot)?;
        self.derive_again(self.reader.source(now)?, offset..offset, None)?;

        self.reader.view.write().unknown.stop_awaiting_tier();
        self.update_unknown_outcomes();
        self.is_changed = true;
        Ok(())
    }

    /// Lets an empty log that is about to lead continue after the remote records, which it would otherwise contradict. Of their epochs
    /// it then knows only the last, and no producers, until it gets the tier's state. Other logs stay as they are.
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
        self.finish_or_fail(|log| {
            let epochs = state.check(&dir, log_start)?;
            log.remove_snapshots_after(Offset::NONE)?;
            log.reader.view.write().unknown.wants_tiered_state = true;
            log.skip_to(state.offset, None, epochs, &mut StagedFiles::new(&*disk, &dir), log.active.created)
        })
    }

    /// Moves the end of an empty log. Renaming its segment is the one step that counts: after a crash before it, recovery drops the
    /// snapshot and the epochs, which are beyond the log's end.
    fn skip_to(
        &mut self,
        offset: Offset,
        snapshot: Option<Bytes>,
        epochs: Epochs,
        files: &mut StagedFiles<'_>,
        now: WallMillis,
    ) -> Result<(), LogError> {
        let (disk, dir, empty) = (Arc::clone(self.disk()), Arc::clone(self.dir()), Arc::clone(&self.active.segment));
        assert_eq!(self.reader.size().bytes, 0, "only an empty log skips offsets");
        if let Some(snapshot) = snapshot {
            files.replace(&name::file(offset, name::SNAPSHOT), &snapshot)?;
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
        let derivation = self.derive_truncated(offset, now)?;
        self.settle(offset, Some(derivation), files)
    }
}

/// Stages what [`Log::skip_to`] writes.
fn stage_skip(
    files: &mut StagedFiles<'_>,
    log_start: Offset,
    state: &LogState,
    mut epochs: Epochs,
) -> Result<(), DiskError> {
    files.stage(&name::file(state.offset, name::SNAPSHOT), &state.snapshot())?;
    files.stage(name::EPOCH_CHECKPOINT, epochs.to_text().as_bytes())?;
    files.stage(name::REMOTE_START, &offset_file::content(log_start))?;
    epochs.truncate_end(state.offset);
    files.stage(name::EPOCH_CHECKPOINT, epochs.to_text().as_bytes())
}
