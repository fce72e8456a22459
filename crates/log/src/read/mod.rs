//! Reading: recent batches from memory, older ones as ranges of a file.
//!
//! A read begins with the whole batch that holds the requested offset. It ends at its bound, at the end of a segment, or at the size
//! limit. There it ends between two batches if the index has a boundary nearby, and otherwise inside a batch, as Kafka's responses may.

pub(crate) mod arrivals;
pub(crate) mod empty_runs;
pub(crate) mod offset_by_time;
pub(crate) mod reader;
pub(crate) mod slice_batches;
pub(crate) mod tail_cache;

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchHeader, BatchIter, HEADER_BYTES};
use stream_disk::{DiskFile, read_exact};
use stream_types::Offset;

use crate::error::{Context, DiskError, ReadError};
use crate::integrity::verify_reads::RangeError;
use crate::read::reader::{LogReader, Mark, Place, ReadBound, View};
use crate::segment::{Located, Segment};

/// A read from memory in more pieces than this is made from the file instead.
const TAIL_PIECES_MAX: usize = 128;
/// Sequential readers of one log whose next position is remembered.
const HINTS_MAX: usize = 16;

/// Consecutive batches of a log. The last one may be partial.
#[derive(Clone, Debug, Default)]
pub struct LogSlice {
    /// The pieces, in order.
    pub parts: Vec<SlicePart>,
    /// Size of all pieces (bytes).
    pub len: usize,
    /// The size limit or the end of a segment stopped the read before its bound: waiting would not make it larger.
    pub has_more: bool,
    /// The offset after its last batch, where that is known without reading them.
    pub(crate) end: Option<Offset>,
}

/// A piece of a [`LogSlice`].
#[derive(Clone, Debug)]
pub enum SlicePart {
    /// Bytes in memory.
    Bytes(Bytes),
    /// Bytes of a file; they stay readable through this handle whatever becomes of the segment, unless
    /// the log is truncated.
    File {
        /// The segment's file.
        file: Arc<dyn DiskFile>,
        /// Where the range begins (bytes).
        position: u64,
        /// Its size (bytes).
        len: usize,
    },
}

/// A batch boundary where a reader is expected to continue.
#[derive(Clone, Debug)]
pub(crate) struct Hint {
    /// Compared by identity, because another segment may have the same base offset after a compaction.
    segment: Weak<Segment>,
    offset: Offset,
    position: u64,
    /// Size of the batch there, if its header was read (bytes).
    batch_size: Option<usize>,
}

/// The result of a read from memory, or the segments to read and where to stop.
enum Plan {
    Done(LogSlice),
    File(Vec<Arc<Segment>>, Mark),
}

impl LogSlice {
    /// Whether there is nothing in it.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All bytes in one buffer; those of files are read now.
    pub fn to_bytes(&self) -> io::Result<Bytes> {
        if let [SlicePart::Bytes(bytes)] = self.parts.as_slice() {
            return Ok(bytes.clone());
        }

        let mut out = Vec::with_capacity(self.len);
        self.append_to(&mut out)?;
        Ok(out.into())
    }

    /// The same into a buffer of the caller. After an error, what was appended is undefined.
    pub fn append_to(&self, out: &mut Vec<u8>) -> io::Result<()> {
        for part in &self.parts {
            match part {
                SlicePart::Bytes(bytes) => out.extend_from_slice(bytes),
                SlicePart::File { file, position, len } => {
                    let start = out.len();
                    out.resize(start + len, 0);
                    read_exact(&**file, &mut out[start..], *position)?;
                }
            }
        }
        Ok(())
    }

    fn push(&mut self, bytes: &Bytes) {
        if !bytes.is_empty() {
            self.len += bytes.len();
            self.parts.push(SlicePart::Bytes(bytes.clone()));
        }
    }

    fn of_file(file: Arc<dyn DiskFile>, position: u64, len: usize, has_more: bool, end: Option<Offset>) -> LogSlice {
        LogSlice { parts: vec![SlicePart::File { file, position, len }], len, has_more, end }
    }
}

