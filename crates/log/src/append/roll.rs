//! Closing the active segment and beginning a new one.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use stream_disk::DiskFile;
use stream_types::{Offset, WallMillis, planted};

use crate::append::{Group, Undo};
use crate::error::{Context, DiskError, LogError};
use crate::files::name;
use crate::index::Entry as _;
use crate::index::{OffsetEntry, TimeEntry};
use crate::log::{Active, Log};
use crate::read::reader::Place;
use crate::segment::Segment;
use crate::transaction::{ACTIVE_ENTRIES_MAX, IndexEntry, save_index};

/// The files of a segment that takes no more batches, none of them synced.
pub(crate) struct Finished {
    /// The segment's own, if it can be opened.
    pub(crate) batches: Option<Arc<dyn DiskFile>>,
    /// Those that recovery can derive from it.
    pub(crate) derived: Vec<Arc<dyn DiskFile>>,
}

impl Log {
    /// Whether `group` needs a new segment, if the log ends at `log_end`.
    pub(crate) fn must_roll(&self, group: &Group, log_end: Offset, now: WallMillis) -> bool {
        let segment = &self.active.segment;

        // The indexes store offsets relative to the segment's base, in 31 bits.
        if group.next_offset.0 - 1 - segment.base_offset.0 > i64::from(i32::MAX) {
            return true;
        }
        if segment.size() == 0 {
            return false;
        }

        // All of the segment's records are deleted, and one more would keep them on the disk. The snapshot that a roll writes keeps the
        // producers' state when retention removes the segment.
        if group.log_start >= log_end {
            return true;
        }

        let bytes_max = self.config.segment_bytes_max.min(i32::MAX as u64);
        let max_timestamp = group.batches.iter().map(|placed| placed.header.max_timestamp).max().unwrap_or(-1);
        segment.size() + group.bytes > bytes_max
            || self.is_too_old(max_timestamp, now)
            || self.is_index_full()
            || self.is_txn_index_full(group)
    }

    /// Only a closed segment's aborts can leave memory, and a segment of the default size has room for millions.
    fn is_txn_index_full(&self, group: &Group) -> bool {
        let markers = self.active.segment.base_offset..name::OFFSET_MAX;
        group.ended.iter().any(|ended| ended.is_aborted)
            && self.reader.view.read().transactions.aborted.get(markers).len() >= ACTIVE_ENTRIES_MAX
    }

    /// `segment.ms` counts from the first batch's timestamp to that of what comes, if both are known.
    fn is_too_old(&self, max_timestamp: i64, now: WallMillis) -> bool {
        let age = match self.active.first_timestamp {
            Some(first) if first >= 0 && max_timestamp >= 0 => max_timestamp.saturating_sub(first),
            _ => now.0.saturating_sub(self.active.created.0),
        };
        age > self.config.segment_ms - self.jitter()
    }

    /// A time below `segment.jitter.ms` that only this segment of this log has.
    fn jitter(&self) -> i64 {
        let jitter_max = self.config.segment_jitter_ms.min(self.config.segment_ms);
        if jitter_max <= 0 {
            return 0;
        }
        let mut hasher = DefaultHasher::new();
        (self.dir(), self.active.segment.base_offset.0).hash(&mut hasher);
        (hasher.finish() % jitter_max.unsigned_abs()) as i64
    }

    fn is_index_full(&self) -> bool {
        let bytes_max = self.config.segment_index_bytes_max as usize;
        let segment = &self.active.segment;
        let is_full = |len: std::io::Result<usize>, bytes: usize| {
            len.is_ok_and(|len| (len + 1) * bytes > bytes_max.max(2 * bytes))
        };
        is_full(segment.offset_index.len(), OffsetEntry::BYTES) || is_full(segment.time_index.len(), TimeEntry::BYTES)
    }

    /// Rolls an active segment that has records older than `segment.ms`, so that it can be compacted
    /// or deleted though nobody writes to it, or one that is purged or past local retention. Whether it did.
    pub fn roll_if_due(&mut self, now: WallMillis) -> Result<bool, LogError> {
        self.check_online()?;
        if self.active.segment.size() == 0 {
            return Ok(false);
        }
        self.activate().map_err(|error| self.storage_failed(error))?;
        let is_purged = self.reader.log_start() >= self.log_end();
        let is_old = self.is_too_old(now.0, now) && !self.is_collecting_expired_batches(now);
        let is_due = is_purged || is_old || self.is_past_local_retention(now)?;
        if is_due {
            self.roll_now(now)?;
        }
        Ok(is_due)
    }

    /// Rolls the active segment if it has records below `end`, so that they can be compacted.
    pub fn roll_below(&mut self, end: Offset, now: WallMillis) -> Result<(), LogError> {
        if self.active.segment.base_offset < end { self.roll_now(now) } else { Ok(()) }
    }

    /// Rolls the active segment, unless it is empty.
    pub fn roll_now(&mut self, now: WallMillis) -> Result<(), LogError> {
        self.check_online()?;
        if self.active.segment.size() > 0 {
            self.roll(self.log_end(), &Undo::new(), now).map_err(|error| self.storage_failed(error))?;
        }
        Ok(())
    }

