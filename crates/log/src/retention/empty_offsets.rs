//! Which deleted offsets had no record: dead letters, compacted or aborted records, markers. A group that had not passed them has
//! lost nothing.
//!
//! Before segments are deleted, their last [`SCAN_BYTES`] are scanned, and at least back to the last record. The newest
//! [`RANGES_MAX`] ranges are kept in a file, which a log without such offsets does not have. Every other offset counts as a record:
//! a large loss may be overstated, but no loss is invented or hidden.

use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use stream_disk::Disk;
use stream_types::Offset;

use crate::error::{Context, DiskError, ReadError};
use crate::files::held_dir::HeldDir;
use crate::read::reader::LogReader;
use crate::retention::oldest_unread::visit_records;
use crate::segment::Segment;

/// A line for each range: its first offset and the offset after it.
pub(crate) const FILE_NAME: &str = "hanzo-empty-offsets";
const SCAN_BYTES: u64 = 8 * 1024 * 1024;
const RANGES_MAX: usize = 1024;
const FILE_BYTES_MAX: usize = 64 * RANGES_MAX;

#[derive(Debug, Default)]
pub(crate) struct EmptyOffsets {
    state: Mutex<State>,
    /// Serializes changes of the file.
    writing: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// Ascending, not adjacent, and below `scanned_to`.
    ranges: Vec<Range<Offset>>,
    scanned_to: Offset,
    /// The file has the ranges up to this offset.
    saved_to: Offset,
}

impl State {
    /// Ignores the part that was already scanned.
    fn push(&mut self, range: Range<Offset>) {
        let range = range.start.max(self.scanned_to)..range.end;
        if range.is_empty() {
            return;
        }
        self.scanned_to = range.end;
        match self.ranges.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => self.ranges.push(range),
        }
        if self.ranges.len() > RANGES_MAX {
            self.ranges.remove(0);
        }
    }

    fn end(&self) -> Offset {
        self.ranges.last().map_or(Offset::ZERO, |range| range.end)
    }

    fn text(&self) -> String {
        self.ranges.iter().map(|range| format!("{} {}\n", range.start, range.end)).collect::<Vec<_>>().concat()
    }
}

impl EmptyOffsets {
    /// Only metrics depend on the file, so one that cannot be read keeps no log from opening.
    pub(crate) fn load(&self, disk: &dyn Disk, dir: &Path, log_end: Offset) -> Result<(), DiskError> {
        let bytes = disk.read(&dir.join(FILE_NAME), FILE_BYTES_MAX).unwrap_or_default();
        let parse = |line: &str| {
            let (start, end) = line.split_once(' ')?;
            Some(Offset(start.parse().ok()?)..Offset(end.parse().ok()?))
        };
        let mut state = State::default();
        String::from_utf8_lossy(&bytes).lines().map_while(parse).for_each(|range| state.push(range));
        state.saved_to = state.end();
        *self.state.lock() = state;
        self.truncate(disk, dir, log_end)
    }

    /// Offsets from `end` on will be used again.
    pub(crate) fn truncate(&self, disk: &dyn Disk, dir: &Path, end: Offset) -> Result<(), DiskError> {
        if self.state.lock().scanned_to <= end {
            return Ok(());
        }
        let _writing = self.writing.lock();
        *self.state.lock() = State::default();
        crate::delete::remove_auxiliary(disk, &dir.join(FILE_NAME))
    }

    /// The content of the file, if the log needs one.
    pub(crate) fn text(&self) -> Option<String> {
        Some(self.state.lock().text()).filter(|text| !text.is_empty())
    }

    fn save(&self, dir: &HeldDir) -> Result<(), DiskError> {
        let _writing = self.writing.lock();
        let state = self.state.lock();
        let end = state.end();
        if end == state.saved_to {
            return Ok(());
        }
        let text = state.text();
        drop(state);
        dir.replace(FILE_NAME, text.as_bytes())?;
        self.state.lock().saved_to = end;
        Ok(())
    }
}

/// Segments that retention is about to delete; see [`crate::Log::plan_expiry`].
#[derive(Debug)]
pub struct Expiry {
    /// The offset after them.
    pub end: Offset,
    pub(crate) reader: Arc<LogReader>,
    pub(crate) dir: HeldDir,
}

impl Expiry {
    /// See [`LogReader::verify_timestamps`]. Not for the log's own thread.
    pub fn verify_timestamps(&self) {
        self.reader.verify_timestamps(self.end);
    }

    /// Stores which of their offsets have no record. Reads segments: not for the log's own thread.
    pub fn save_empty_offsets(&self) -> Result<(), DiskError> {
        // Offsets that cannot be read count as records, and must not stop retention.
        let _ = self.reader.scan_empty_offsets(self.end);
        self.reader.empty_offsets.save(&self.dir)
    }
}

impl LogReader {
    /// How many records there were at these offsets below the log start.
    ///
    /// # Errors
    /// Only inside [`stream_disk::file::without_waiting`], when the disk would have to be waited for.
    pub fn deleted_records(&self, offsets: Range<Offset>) -> Result<u64, ReadError> {
        let overlap = |range: &Range<Offset>| {
            let (start, end) = (range.start.max(offsets.start), range.end.min(offsets.end));
            u64::try_from(end.get().saturating_sub(start.get())).unwrap_or(0)
        };
        // DeleteRecords moves the log start into a segment that stays.
        if !offsets.is_empty()
            && let Err(error) = self.scan_empty_offsets(offsets.end)
            && error.would_wait()
        {
            return Err(error);
        }
        let empty: u64 = self.empty_offsets.state.lock().ranges.iter().map(overlap).sum();
        Ok(overlap(&offsets).saturating_sub(empty))
    }

    fn scan_empty_offsets(&self, to: Offset) -> Result<(), ReadError> {
        let (scanned_to, generation) = (self.empty_offsets.state.lock().scanned_to, self.generation());
        if to <= scanned_to {
            return Ok(());
        }
        let segments = self.segments_of(scanned_to..to)?;
        let lowest = segments.first().map_or(to, |first| first.base_offset.max(scanned_to));
        let mut bytes = SCAN_BYTES;
        let found = loop {
            let from = offset_before(&segments, to, bytes)?.max(lowest);
            let (mut found, mut next) = (State::default(), from);
            visit_records(self, &segments, from..to, |_, _, records, _| {
                found.push(next..records.start);
                next = records.end;
                ControlFlow::Continue(())
            })?;
            found.push(next..to);
            if next > from || from == lowest {
                break found.ranges;
            }
            bytes = bytes.saturating_mul(4);
        };
        if generation == self.generation() {
            let mut state = self.empty_offsets.state.lock();
            found.into_iter().for_each(|range| state.push(range));
            state.scanned_to = state.scanned_to.max(to);
        }
        Ok(())
    }
}

/// An offset about `bytes` before `to`, which is in the last of `segments` or just after it.
fn offset_before(segments: &[Arc<Segment>], to: Offset, mut bytes: u64) -> Result<Offset, DiskError> {
    for segment in segments.iter().rev() {
        let (size, path) = (segment.size(), segment.log_path());
        let end = segment.locate(to, size).read_context(&path)?.map_or(size, |located| located.position);
        if let Some(position) = end.checked_sub(bytes) {
            let entry = segment.offset_index.last_where(|entry| u64::from(entry.position) <= position);
            let relative = entry.read_context(&path)?.map_or(0, |entry| entry.relative_offset);
            return Ok(segment.base_offset.plus(relative.into()));
        }
        bytes -= end;
    }
    Ok(Offset::ZERO)
}
