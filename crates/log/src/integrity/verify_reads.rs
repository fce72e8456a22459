//! Verifies stored batches before they are served.
//!
//! The checksum covers neither the base offset nor the leader epoch. A changed offset overlaps a neighbour or leaves the segment, unless
//! compaction has left room for it; a changed epoch contradicts the log's epochs.

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use stream_codec::batch::{BatchError, BatchHeader};
use stream_disk::DiskFile;
use stream_types::{LeaderEpoch, Offset};

use crate::error::is_unreadable;
use crate::read::reader::LogReader;
use crate::segment::Segment;
use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};

/// A read passes over empty segments only, and they are rare.
const SEGMENTS_SEARCHED: usize = 4;

thread_local! {
    /// Kept between calls: a new buffer has to be zeroed and faulted in.
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Why a range of a segment is damaged.
#[derive(Debug, thiserror::Error)]
pub enum RangeError {
    /// A batch is not as it was written, and a client sees that.
    #[error("records are corrupt on disk: {0}")]
    Corrupt(BatchError),
    /// A batch has another leader epoch than the log had at its offset.
    #[error("records are corrupt on disk: the batch at offset {offset} has the leader epoch {found}, not {expected}")]
    WrongEpoch {
        /// Its base offset.
        offset: Offset,
        /// In its header.
        found: LeaderEpoch,
        /// In the log's epochs.
        expected: LeaderEpoch,
    },
    /// A client would take the records for those of other offsets.
    #[error("records are corrupt on disk: the batch at position {position} or the one before it has a wrong offset")]
    WrongOffset {
        /// In the segment (bytes).
        position: u64,
    },
    /// The disk cannot read it.
    #[error("records cannot be read from the disk: {0}")]
    Unreadable(io::Error),
}

/// The empty control batches of a range, each with its position in the file. Consumers get placeholders for them.
pub type EmptyControlBatches = Vec<(u64, BatchHeader)>;

/// The segment that a range is in, as it was at one moment.
struct Bounds {
    segment: Arc<Segment>,
    size: u64,
    end: Offset,
}

impl LogReader {
    /// Verifies a file range that a read at `offset` has returned. It begins with a batch, and may end inside one. What is intact becomes
    /// trusted, up to the first empty control batch. An I/O error that is no damage is left to the next read.
    ///
    /// # Errors
    /// What is wrong with the first batch that is damaged.
    pub fn verify(
        &self,
        offset: Offset,
        file: &Arc<dyn DiskFile>,
        position: u64,
        len: usize,
    ) -> Result<EmptyControlBatches, RangeError> {
        let mut scanner = Scanner::new(Arc::clone(file), position, position + len as u64, WALK_CHUNK_BYTES.min(len));
        scanner.swap_buffer(BUFFER.take());
        let verified = self.verify_range(offset, file, &mut scanner);
        BUFFER.set(
            Some(scanner.swap_buffer(Vec::new())).filter(|buffer| buffer.len() <= WALK_CHUNK_BYTES).unwrap_or_default(),
        );
        verified
    }

    /// As [`LogReader::verify`], for a range that the caller has just read into `buffer[start..]`. Returns how many of
    /// its bytes are verified: it may end within a batch, or its segment may have been replaced.
    ///
    /// # Errors
    /// What is wrong with the first batch that is damaged.
    pub fn verify_bytes(
        &self,
        offset: Offset,
        file: &Arc<dyn DiskFile>,
        position: u64,
        buffer: &mut Vec<u8>,
        start: usize,
    ) -> Result<usize, RangeError> {
        let mut scanner = Scanner::of_bytes(Arc::clone(file), position, std::mem::take(buffer), start);
        let verified = self.verify_range(offset, file, &mut scanner);
        *buffer = scanner.swap_buffer(Vec::new());
        verified.map(|_| (scanner.position() - position) as usize)
    }

    /// Verifies the one field of a stored batch that neither its checksum nor its neighbours confirm.
    ///
    /// # Errors
    /// When the log had another leader epoch at the batch's offsets.
    pub fn verify_epoch(&self, header: &BatchHeader) -> Result<(), RangeError> {
        check_epoch(header, self.epoch_of(header.last_offset())).inspect_err(|_| self.suspect(header.base_offset))
    }

    fn verify_range(
        &self,
        offset: Offset,
        file: &Arc<dyn DiskFile>,
        scanner: &mut Scanner,
    ) -> Result<EmptyControlBatches, RangeError> {
        let bounds = self.bounds_of(offset, file);
        let position = scanner.position();
        let mut empty = EmptyControlBatches::new();
        let verified = self.verify_batches(scanner, file, bounds.as_ref(), &mut empty);

        let trusted_end = empty.first().map_or(scanner.position(), |(position, _)| *position);
        match verified {
            Ok(()) => file.trusted().into_iter().for_each(|trusted| trusted.add_verified(position..trusted_end)),
            // It was truncated or replaced meanwhile.
            Err(RangeError::WrongEpoch { .. } | RangeError::WrongOffset { .. })
                if bounds.as_ref().is_none_or(|bounds| bounds.segment.is_retired()) => {}
            Err(error) => {
                self.suspect(bounds.map_or(offset, |bounds| bounds.segment.base_offset));
                return Err(error);
            }
        }
        Ok(empty)
    }

    fn bounds_of(&self, offset: Offset, file: &Arc<dyn DiskFile>) -> Option<Bounds> {
        let view = self.view.read();
        let first = view.segment_index(offset);
        let index =
            first + view.segments[first..].iter().take(SEGMENTS_SEARCHED).position(|segment| segment.holds(file))?;
        let segment = Arc::clone(&view.segments[index]);
        let next = view.segments.get(index + 1).map(|next| (segment.size(), next.base_offset));
        let (size, end) = next.unwrap_or((view.end.position, view.end.offset));
        Some(Bounds { segment, size, end })
    }

    fn verify_batches(
        &self,
        scanner: &mut Scanner,
        file: &Arc<dyn DiskFile>,
        bounds: Option<&Bounds>,
        empty: &mut EmptyControlBatches,
    ) -> Result<(), RangeError> {
        let mut next_offset = bounds.map_or(Offset::ZERO, |bounds| bounds.segment.base_offset);
        let end = bounds.map_or(crate::files::name::OFFSET_MAX, |bounds| bounds.end);
        // The offset up to which the log has this epoch.
        let mut known = (None, Offset::ZERO);
        loop {
            let header = match scanner.step_checked() {
                Ok(Step::Batch(header)) => header,
                Err(error) if is_unreadable(&error) => return Err(RangeError::Unreadable(error)),
                Ok(Step::End | Step::Bad(BatchError::Truncated { .. })) | Err(_) => break,
                Ok(Step::Bad(error)) => return Err(RangeError::Corrupt(error)),
            };
            if !(next_offset..end).contains(&header.base_offset) || header.next_offset() > end {
                return Err(RangeError::WrongOffset { position: scanner.position() });
            }
            if header.last_offset() >= known.1 {
                known = self.view.read().epochs.span_of(header.last_offset());
            }
            check_epoch(&header, known.0)?;
            empty.extend(header.is_empty_control().then(|| (scanner.position(), header)));
            next_offset = header.next_offset();
            scanner.skip(&header);
        }
        let position = scanner.position();
        let mut rest = Scanner::new(Arc::clone(file), position, bounds.map_or(0, |bounds| bounds.size), 0);
        match rest.step() {
            Ok(Step::Batch(next)) if next.base_offset < next_offset => Err(RangeError::WrongOffset { position }),
            // A client would wait for the rest of it for ever.
            Ok(Step::Bad(error @ BatchError::Truncated { .. }))
                if bounds.is_some_and(|bounds| !bounds.segment.is_retired()) =>
            {
                Err(RangeError::Corrupt(error))
            }
            _ => Ok(()),
        }
    }
}

pub(crate) fn check_epoch(header: &BatchHeader, expected: Option<LeaderEpoch>) -> Result<(), RangeError> {
    let found = header.partition_leader_epoch;
    match expected {
        // Batches that Apache Kafka converted from older formats have none.
        Some(expected) if found != expected && found != LeaderEpoch::NONE => {
            Err(RangeError::WrongEpoch { offset: header.base_offset, found, expected })
        }
        _ => Ok(()),
    }
}