    pub(crate) fn storage_failed(&mut self, error: DiskError) -> LogError {
        if !error.is_no_space() && !error.is_damage() {
            self.set_offline(&error.to_string());
        }
        LogError::Disk(error)
    }

    /// Begins a new segment at `base_offset`. `undo` is what batches that are not written yet have
    /// changed of their producers: the snapshot leaves it out. An error leaves the old segment active.
    pub(crate) fn roll(&mut self, base_offset: Offset, undo: &Undo, now: WallMillis) -> Result<(), DiskError> {
        assert!(base_offset >= self.log_end(), "a segment begins at or after the log's end");
        assert!(base_offset > self.active.segment.base_offset, "no two segments begin at one offset");
        self.sync_names()?;
        let finished = self.finish_active()?;
        self.begin_segment(base_offset, finished, undo, now)
    }

    /// The second half of a roll.
    pub(crate) fn begin_segment(
        &mut self,
        base_offset: Offset,
        finished: Finished,
        undo: &Undo,
        now: WallMillis,
    ) -> Result<(), DiskError> {
        let old_end = self.log_end();
        let snapshot = self.write_snapshot(base_offset, undo)?;
        let dir = Arc::clone(self.dir());
        let path = name::path(&dir, base_offset, name::LOG);
        let segment = Arc::new(Segment::create(self.disk(), &dir, base_offset).context("create", &path)?);
        {
            let mut view = self.reader.view.write();
            view.segments.push(Arc::clone(&segment));
            view.end = Place { offset: base_offset, segment: base_offset, position: 0 };
        }

        if !planted::is("closed-segments-are-not-synced") {
            self.mark_finished(old_end, finished);
        }
        self.add_closed_files(old_end, snapshot);
        self.dirty.save_epochs();
        self.dirty.name_changed();
        self.dirty.active = false;
        self.is_changed = true;
        self.active = Active::new(segment, now);
        Ok(())
    }

    /// Notes which of the old segment's files the next acknowledgement has to wait for.
    fn mark_finished(&mut self, end: Offset, Finished { batches, derived }: Finished) {
        // Recovery ends the log at a torn tail, so the new segment counts only behind a durable old one. What earlier
        // syncs have taken is durable, perhaps only in the journal.
        if self.dirty.active || self.sync_before_write {
            self.dirty.files.extend(batches);
        } else {
            self.add_closed_files(end, batches);
        }
        self.add_closed_files(end, derived);
    }

    /// Makes the names of the segments that there are durable, if they are not: a segment must not
    /// survive a crash that the one before it does not.
    pub(crate) fn sync_names(&mut self) -> Result<(), DiskError> {
        if self.dirty.is_dir_synced {
            return Ok(());
        }
        let dir = Arc::clone(self.dir());
        self.disk().sync_dir(&dir).context("sync", &dir)?;
        if let Some(parent) = dir.parent() {
            self.disk().sync_dir(parent).context("sync", parent)?;
        }
        self.dirty.is_dir_synced = true;
        Ok(())
    }

    /// Completes the active segment's indexes and gives back space that older versions reserved beyond its end.
    pub(crate) fn finish_active(&mut self) -> Result<Finished, DiskError> {
        let file = self.activate()?;
        self.active.index_time();
        let segment = Arc::clone(&self.active.segment);
        let offset_index = segment.offset_index.finish().context("write", segment.offset_index.path())?;
        let time_index = segment.time_index.finish().context("write", segment.time_index.path())?;

        // The trim changes the file's time, so the segment remembers it first.
        segment.expired_arrival();
        crate::delete::trim(&*file, segment.size()).context("trim", &segment.log_path())?;

        let derived = [offset_index, time_index].into_iter().chain(self.save_txn_index()?).collect();
        Ok(Finished { batches: Some(file), derived })
    }

    /// Writes the active segment's `.txnindex`, or removes one that a truncation has outdated.
    pub(crate) fn save_txn_index(&self) -> Result<Option<Arc<dyn DiskFile>>, DiskError> {
        let segment = &self.active.segment;
        let entries: Vec<IndexEntry> =
            self.reader.view.read().transactions.aborted.get(segment.base_offset..Offset(i64::MAX)).to_vec();
        save_index(&**self.disk(), &segment.path(name::TXN_INDEX), &entries)
    }

    /// Writes the producers' state before `offset`, unless some of it is unknown.
    pub(crate) fn write_snapshot(&self, offset: Offset, undo: &Undo) -> Result<Option<Arc<dyn DiskFile>>, DiskError> {
        let Some(content) = self.reader.snapshot(undo) else { return Ok(None) };

        let path = name::path(self.dir(), offset, name::SNAPSHOT);
        let file = self.disk().create(&path).context("create", &path)?;
        file.write_at(&content, 0).context("write", &path)?;
        Ok(Some(file))
    }
}
