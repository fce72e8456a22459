//! Writes a group of batches to the active segment with one vectored write, and publishes it to readers.
//!
//! Headers are copied and patched; bodies are written from the buffer that they came in. If the disk
//! is full, the torn write is truncated; any other failure takes the log offline.

use std::io::{self, IoSlice};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use smallvec::SmallVec;
use stream_codec::batch::{BatchHeader, HEADER_BYTES};
use stream_disk::{DiskFile, is_no_space, read_up_to};
use stream_types::{Offset, WallMillis};

use crate::append::{Group, Placed, Undo};
use crate::error::{AppendError, Context, DiskError};
use crate::index::{OffsetEntry, TimeEntry};
use crate::journal::FirstBatch;
use crate::log::{Active, Log};
use crate::read::reader::Place;
use crate::read::tail_cache::Recent;
use crate::segment::MaxTimestamp;

/// A batch is copied into the tail cache if its buffer is more than this many times larger.
const BUFFER_FACTOR_MAX: usize = 4;

/// A batch as it is written: a header and a body, or all in `head` if it was copied.
struct Piece {
    head: Bytes,
    body: Bytes,
}

type Pieces = SmallVec<Piece, 1>;

impl Log {
    /// Writes and publishes a group, all of it or nothing.
    pub(crate) fn write_group(&mut self, group: &Group, now: WallMillis) -> Result<(), AppendError> {
        if group.batches.is_empty() {
            return Ok(());
        }

        let written = self.try_write_group(group, now);
        if written.is_err() {
            self.undo(&group.undo);
            self.expect_promotion();
        }
        written
    }

    fn try_write_group(&mut self, group: &Group, now: WallMillis) -> Result<(), AppendError> {
        self.check_online()?;
        if group.replicated.is_none()
            && let Some(hole) = self.reader.view.read().lost_tail()
        {
            return Err(AppendError::LostTail { offsets: hole.offsets.clone() });
        }

        self.activate().map_err(|error| self.write_failed(error))?;
        let first = group.batches.first().map_or(group.next_offset, |placed| placed.header.base_offset);
        let log_end = self.log_end();
        assert!(first >= log_end, "a batch is placed at or after the log's end");
        self.track_restore_point(group).map_err(|error| self.write_failed(error))?;
        if self.must_roll(group, log_end, now) {
            self.roll_before(group, first, now).map_err(|error| self.write_failed(error))?;
        }
        self.note_expired_batches(group, now);

        if let Some(records) = &group.replicated {
            self.record_last_gap(group).map_err(|error| self.write_failed(error))?;

            // A read finds empty control batches only where it verifies.
            let is_trusted = !group.batches.iter().any(|placed| placed.header.is_empty_control());
            self.write(&[Piece { head: records.clone(), body: Bytes::new() }], is_trusted)?;
            self.publish(group, Pieces::new(), now);
        } else {
            // A replica that was elected before it had caught up reuses offsets below its tombstone horizon.
            let lowered = self.reader.tombstone_horizon.lower_to(&**self.disk(), self.dir(), first);
            lowered.map_err(|error| self.write_failed(error))?;

            let pieces = self.pieces(&group.batches);
            self.write(&pieces, true)?;
            self.publish(group, pieces, now);
        }
        Ok(())
    }

    /// Starts a new segment for `group`, whose first offset is `first`.
    fn roll_before(&mut self, group: &Group, first: Offset, now: WallMillis) -> Result<(), DiskError> {
        // A segment starts where the previous one ends, even before a gap in the offsets, so that recovery notices a missing segment.
        // Only a gap that exceeds 31 bits cannot lie inside a segment, and is recorded as legal instead.
        let log_end = self.log_end();
        let mut base_offset = log_end;
        if first > log_end && group.next_offset.0 - log_end.0 > i64::from(i32::MAX) {
            self.allow_gap_before(first)?;
            base_offset = first;
        }

        self.roll(base_offset, &group.undo, now)?;
        self.activate()?;
        Ok(())
    }

    /// Restores the producer state, so that the retry of an unwritten batch is not taken for a duplicate.
    fn undo(&self, undo: &Undo) {
        let mut producers = self.reader.producers.lock();
        for (id, entry) in undo.iter().rev() {
            producers.restore(*id, *entry);
        }
    }

