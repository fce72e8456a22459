//! One segment: a file of batches and its indexes.
//!
//! Files are opened when somebody needs them. A segment whose files were removed or replaced is
//! `retired`: who holds its file open reads on, nobody opens it again by name, because the name may
//! be another segment's by now.

pub(crate) mod scan;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use stream_codec::batch::{BatchError, BatchHeader};
use stream_disk::{Disk, DiskFile, KeptFile, is_no_space, wait_for_descriptor};
use stream_types::{Offset, WallMillis};

use crate::compact::Files;
use crate::files::name;
use crate::index::{Index, OffsetEntry, TimeEntry};
use crate::segment::scan::{LOOKUP_CHUNK_BYTES, Scanner, Step, WALK_CHUNK_BYTES};

/// The largest timestamp of a segment and the last offset of the batch that has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MaxTimestamp {
    pub(crate) timestamp: i64,
    pub(crate) last_offset: Offset,
}

/// A batch and where it begins in its segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Located {
    pub(crate) header: BatchHeader,
    pub(crate) position: u64,
}

/// A batch that is none, among those that were published; travels inside an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("batch at position {position} is damaged: {source}")]
pub(crate) struct DamagedBatch {
    pub(crate) position: u64,
    pub(crate) source: BatchError,
}

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base_offset: Offset,
    pub(crate) offset_index: Index<OffsetEntry>,
    pub(crate) time_index: Index<TimeEntry>,
    disk: Arc<dyn Disk>,
    dir: Arc<Path>,
    /// Bytes of whole batches; what the writer has published.
    size: AtomicU64,
    file: Arc<KeptFile>,
    is_retired: AtomicBool,
    max_timestamp: Mutex<Option<MaxTimestamp>>,
    timestamp_source: Mutex<TimestampSource>,
    expired_arrival: Mutex<ExpiredArrival>,
}

/// When the last batch arrived that had expired already: see `retention/grace.rs`.
#[derive(Clone, Copy, Debug)]
enum ExpiredArrival {
    /// This process has not seen every batch arrive, and has not read the file's time yet.
    Unknown,
    Known(Option<WallMillis>),
}

/// What [`Segment::max_timestamp`] rests on.
#[derive(Clone, Copy, Debug)]
enum TimestampSource {
    /// This process has seen every batch.
    Batches,
    /// The time index, which has no checksum.
    Index,
    /// The index, and the first `size` bytes were found to have this largest timestamp.
    Verified { size: u64, timestamp: Option<i64> },
}

impl Segment {
    /// A segment whose files exist; nothing is opened.
    pub(crate) fn existing(disk: &Arc<dyn Disk>, dir: &Arc<Path>, base_offset: Offset, size: u64) -> Segment {
        Segment::build(disk, dir, base_offset, size, false)
    }

    /// A segment whose indexes will be written anew.
    pub(crate) fn without_indexes(disk: &Arc<dyn Disk>, dir: &Arc<Path>, base_offset: Offset, size: u64) -> Segment {
        Segment::build(disk, dir, base_offset, size, true)
    }

    /// A segment that a compaction has written; its files are open and need no name until [`Segment::has_names`].
    pub(crate) fn swapped_in(disk: &Arc<dyn Disk>, dir: &Arc<Path>, files: &Files) -> Segment {
        let path = |suffix| name::path(dir, files.base_offset, suffix);
        let (offsets, times) = (Arc::clone(&files.offset_index), Arc::clone(&files.time_index));
        Segment {
            base_offset: files.base_offset,
            offset_index: Index::with_file(Arc::clone(disk), path(name::INDEX), offsets),
            time_index: Index::with_file(Arc::clone(disk), path(name::TIME_INDEX), times),
            disk: Arc::clone(disk),
            dir: Arc::clone(dir),
            size: AtomicU64::new(files.size),
            file: KeptFile::pinned(Arc::clone(&files.log)),
            is_retired: AtomicBool::new(false),
            max_timestamp: Mutex::new(files.max_timestamp),
            timestamp_source: Mutex::new(TimestampSource::Batches),
            expired_arrival: Mutex::new(ExpiredArrival::Unknown),
        }
    }

