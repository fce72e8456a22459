//! The oldest record that a reader has not read, and how long retention keeps it. Inside [`stream_disk::file::without_waiting`]
//! neither waits for the disk.

use std::cell::RefCell;
use std::ops::{ControlFlow, Range};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchHeader, TimestampType};
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use stream_types::{Offset, ProducerId};

use crate::error::{Context, ReadError};
use crate::read::reader::LogReader;
use crate::segment::Segment;
use crate::segment::scan::{LOOKUP_CHUNK_BYTES, Scanner, Step};

/// The result of [`LogReader::first_record`].
#[derive(Clone, Debug)]
pub struct FirstRecord {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp (milliseconds), or that of the first record in its batch. `None` if it has none.
    pub timestamp: Option<i64>,
    segment: Weak<Segment>,
    /// The producer, if the record is transactional.
    transaction: Option<ProducerId>,
}

impl FirstRecord {
    /// False once its segment was compacted or deleted, or its transaction aborted, and if that cannot be read now.
    pub fn is_current(&self, reader: &LogReader) -> bool {
        self.segment.upgrade().is_some_and(|segment| !segment.is_retired())
            && !self.transaction.is_some_and(|producer_id| reader.is_aborted(producer_id, self.offset).unwrap_or(true))
    }

    fn new(segment: &Arc<Segment>, header: &BatchHeader, offset: Offset, timestamp: Option<i64>) -> FirstRecord {
        let transaction = header.attributes.is_transactional().then_some(header.producer_id);
        FirstRecord { offset, timestamp, segment: Arc::downgrade(segment), transaction }
    }
}

/// What retention goes by, of the segment that holds an offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Kept {
    /// The segment's largest timestamp (milliseconds): `retention.ms` counts from it. `None` if it has none.
    pub timestamp: Option<i64>,
    /// It counts from this time instead, if that is later: the segment has records that arrived expired.
    pub grace_timestamp: Option<i64>,
    /// Bytes of the segments after it: when they are as many as `retention.bytes`, it goes.
    pub bytes_after: u64,
}

impl LogReader {
    /// The first record that a consumer gets from these offsets. Dead letters, compaction, transaction markers and aborted
    /// transactions leave offsets without one.
    ///
    /// # Errors
    /// When the disk refuses, or would have to be waited for.
    pub fn first_record(&self, offsets: Range<Offset>) -> Result<Option<FirstRecord>, ReadError> {
        let segments = self.segments_of(offsets.clone())?;
        let offset = offsets.start;
        let recent =
            self.view.read().tail.from(offset).and_then(|mut batches| BatchHeader::parse(&batches.next()?.head).ok());
        if let Some((header, segment)) = recent.zip(segments.first())
            && is_dense(&header)
            && (header.base_offset..offsets.end).contains(&offset)
            && !is_aborted(self, &header)?
        {
            return Ok(Some(FirstRecord::new(segment, &header, offset, timestamp_of(&header))));
        }
        let mut first = None;
        visit_records(self, &segments, offsets, |segment, header, records, timestamp| {
            first = Some(FirstRecord::new(segment, header, records.start, timestamp));
            ControlFlow::Break(())
        })?;
        Ok(first)
    }

    /// The segments that hold these offsets, also below the log start.
    pub(crate) fn segments_of(&self, offsets: Range<Offset>) -> Result<Vec<Arc<Segment>>, ReadError> {
        let view = self.view.read();
        self.check_readable(&view)?;
        let segments = view.segments.iter().skip(view.segment_index(offsets.start));
        Ok(segments.take_while(|segment| segment.base_offset < offsets.end).cloned().collect())
    }