    /// Opens the active segment for writing and loads its timestamps and index positions.
    pub(crate) fn activate(&mut self) -> Result<Arc<dyn DiskFile>, DiskError> {
        if let Some(file) = self.active.file.as_ref().and_then(Weak::upgrade) {
            self.active.segment.touch();
            return Ok(file);
        }

        let segment = Arc::clone(&self.active.segment);
        let path = segment.log_path();
        let file = segment.writable_file().context("open", &path)?;
        if self.active.file.is_some() {
            // The limit on open files closed it. Its state is still loaded.
            self.active.file = Some(Arc::downgrade(&file));
            return Ok(file);
        }

        let size = segment.size();
        let len = file.len().context("measure", &path)?;
        if len != size {
            let error = io::Error::new(io::ErrorKind::InvalidData, format!("{len} bytes, expected {size}"));
            return Err(DiskError::new("open", &path, error));
        }

        self.active.max_timestamp = segment.max_timestamp().read_context(&path)?;
        let last = segment.time_index.last().read_context(segment.time_index.path())?;
        self.active.indexed_timestamp = last.map_or(-1, |entry| entry.timestamp);
        let last = segment.offset_index.last().read_context(segment.offset_index.path())?;
        self.active.unindexed = size - last.map_or(0, |entry| u64::from(entry.position)).min(size);

        let mut first = [0; HEADER_BYTES];
        let filled = read_up_to(&*file, &mut first, 0).read_context(&path)?;
        let header = BatchHeader::parse(first.get(..filled).unwrap_or_default()).ok();
        self.active.first_timestamp = header.map(|header| header.max_timestamp);
        self.active.file = Some(Arc::downgrade(&file));
        Ok(file)
    }

    /// Encodes the final headers. A body that is a small part of its request's buffer is copied, so that the tail cache does not hold that buffer.
    fn pieces(&self, batches: &[Placed]) -> Pieces {
        let is_cached = self.config.tail_cache_bytes_max > 0;
        let is_copied = |placed: &Placed| is_cached && placed.size() * BUFFER_FACTOR_MAX < placed.buffer_bytes;
        let sizes = batches.iter().map(|placed| if is_copied(placed) { placed.size() } else { HEADER_BYTES });

        let mut buffer = Vec::with_capacity(sizes.clone().sum());
        for placed in batches {
            buffer.extend_from_slice(&placed.header.to_bytes());
            if is_copied(placed) {
                buffer.extend_from_slice(&placed.body);
            }
        }

        let mut buffer = Bytes::from(buffer);
        let mut pieces = Pieces::with_capacity(batches.len());
        for (placed, size) in batches.iter().zip(sizes) {
            let body = if is_copied(placed) { Bytes::new() } else { placed.body.clone() };
            pieces.push(Piece { head: buffer.split_to(size), body });
        }
        pieces
    }

    fn write(&mut self, pieces: &[Piece], is_trusted: bool) -> Result<(), AppendError> {
        let position = self.active.segment.size();
        let file = self.activate().map_err(|error| self.write_failed(error))?;

        // A truncation must be durable before its range is written again, or a crash could leave a mix of old and new bytes.
        if self.sync_before_write {
            let synced = file.sync_data().context("sync", &self.active.segment.log_path());
            synced.map_err(|error| self.take_offline(&error))?;
            self.sync_before_write = false;
        }

        let mut slices: SmallVec<IoSlice<'_>, 2> = SmallVec::with_capacity(2 * pieces.len());
        for piece in pieces {
            slices.push(IoSlice::new(&piece.head));
            if !piece.body.is_empty() {
                slices.push(IoSlice::new(&piece.body));
            }
        }
        if let Err(error) = file.write_vectored_at(&slices, position) {
            return Err(self.abort_write(&*file, position, error));
        }

        // These bytes were just checked, so a Fetch may send them from the page cache without verifying them again.
        if is_trusted && let Some(trusted) = file.trusted() {
            let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
            trusted.add_appended(position..position + bytes as u64);
        }
        Ok(())
    }

    /// Handles a failed write at `position`. Only a full disk leaves the log online, so only then is the torn batch removed here.
    fn abort_write(&mut self, file: &dyn DiskFile, position: u64, error: io::Error) -> AppendError {
        let path = self.active.segment.log_path();
        if is_no_space(&error) {
            self.sync_before_write = true;
            if let Err(error) = crate::delete::trim(file, position).context("truncate a torn append of", &path) {
                return self.take_offline(&error);
            }
        }

        self.write_failed(DiskError::new("write", &path, error))
    }

    fn take_offline(&mut self, error: &DiskError) -> AppendError {
        let reason = error.to_string();
        self.set_offline(&reason);
        AppendError::Offline { reason }
    }

    /// Indexes a written group and shows it to readers. `pieces` are for the tail cache: one for each batch, or none.
    fn publish(&mut self, group: &Group, pieces: Pieces, now: WallMillis) {
        let segment = Arc::clone(&self.active.segment);
        let mut position = segment.size();
        self.mark_unsynced(group, position);

        let mut recent: SmallVec<Recent, 1> = SmallVec::with_capacity(pieces.len());
        let mut pieces = pieces.into_iter();
        for placed in &group.batches {
            self.active.index(&placed.header, position, self.config.index_interval_bytes);
            if let Some(Piece { head, body }) = pieces.next() {
                let held_bytes = if body.is_empty() { placed.size() } else { placed.buffer_bytes };
                recent.push(Recent {
                    base_offset: placed.header.base_offset,
                    next_offset: placed.header.next_offset(),
                    segment: segment.base_offset,
                    position,
                    pinned: Recent::OVERHEAD_BYTES + held_bytes,
                    head,
                    body,
                });
            }
            position += placed.size() as u64;
        }

        segment.set_size(position);
        segment.set_max_timestamp(self.active.max_timestamp);
        self.is_changed = true;
        self.active.is_idle = false;

        // After the segment's size: a reader that sees the new log end must find the bytes below it.
        let end = Place { offset: group.next_offset, segment: segment.base_offset, position };
        self.update_view(group, end, &mut recent, now);
        self.flush_indexes_if_due();
    }