/// Whom a read serves. The tail cache grows only for clients.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reader {
    Client,
    Upload,
}

impl LogReader {
    /// Reads from `offset` up to `bound`, about `max_bytes` bytes. With `min_one` the first batch is
    /// returned even if it is larger. An offset between the bound and the log's end reads nothing.
    pub fn read(
        &self,
        offset: Offset,
        max_bytes: usize,
        bound: ReadBound,
        min_one: bool,
    ) -> Result<LogSlice, ReadError> {
        self.read_as(Reader::Client, offset, max_bytes, bound, min_one)
    }

    /// As [`LogReader::read`] of at least one batch, without making the tail cache grow. Uploads read every partition,
    /// in large ranges that the page cache serves as well.
    pub fn read_for_upload(&self, offset: Offset, max_bytes: usize, bound: ReadBound) -> Result<LogSlice, ReadError> {
        self.read_as(Reader::Upload, offset, max_bytes, bound, true)
    }

    fn read_as(
        &self,
        reader: Reader,
        offset: Offset,
        max_bytes: usize,
        bound: ReadBound,
        min_one: bool,
    ) -> Result<LogSlice, ReadError> {
        'retry: loop {
            let (segments, limit) = match self.plan(reader, offset, max_bytes, bound, min_one)? {
                Plan::Done(slice) => return Ok(slice),
                Plan::File(segments, limit) => (segments, limit),
            };

            // The view is unlocked now, so a slow disk does not delay the writer.
            for (index, segment) in segments.iter().enumerate() {
                match self.read_segment(segment, offset, max_bytes, limit, min_one) {
                    Ok(Some(mut slice)) => {
                        slice.has_more |= index + 1 < segments.len();
                        return Ok(slice);
                    }
                    // Compaction leaves gaps, so the next record may be in a later segment.
                    Ok(None) => {}
                    // The segment was deleted or replaced since the plan. The next plan no longer has it.
                    Err(error) if segment.is_retired() && error.kind() == io::ErrorKind::NotFound => continue 'retry,
                    Err(error) => {
                        let error = ReadError::of_segment(&segment.log_path(), error);
                        if error.is_damage() {
                            self.suspect(segment.base_offset);
                        }
                        return Err(error);
                    }
                }
            }
            return Ok(LogSlice::default());
        }
    }

    /// Whether `offset` has reached `bound`, so that [`LogReader::read`] would return neither records nor an error.
    pub fn reads_nothing(&self, offset: Offset, bound: ReadBound) -> bool {
        let view = self.view.read();
        self.begin_read(&view, Reader::Client, offset, bound).is_ok_and(|limit| offset >= limit.offset())
    }

    /// As [`LogReader::read`], with the bytes read and split into whole batches. Their offsets are verified; a wrong checksum is left to the
    /// caller.
    pub fn read_batches(&self, offset: Offset, max_bytes: usize, bound: ReadBound) -> Result<Vec<Batch>, ReadError> {
        let slice = self.read(offset, max_bytes, bound, true)?;

        // The checksum does not cover base offsets, so the caller could not detect a damaged one.
        if let [SlicePart::File { file, position, len }] = &slice.parts[..]
            && !file.trusted().is_some_and(|trusted| trusted.contains(*position..position + *len as u64))
            && let Err(error @ RangeError::WrongOffset { .. }) = self.verify(offset, file, *position, *len)
        {
            return Err(ReadError::Unverified { reason: error.to_string() });
        }

        let bytes = slice.to_bytes().read_context(&self.dir())?;
        let mut batches = Vec::new();
        for batch in BatchIter::new(bytes) {
            batches.push(batch.map_err(|source| self.corrupt(offset, source))?);
        }
        Ok(batches)
    }

    /// As [`LogReader::read_batches`], with the checksums verified too.
    pub fn read_intact(&self, offset: Offset, max_bytes: usize, bound: ReadBound) -> Result<Vec<Batch>, ReadError> {
        let batches = self.read_batches(offset, max_bytes, bound)?;
        for batch in &batches {
            stream_codec::batch::check_checksum(batch.bytes(), batch.header()).map_err(|error| {
                let reason = format!("the batch at offset {} is damaged: {error}", batch.header().base_offset);
                ReadError::Unverified { reason }
            })?;
        }
        Ok(batches)
    }

    /// Checks whether the segment with this file can be read now. One that is gone passes.
    ///
    /// # Errors
    /// With the file that fails, which may be an index.
    pub fn probe_segment(&self, path: &Path) -> Result<(), DiskError> {
        let path = path.with_extension("log");
        let segment = self.view.read().segments.iter().find(|segment| segment.log_path() == path).cloned();
        let Some(segment) = segment else { return Ok(()) };

        segment.file().and_then(|file| file.read_at(&mut [0], 0)).read_context(&path)?;
        segment.offset_index.last().read_context(segment.offset_index.path())?;
        segment.time_index.last().read_context(segment.time_index.path())?;
        Ok(())
    }

    pub(crate) fn corrupt(&self, offset: Offset, source: stream_codec::batch::BatchError) -> ReadError {
        let view = self.view.read();
        let segment = view.segments.get(view.segment_index(offset));
        let path = segment.map_or_else(|| view.dir.to_path_buf(), |segment| segment.log_path());
        ReadError::Corrupt { segment: path, position: 0, source }
    }

    /// Checks that `offset` can be read, and returns where the read has to stop.
    fn begin_read(&self, view: &View, reader: Reader, offset: Offset, bound: ReadBound) -> Result<Mark, ReadError> {
        self.check_readable(view)?;
        check_local(view, offset)?;

        // A reader at the log end counts too: the tail cache should keep what it will read next.
        if reader == Reader::Client {
            view.tail.note_reader();
        }
        read_limit(view, offset, bound)
    }

    /// Serves a read from memory, or selects its segments. One lock covers it all, so the offsets and the segments agree.
    fn plan(
        &self,
        reader: Reader,
        offset: Offset,
        max_bytes: usize,
        bound: ReadBound,
        min_one: bool,
    ) -> Result<Plan, ReadError> {
        let view = self.view.read();
        let limit = self.begin_read(&view, reader, offset, bound)?;

        if offset >= limit.offset() {
            return Ok(Plan::Done(LogSlice::default()));
        }
        if let Some(slice) = read_tail(&view, offset, max_bytes, limit.offset(), min_one) {
            return Ok(Plan::Done(slice));
        }

        // Stop before the next hole, or the reader would skip the missing records without an error.
        let mut end = limit.offset();
        if let Some(missing) = view.missing().find(|missing| missing.start > offset) {
            end = end.min(missing.start);
        }

        let segments = view.segments.get(view.segment_index(offset)..).unwrap_or_default();
        let segments = segments.iter().take_while(|segment| segment.base_offset < end);
        Ok(Plan::File(segments.cloned().collect(), limit))
    }

    /// Reads from one segment; `None` if it has nothing at or after `offset`.
    fn read_segment(
        &self,
        segment: &Arc<Segment>,
        offset: Offset,
        max_bytes: usize,
        limit: Mark,
        min_one: bool,
    ) -> io::Result<Option<LogSlice>> {
        let file = segment.file()?;
        let (end, end_offset) = self.end_in(segment, limit)?;
        let Some((start, first_size)) = self.start_in(segment, offset, end)? else { return Ok(None) };
        if start >= end {
            return Ok(None);
        }
        if first_size > max_bytes && !min_one {
            return Ok(Some(LogSlice { has_more: true, ..LogSlice::default() }));
        }

        let wanted = max_bytes.max(first_size) as u64;
        if end - start <= wanted {
            if let Some(next) = end_offset {
                self.remember(Hint { segment: Arc::downgrade(segment), offset: next, position: end, batch_size: None });
            }
            return Ok(Some(LogSlice::of_file(file, start, (end - start) as usize, false, end_offset)));
        }

        let slice = match self.batch_boundary(segment, &*file, start, first_size, wanted)? {
            Some((len, next_offset)) => LogSlice::of_file(file, start, len as usize, true, Some(next_offset)),
            // Clients discard a partial last batch, and fetch it again.
            None => LogSlice::of_file(file, start, wanted as usize, true, None),
        };
        Ok(Some(slice))
    }

    /// Where reading has to stop in `segment`, and the offset there if it is known.
    fn end_in(&self, segment: &Arc<Segment>, limit: Mark) -> io::Result<(u64, Option<Offset>)> {
        match limit {
            Mark::Known(place) if place.segment == segment.base_offset => Ok((place.position, Some(place.offset))),
            Mark::Known(place) if place.segment > segment.base_offset => Ok((segment.size(), None)),
            Mark::Known(place) => self.locate_end(segment, place.offset),
            Mark::Offset(offset) => self.locate_end(segment, offset),
        }
    }

    fn locate_end(&self, segment: &Arc<Segment>, offset: Offset) -> io::Result<(u64, Option<Offset>)> {
        let size = segment.size();
        let Some(located) = segment.locate(offset, size)? else { return Ok((size, None)) };

        // Cache the high watermark's position, unless it has moved or the segment was replaced during the lookup.
        let mut view = self.view.write();
        let is_current = view.segments.iter().rev().any(|current| Arc::ptr_eq(current, segment));
        if view.high_watermark == Mark::Offset(offset) && located.header.base_offset == offset && is_current {
            view.high_watermark =
                Mark::Known(Place { offset, segment: segment.base_offset, position: located.position });
        }
        Ok((located.position, Some(located.header.base_offset)))
    }

    /// Where the batch that holds `offset` begins, and its size.
    fn start_in(&self, segment: &Arc<Segment>, offset: Offset, end: u64) -> io::Result<Option<(u64, usize)>> {
        // A sequential reader continues where its last read ended, which saves the index lookup.
        if let Some(hint) = self.take_hint(segment, offset)
            && hint.position < end
        {
            if let Some(size) = hint.batch_size {
                return Ok(Some((hint.position, size)));
            }
            if let Some(header) = header_at(&*segment.file()?, hint.position)?
                && header.base_offset == offset
            {
                return Ok(Some((hint.position, header.size())));
            }
        }

        let located: Option<Located> = segment.locate(offset, end)?;
        Ok(located.map(|located| (located.position, located.header.size())))
    }

    /// Finds a batch boundary in the second half of the `wanted` bytes from `start`, without scanning the file. Returns the length up
    /// to it and the offset there, and leaves a hint for the next read.
    fn batch_boundary(
        &self,
        segment: &Arc<Segment>,
        file: &dyn DiskFile,
        start: u64,
        first_size: usize,
        wanted: u64,
    ) -> io::Result<Option<(u64, Offset)>> {
        let target = u32::try_from(start + wanted).unwrap_or(u32::MAX);
        let entry = segment.offset_index.last_where(|entry| entry.position <= target)?;
        let entry = entry.filter(|entry| u64::from(entry.position) >= start + (wanted / 2).max(first_size as u64));
        let position = entry.map_or(start + first_size as u64, |entry| entry.position.into());
        if !(wanted / 2..=wanted).contains(&(position - start)) {
            return Ok(None);
        }

        let Some(header) = header_at(file, position)? else { return Ok(None) };
        // No checksum covers the index or the base offset, so they have to agree. A reader would skip records after a wrong offset.
        let indexed = entry.map(|entry| segment.base_offset.plus(entry.relative_offset.into()));
        if indexed.is_some_and(|indexed| indexed.0 - i64::from(header.last_offset_delta) != header.base_offset.0) {
            return Ok(None);
        }

        let batch_size = Some(header.size());
        self.remember(Hint { segment: Arc::downgrade(segment), offset: header.base_offset, position, batch_size });
        Ok(Some((position - start, header.base_offset)))
    }

    fn take_hint(&self, segment: &Arc<Segment>, offset: Offset) -> Option<Hint> {
        let is_match = |hint: &Hint| hint.offset == offset && std::ptr::eq(hint.segment.as_ptr(), Arc::as_ptr(segment));
        let mut hints = self.hints.lock();
        let index = hints.iter().position(is_match)?;
        hints.remove(index)
    }

    fn remember(&self, hint: Hint) {
        let mut hints = self.hints.lock();
        if hints.len() >= HINTS_MAX {
            hints.pop_front();
        }
        hints.push_back(hint);
    }

    /// Frees the hints of an idle log.
    pub(crate) fn forget_hints(&self) {
        *self.hints.lock() = VecDeque::new();
    }
}