    /// What keeps the record at `offset`.
    ///
    /// # Errors
    /// As [`LogReader::first_record`].
    pub fn kept(&self, offset: Offset) -> Result<Kept, ReadError> {
        let (segment, bytes_after) = {
            let view = self.view.read();
            let index = view.segment_index(offset);
            let bytes_after = view.segments.iter().skip(index + 1).map(|segment| segment.size()).sum();
            (view.segments.get(index).cloned(), bytes_after)
        };
        let grace_timestamp = segment.as_ref().and_then(|segment| self.grace.timestamp(segment));
        let max = match segment {
            Some(segment) => segment.max_timestamp().read_context(&segment.log_path())?,
            None => None,
        };
        Ok(Kept { timestamp: max.map(|max| max.timestamp), grace_timestamp, bytes_after })
    }
}

/// Visits the runs of records within `offsets` in order, each with a timestamp. Decompresses only batches that have gaps.
pub(crate) fn visit_records(
    reader: &LogReader,
    segments: &[Arc<Segment>],
    offsets: Range<Offset>,
    visit: impl FnMut(&Arc<Segment>, &BatchHeader, Range<Offset>, Option<i64>) -> ControlFlow<()>,
) -> Result<(), ReadError> {
    let visit = RefCell::new(visit);
    let first = segments.partition_point(|segment| segment.base_offset <= offsets.start).saturating_sub(1);
    for segment in segments.iter().skip(first) {
        let stops = |header: &BatchHeader, start: Offset, end: Offset, timestamp: Option<i64>| {
            let records = start.max(offsets.start)..end.min(offsets.end);
            !records.is_empty() && (*visit.borrow_mut())(segment, header, records, timestamp).is_break()
        };
        let (path, size) = (segment.log_path(), segment.size());
        let located = segment.locate(offsets.start, size).map_err(|error| ReadError::of_segment(&path, error))?;
        let Some(located) = located else { continue };
        let mut scanner =
            Scanner::new(segment.file().context("open", &path)?, located.position, size, LOOKUP_CHUNK_BYTES);
        loop {
            let position = scanner.position();
            let corrupt = |source| ReadError::Corrupt { segment: path.clone(), position, source };
            let header = match scanner.step().read_context(&path)? {
                Step::Batch(header) if header.base_offset < offsets.end => header,
                Step::Batch(_) | Step::End => break,
                Step::Bad(source) => return Err(corrupt(source)),
            };
            let is_done = if header.attributes.is_control() || is_aborted(reader, &header)? {
                false
            } else if is_dense(&header) {
                stops(&header, header.base_offset, header.next_offset(), timestamp_of(&header))
            } else if header.record_count > 0 {
                let bytes = Bytes::copy_from_slice(scanner.batch(&header).read_context(&path)?);
                let found =
                    Batch::parse_checked(&bytes).map_err(corrupt)?.find(DECOMPRESSED_BATCH_BYTES_MAX, |record| {
                        let timestamp = (record.timestamp >= 0).then_some(record.timestamp);
                        stops(&header, record.offset, Offset(record.offset.get().saturating_add(1)), timestamp)
                    });
                found.map_err(corrupt)?.is_some()
            } else {
                false
            };
            if is_done {
                return Ok(());
            }
            scanner.skip(&header);
        }
    }
    Ok(())
}

fn is_aborted(reader: &LogReader, header: &BatchHeader) -> Result<bool, ReadError> {
    Ok(header.attributes.is_transactional() && reader.is_aborted(header.producer_id, header.base_offset)?)
}

/// Whether a consumer gets a record at every offset of the batch.
fn is_dense(header: &BatchHeader) -> bool {
    !header.attributes.is_control() && header.record_count > header.last_offset_delta
}

/// The timestamp of the first record if the header has it, and else the largest.
pub(super) fn timestamp_of(header: &BatchHeader) -> Option<i64> {
    let is_first = header.attributes.timestamp_type() == TimestampType::CreateTime
        && !header.attributes.has_delete_horizon()
        && header.base_timestamp >= 0;
    let timestamp = if is_first { header.base_timestamp } else { header.max_timestamp };
    (timestamp >= 0).then_some(timestamp)
}