    fn build(disk: &Arc<dyn Disk>, dir: &Arc<Path>, base_offset: Offset, size: u64, anew: bool) -> Segment {
        let offset_path = name::path(dir, base_offset, name::INDEX);
        let time_path = name::path(dir, base_offset, name::TIME_INDEX);
        let (offset_index, time_index) = if anew {
            (Index::empty(Arc::clone(disk), offset_path), Index::empty(Arc::clone(disk), time_path))
        } else {
            (Index::existing(Arc::clone(disk), offset_path), Index::existing(Arc::clone(disk), time_path))
        };
        Segment {
            base_offset,
            offset_index,
            time_index,
            disk: Arc::clone(disk),
            dir: Arc::clone(dir),
            size: AtomicU64::new(size),
            file: Arc::default(),
            is_retired: AtomicBool::new(false),
            max_timestamp: Mutex::new(None),
            timestamp_source: Mutex::new(if anew { TimestampSource::Batches } else { TimestampSource::Index }),
            expired_arrival: Mutex::new(ExpiredArrival::Unknown),
        }
    }

    /// Creates an empty segment, or empties the one there is.
    pub(crate) fn create(disk: &Arc<dyn Disk>, dir: &Arc<Path>, base_offset: Offset) -> io::Result<Segment> {
        let segment = Segment::without_indexes(disk, dir, base_offset, 0);
        segment.file.keep(disk.create(&segment.log_path())?);
        segment.set_expired_arrival(None);
        Ok(segment)
    }

    /// This segment, whose files are in another directory now.
    pub(crate) fn moved_to(&self, dir: &Arc<Path>) -> Segment {
        let moved = Segment::existing(&self.disk, dir, self.base_offset, self.size());
        moved.set_max_timestamp(*self.max_timestamp.lock());
        *moved.expired_arrival.lock() = *self.expired_arrival.lock();
        moved
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.path(name::LOG)
    }

    /// The path of one of its files.
    pub(crate) fn path(&self, suffix: &str) -> PathBuf {
        name::path(&self.dir, self.base_offset, suffix)
    }

    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    pub(crate) fn set_size(&self, size: u64) {
        self.size.store(size, Ordering::Release);
    }