    /// Advances the readers' log end to `end`, and moves `recent` into the tail cache.
    fn update_view(&mut self, group: &Group, end: Place, recent: &mut SmallVec<Recent, 1>, now: WallMillis) {
        let is_transactional =
            group.batches.iter().any(|placed| placed.header.attributes.0 & TRANSACTIONAL_OR_CONTROL != 0);
        let open_transactions = is_transactional.then(|| self.reader.producers.lock().open_state());

        // One lock covers all of this, so no reader sees a batch without its leader epoch or its transaction.
        let mut view = self.reader.view.write();
        for Placed { header, .. } in &group.batches {
            self.dirty.epochs_changed |= view.epochs.assign(header.partition_leader_epoch, header.base_offset);
            if header.record_count == 0 {
                view.empty_batches_end = view.empty_batches_end.max(header.next_offset());
            }
        }
        let first = view.end.offset;
        view.arrivals.note(first, now);
        view.advance_end(end);
        if let Some(open_transactions) = open_transactions {
            for ended in &group.ended {
                view.transactions.end(*ended);
            }
            view.transactions.set_open(open_transactions);
        }

        // The cache must reach to the log end without a gap, so batches that bypass it empty it.
        if recent.is_empty() {
            view.tail.clear();
        }
        let evicted = if view.tail.is_enabled() { Some(view.tail.extend(recent.drain(..))) } else { None };
        let is_new_keeper = view.tail.becomes_keeper();
        drop(view);

        // Outside the lock: freeing takes time, and `make_room` may lock this view.
        drop(evicted);
        if let Some(memory) = &self.memory {
            if is_new_keeper {
                memory.add_keeper(&self.reader);
            }
            memory.make_room();
        }
    }

    /// Notes where the next sync begins.
    fn mark_unsynced(&mut self, group: &Group, position: u64) {
        if !self.dirty.active {
            self.dirty.active = true;
            self.dirty.first_unsynced = group.batches.first().map(|Placed { header, .. }| FirstBatch {
                leader_epoch: header.partition_leader_epoch,
                offset: header.base_offset,
                position,
            });
        }

        if let Some((journal, _)) = &self.journal {
            journal.count_appended(group.batches.len(), group.bytes);
        }
    }

    fn flush_indexes_if_due(&mut self) {
        let segment = Arc::clone(&self.active.segment);
        let mut flushed = Ok(());
        if segment.offset_index.is_flush_due() {
            flushed = segment.offset_index.flush().context("write", segment.offset_index.path());
        }
        if flushed.is_ok() && segment.time_index.is_flush_due() {
            flushed = segment.time_index.flush().context("write", segment.time_index.path());
        }

        // The append still succeeds, because its batches are written. On a full disk the entries stay in memory.
        if let Err(error) = flushed {
            self.write_failed(error);
        }
    }
}

impl Active {
    /// Notes a batch at `position`, and indexes it if `index.interval.bytes` have passed.
    pub(crate) fn index(&mut self, header: &BatchHeader, position: u64, interval_bytes: u32) {
        let last_offset = header.last_offset();
        if header.max_timestamp > self.max_timestamp.map_or(-1, |max| max.timestamp) {
            self.max_timestamp = Some(MaxTimestamp { timestamp: header.max_timestamp, last_offset });
        }
        self.first_timestamp.get_or_insert(header.max_timestamp);

        if self.unindexed > u64::from(interval_bytes) {
            if let Some(relative_offset) = relative(last_offset, self.segment.base_offset) {
                self.segment.offset_index.push(OffsetEntry { relative_offset, position: position as u32 });
            }
            self.unindexed = 0;
            self.index_time();
        }
        self.unindexed += header.size() as u64;
    }

    /// Adds the segment's max timestamp to its time index, if that is larger than the last entry's.
    pub(crate) fn index_time(&mut self) {
        let Some(max) = self.max_timestamp.filter(|max| max.timestamp > self.indexed_timestamp) else {
            return;
        };
        if let Some(relative_offset) = relative(max.last_offset, self.segment.base_offset) {
            self.segment.time_index.push(TimeEntry { timestamp: max.timestamp, relative_offset });
            self.indexed_timestamp = max.timestamp;
        }
    }
}

const TRANSACTIONAL_OR_CONTROL: i16 = 0x30;

/// The offset as an index stores it, or `None` if it exceeds 31 bits. Only older versions wrote such segments, for batches with a false
/// record count. Lookups in them start at the last entry.
fn relative(offset: Offset, base: Offset) -> Option<u32> {
    i32::try_from(offset.0.checked_sub(base.0)?).ok()?.try_into().ok()
}