fn header_at(file: &dyn DiskFile, position: u64) -> io::Result<Option<BatchHeader>> {
    let mut bytes = [0; HEADER_BYTES];
    match read_exact(file, &mut bytes, position) {
        Ok(()) => Ok(BatchHeader::parse(&bytes).ok()),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}

/// Checks that `offset` is within the log, and on this disk.
fn check_local(view: &View, offset: Offset) -> Result<(), ReadError> {
    if offset < view.log_start || offset > view.end.offset {
        return Err(ReadError::OffsetOutOfRange { offset, log_start: view.log_start, log_end: view.end.offset });
    }
    if let Some(missing) = view.missing().find(|missing| missing.contains(&offset)) {
        return Err(ReadError::Missing { offsets: missing.clone() });
    }

    let local_start = view.local_start();
    if offset < local_start {
        return Err(ReadError::Tiered { offset, local_start });
    }
    Ok(())
}

/// Where a read from `offset` has to stop.
fn read_limit(view: &View, offset: Offset, bound: ReadBound) -> Result<Mark, ReadError> {
    let mut limit = view.bound(bound);
    if bound != ReadBound::LastStable {
        return Ok(limit);
    }

    // A later hole may have held an abort marker. Stop before that transaction, or its records would pass for committed ones.
    for unknown in view.unknown_outcomes().filter(|unknown| offset < unknown.end) {
        if unknown.start <= offset && offset < limit.offset() {
            let hole = view.missing().find(|hole| hole.end >= unknown.end);
            return Err(ReadError::Missing { offsets: hole.unwrap_or(unknown).clone() });
        }
        if unknown.start < limit.offset() {
            limit = Mark::Offset(unknown.start);
        }
    }
    Ok(limit)
}

/// Reads whole batches through the tail cache. Returns `None` if that does not have `offset`.
fn read_tail(view: &View, offset: Offset, max_bytes: usize, limit: Offset, min_one: bool) -> Option<LogSlice> {
    let batches = view.tail.from(offset)?;

    let mut slice_len = 0;
    let mut pieces = 0;
    let mut count = 0;
    let mut has_more = false;
    for batch in batches.clone().take_while(|batch| batch.next_offset <= limit) {
        let fits = slice_len + batch.len() <= max_bytes || (count == 0 && min_one);
        if !fits {
            has_more = true;
            break;
        }
        slice_len += batch.len();
        pieces += batch.piece_count();
        count += 1;
    }

    // The pieces are reference-counted, so nothing is copied and they outlive an eviction.
    if pieces <= TAIL_PIECES_MAX {
        let mut slice = LogSlice { parts: Vec::with_capacity(pieces), len: 0, has_more, end: None };
        for batch in batches.take(count) {
            slice.push(&batch.head);
            slice.push(&batch.body);
            slice.end = Some(batch.next_offset);
        }
        return Some(slice);
    }

    // Many small batches are cheaper to send as one range of their file, which is in the page cache.
    let first = batches.clone().next()?;
    let last = batches.take(count).take_while(|batch| batch.segment == first.segment).last()?;
    let segment = view.segments.get(view.segment_index(first.segment))?;
    let file = segment.file().ok()?;

    let len = (last.position + last.len() as u64 - first.position) as usize;
    has_more |= len < slice_len;
    Some(LogSlice::of_file(file, first.position, len, has_more, Some(last.next_offset)))
}

impl From<DiskError> for io::Error {
    fn from(error: DiskError) -> io::Error {
        io::Error::new(error.source.kind(), error)
    }
}