    /// The file, opened if it is not; `NotFound` if the segment is retired. It is read-only if it belongs to another user.
    pub(crate) fn file(&self) -> io::Result<Arc<dyn DiskFile>> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let file = self.file.open(|| self.disk.open_readable(&self.log_path()))?;
        // The name may have become another segment's while it was opened.
        if self.is_retired() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "segment was removed"));
        }
        Ok(file)
    }

    /// The file, to write to. A missing permission fails here, and not as a write, which would count against the whole disk.
    pub(crate) fn writable_file(&self) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.file()?;
        if file.is_read_only() && !self.is_retired() {
            self.file.open(|| self.disk.open(&self.log_path()))
        } else {
            Ok(file)
        }
    }

    /// Syncs the file. That it cannot be opened for lack of descriptors is no failure, and one that was removed needs no sync.
    pub(crate) fn sync(&self) -> io::Result<()> {
        match wait_for_descriptor(|| self.file()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.is_retired() => Ok(()),
            file => sync_segment_file(&*file?),
        }
    }

    /// Says that the file is in use by somebody who has it already.
    pub(crate) fn touch(&self) {
        self.file.touch();
    }

    /// Says that the files are no longer this segment's.
    pub(crate) fn retire(&self) {
        self.is_retired.store(true, Ordering::Release);
        self.pin(true);
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    /// Says that the files have their names now.
    pub(crate) fn has_names(&self) {
        self.pin(self.is_retired());
    }

    fn pin(&self, is_pinned: bool) {
        self.file.pin(is_pinned);
        self.offset_index.pin_file(is_pinned);
        self.time_index.pin_file(is_pinned);
    }

    /// Closes the files; they are opened again when needed.
    pub(crate) fn close_files(&self) {
        self.file.close();
        self.offset_index.close_file();
        self.time_index.close_file();
    }

    /// See [`stream_disk::TrustedRanges`].
    pub(crate) fn age_trust(&self) {
        self.file.age_trust();
    }

    /// Closes the files if nobody has used them since the last call.
    pub(crate) fn close_if_idle(&self) {
        if self.file.close_if_idle() {
            self.close_files();
        }
    }

    /// Whether `file` is this segment's.
    pub(crate) fn holds(&self, file: &Arc<dyn DiskFile>) -> bool {
        self.file.get().is_some_and(|own| Arc::ptr_eq(&own, file))
    }

    /// The first batch whose last offset is at least `offset`, among the first `end` bytes.
    pub(crate) fn locate(&self, offset: Offset, end: u64) -> io::Result<Option<Located>> {
        scan_for(self.scanner_before(offset, end)?, self.base_offset, offset)
    }

    /// The position of the first batch that may contain `offset` or a later one, if headers can be damaged. Where no
    /// batch claims the offset, that is the one before the gap.
    pub(crate) fn first_position_of(&self, offset: Offset, end: u64) -> io::Result<u64> {
        let located = self.locate(offset, end)?;
        if let Some(located) = located.as_ref().filter(|located| located.header.base_offset <= offset) {
            return Ok(located.position);
        }

        let gap = located.map_or(end, |located| located.position);
        let mut scanner = self.scanner_before(offset, gap)?;
        let mut before_gap = scanner.position();
        while let Step::Batch(header) = scanner.step()? {
            before_gap = scanner.position();
            scanner.skip(&header);
        }
        Ok(before_gap)
    }

    /// The position of a batch that ends at `offset` or before, or 0.
    pub(crate) fn indexed_position(&self, offset: Offset, end: u64) -> io::Result<u64> {
        Ok(self.scanner_before(offset, end)?.position())
    }

    /// The offset after the last whole batch, by the headers behind the last index entry; and whether the file ends with that batch.
    pub(crate) fn scan_end(&self) -> io::Result<(Offset, bool)> {
        let (mut scanner, mut end) = (self.scanner_before(name::OFFSET_MAX, self.size())?, self.base_offset);
        loop {
            match scanner.step()? {
                Step::Batch(header) if (end..=name::OFFSET_MAX).contains(&header.base_offset) => {
                    end = header.next_offset();
                    scanner.skip(&header);
                }
                step => return Ok((end, matches!(step, Step::End))),
            }
        }
    }

    fn scanner_before(&self, offset: Offset, end: u64) -> io::Result<Scanner> {
        let relative = (offset.0 - self.base_offset.0).clamp(0, u32::MAX.into()) as u32;
        let entry = self.offset_index.last_where(|entry| entry.relative_offset <= relative)?;
        if let Some(entry) = entry.filter(|entry| relative > 0 && u64::from(entry.position) < end) {
            let mut scanner = self.scanner(entry.position.into(), end)?;
            let indexed = self.base_offset.plus(entry.relative_offset.into());
            // An index that does not point at the batch it means is wrong altogether.
            let is_meant =
                |header: BatchHeader| indexed.0 - i64::from(header.last_offset_delta) == header.base_offset.0;
            if matches!(scanner.step()?, Step::Batch(header) if is_meant(header)) {
                return Ok(scanner);
            }
        }
        self.scanner(0, end)
    }

    fn scanner(&self, position: u64, end: u64) -> io::Result<Scanner> {
        Ok(Scanner::new(self.file()?, position, end, LOOKUP_CHUNK_BYTES))
    }

    /// The largest timestamp, from memory, else from the time index, else from the batches. `None`
    /// if the segment is empty or no batch has one.
    pub(crate) fn max_timestamp(&self) -> io::Result<Option<MaxTimestamp>> {
        if let Some(known) = *self.max_timestamp.lock() {
            return Ok(Some(known));
        }
        if self.size() == 0 {
            return Ok(None);
        }
        let indexed = self.time_index.last()?.map(|entry| MaxTimestamp {
            timestamp: entry.timestamp,
            last_offset: self.base_offset.plus(i64::from(entry.relative_offset)),
        });
        let found = match indexed {
            Some(found) => Some(found),
            None => self.scan_max_timestamp()?,
        };
        *self.max_timestamp.lock() = found;
        Ok(found)
    }

    /// The largest timestamp as far as it is known without reading batches.
    pub(crate) fn known_timestamp(&self) -> io::Result<Option<i64>> {
        let source = *self.timestamp_source.lock();
        let claimed = || Ok(self.max_timestamp()?.map(|max| max.timestamp));
        match source {
            TimestampSource::Verified { size, timestamp } if size == self.size() => Ok(timestamp),
            TimestampSource::Verified { timestamp, .. } => claimed().map(|claimed| claimed.max(timestamp)),
            TimestampSource::Batches | TimestampSource::Index => claimed(),
        }
    }

    /// Makes [`Segment::known_timestamp`] rest on batches whose checksums match. Reads from the time index's last entry on if that is
    /// right, and else the whole segment.
    pub(crate) fn verify_timestamp(&self) -> io::Result<()> {
        let (source, size) = (*self.timestamp_source.lock(), self.size());
        let (position, mut timestamp) = match source {
            TimestampSource::Batches => return Ok(()),
            TimestampSource::Verified { size: verified, .. } if verified >= size => return Ok(()),
            TimestampSource::Verified { size, timestamp } => (size, timestamp),
            TimestampSource::Index => (self.position_of_last_time_entry(size).unwrap_or(0), None),
        };
        let mut scanner = Scanner::new(self.file()?, position, size, WALK_CHUNK_BYTES);
        loop {
            match scanner.step_checked()? {
                Step::Batch(header) => {
                    timestamp = timestamp.max(Some(header.max_timestamp).filter(|timestamp| *timestamp >= 0));
                    scanner.skip(&header);
                }
                Step::End => break,
                Step::Bad(_) => {
                    // The rest is not newer than the file, unless the index knows of a timestamp in the future.
                    let claimed = self.max_timestamp()?.map(|max| max.timestamp);
                    timestamp = timestamp.max(claimed).max(self.modified().map(|time| time.0));
                    break;
                }
            }
        }
        *self.timestamp_source.lock() = TimestampSource::Verified { size, timestamp };
        Ok(())
    }

    /// `None` unless the batch there has the entry's timestamp. No earlier batch has a larger one then.
    fn position_of_last_time_entry(&self, size: u64) -> Option<u64> {
        self.position_of_time_entry(self.time_index.last().ok()??, size)
    }

    /// `None` unless the batch at the entry's offset has the entry's timestamp.
    pub(crate) fn position_of_time_entry(&self, entry: TimeEntry, size: u64) -> Option<u64> {
        let located = self.locate(self.base_offset.plus(entry.relative_offset.into()), size).ok()??;
        (located.header.max_timestamp == entry.timestamp).then_some(located.position)
    }

    pub(crate) fn modified(&self) -> Option<WallMillis> {
        self.disk.modified(&self.log_path())
    }

    /// When the last batch arrived that had expired already. If that is not known, it may have been the file's last write.
    pub(crate) fn expired_arrival(&self) -> Option<WallMillis> {
        if let ExpiredArrival::Known(arrival) = *self.expired_arrival.lock() {
            return arrival;
        }
        let modified = self.modified()?;

        // An append may have come meanwhile.
        let mut arrival = self.expired_arrival.lock();
        if matches!(*arrival, ExpiredArrival::Unknown) {
            *arrival = ExpiredArrival::Known(Some(modified));
        }
        Some(modified)
    }

    pub(crate) fn set_expired_arrival(&self, arrival: Option<WallMillis>) {
        *self.expired_arrival.lock() = ExpiredArrival::Known(arrival);
    }

    /// This process has not seen every batch, so retention has to verify the largest timestamp.
    pub(crate) fn distrust_timestamp(&self) {
        *self.timestamp_source.lock() = TimestampSource::Index;
    }

    pub(crate) fn set_max_timestamp(&self, found: Option<MaxTimestamp>) {
        *self.max_timestamp.lock() = found;
    }

    fn scan_max_timestamp(&self) -> io::Result<Option<MaxTimestamp>> {
        let mut scanner = Scanner::new(self.file()?, 0, self.size(), WALK_CHUNK_BYTES);
        let mut found: Option<MaxTimestamp> = None;
        while let Step::Batch(header) = scanner.step()? {
            if header.max_timestamp > found.map_or(-1, |found| found.timestamp) {
                found = Some(MaxTimestamp { timestamp: header.max_timestamp, last_offset: header.last_offset() });
            }
            scanner.skip(&header);
        }
        Ok(found)
    }
}

/// The first batch from the scanner's position on whose last offset is at least `offset`. None may begin before `next_offset`.
fn scan_for(mut scanner: Scanner, mut next_offset: Offset, offset: Offset) -> io::Result<Option<Located>> {
    loop {
        let position = scanner.position();
        let source = match scanner.step()? {
            Step::Batch(header) if !(next_offset..=name::OFFSET_MAX).contains(&header.base_offset) => {
                BatchError::Overlap { base_offset: header.base_offset.0, expected: next_offset.0 }
            }
            Step::Batch(header) if header.last_offset() >= offset => return Ok(Some(Located { header, position })),
            Step::Batch(header) => {
                next_offset = header.next_offset();
                scanner.skip(&header);
                continue;
            }
            Step::End => return Ok(None),
            Step::Bad(source) => source,
        };
        return Err(io::Error::new(io::ErrorKind::InvalidData, DamagedBatch { position, source }));
    }
}

/// Syncs a segment of a log. Its failure is never a lack of space, which callers would wait out: the kernel has dropped
/// records, so the log directory has to go offline.
pub(crate) fn sync_segment_file(file: &dyn DiskFile) -> io::Result<()> {
    file.sync_data().map_err(|error| if is_no_space(&error) { io::Error::other(error) } else { error })
}
