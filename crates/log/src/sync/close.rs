//! Closing a log, and what an idle one gives back.

use std::path::PathBuf;
use std::sync::Arc;

use stream_types::Offset;

use crate::append::Undo;
use crate::delete::{self, Mark};
use crate::error::{Context, LogError};
use crate::files::name;
use crate::log::Log;
use crate::segment::Segment;
use crate::sync::SyncWork;

impl Log {
    /// Makes everything durable and writes what a clean restart needs; the log's end, which belongs into
    /// the recovery point checkpoint. A log that was not written to costs nothing. Work that was taken
    /// with [`Log::take_sync`] has to be reported first.
    pub fn close(mut self) -> Result<Offset, LogError> {
        let end = self.prepare_close()?;
        self.sync_now()?;
        self.remove_stray_snapshots(end)?;
        Ok(end)
    }

    /// As [`Log::close`], for many logs at once: what is left to sync is returned, for
    /// [`SyncWork::run_together`] and nothing else. Only after that the ends may be written to the recovery point checkpoint.
    pub fn close_unsynced(mut self) -> Result<(Offset, Option<SyncWork>), LogError> {
        let end = self.prepare_close()?;
        let work = self.take_unsynced()?;
        self.check_online()?;
        self.remove_stray_snapshots(end)?;
        Ok((end, work))
    }

    /// As [`Log::take_sync`], for many logs at once that were just opened or created; for [`SyncWork::run_together`] and nothing
    /// else.
    pub fn take_unsynced(&mut self) -> Result<Option<SyncWork>, LogError> {
        self.dirty.include_closed();
        Ok(self.try_take_sync()?.map(SyncWork::without_files))
    }

    fn prepare_close(&mut self) -> Result<Offset, LogError> {
        self.check_online()?;
        if self.dirty.in_flight {
            return Err(LogError::SyncUnderWay { dir: self.dir().to_path_buf() });
        }
        self.finish_closed_sync()?;
        let end = self.log_end();
        self.dirty.save_epochs();
        self.save_ids();
        if self.is_changed && self.active.segment.size() > 0 {
            let finished = self.finish_active().map_err(|error| self.storage_failed(error))?;
            let snapshot = self.write_snapshot(end, &Undo::new()).map_err(|error| self.storage_failed(error))?;
            self.dirty.files.extend(finished.batches.into_iter().chain(finished.derived));
            self.dirty.files.extend(snapshot);
            self.dirty.active = false;
            self.dirty.name_changed();
        } else if self.is_changed {
            // An empty segment has no entries: a file that outlives a crash names only offsets beyond the log's end.
            self.save_txn_index().map_err(|error| self.storage_failed(error))?;
        }
        Ok(end)
    }

    /// Removes snapshots that are neither at the beginning of a segment nor at the end of the log.
    fn remove_stray_snapshots(&self, end: Offset) -> Result<(), LogError> {
        if !self.is_changed {
            return Ok(());
        }
        let dir = self.dir();
        let entries = self.disk().list(dir).context("list", dir)?;
        let view = self.reader.view.read();
        for entry in entries {
            let Some((offset, name::SNAPSHOT)) = name::parse(&entry.name) else { continue };
            let is_at_segment = view.segments.binary_search_by_key(&offset, |segment| segment.base_offset).is_ok();
            if offset != end && !is_at_segment {
                delete::remove_auxiliary(&**self.disk(), &dir.join(&entry.name))?;
            }
        }
        Ok(())
    }

    /// Closes files that nobody has used since the last call, and drops the caches of a log that was not
    /// written to. Also ages the trust in cached ranges, and unloads the aborts of closed segments. For a timer of ten seconds.
    pub fn close_idle(&mut self) {
        self.unload_aborts();

        let view = self.reader.view.read();
        let segments = view.segments.clone();
        drop(view);
        segments.iter().for_each(|segment| segment.age_trust());
        let is_idle = !self.dirty.active && self.active.file.is_some();
        if is_idle && std::mem::replace(&mut self.active.is_idle, true) {
            self.active.file = None;
            self.reader.view.write().tail.clear();
            self.reader.forget_hints();
        }
        // What is not synced stays open, so that no write error goes unseen.
        let is_dirty = |segment: &Arc<Segment>| self.dirty.active && Arc::ptr_eq(segment, &self.active.segment);
        for segment in segments.iter().filter(|segment| !is_dirty(segment)) {
            segment.close_if_idle();
        }
    }

    /// Frees the log's name: its directory is marked, and no more than that, so that a topic of the same name can be created at once.
    /// Returns where it is now. Readers are told that the topic is deleted; a sync or compaction ends in the directory that it began in.
    pub fn retire(self, mark: Mark) -> Result<PathBuf, LogError> {
        let segments = {
            let mut view = self.reader.view.write();
            view.is_deleted = true;
            view.tail.clear();
            view.segments.clone()
        };
        for segment in segments {
            segment.retire();
        }
        delete::mark(&**self.disk(), self.dir(), self.reader.topic_id, mark)
    }
}
