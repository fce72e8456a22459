//! Reading a segment from the local log for its upload. Every call may block on the disk.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{BatchError, check_checksum};
use stream_log::{LogReader, ReadBound, ReadError};
use stream_types::{LeaderEpoch, Offset, WallMillis};

use super::{RemoteSegment, SegmentId, SegmentIndex, SegmentState};
use crate::buffers::whole_batch;

/// Why a segment cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// The records were deleted or truncated meanwhile.
    #[error("the log changed during the upload")]
    LogChanged,
    /// The log refuses the read.
    #[error(transparent)]
    Log(ReadError),
    /// The disk refuses it.
    #[error("the local segment cannot be read: {0}")]
    Disk(#[from] io::Error),
    /// A damaged batch is never uploaded: the intact replicas would then delete theirs.
    #[error("the local batch at offset {offset} is damaged: {source}")]
    Damaged {
        /// Where the batch was expected.
        offset: Offset,
        /// What is wrong with it.
        source: BatchError,
    },
}

impl From<ReadError> for CopyError {
    fn from(error: ReadError) -> CopyError {
        match error {
            ReadError::OffsetOutOfRange { .. } | ReadError::Tiered { .. } => CopyError::LogChanged,
            other => CopyError::Log(other),
        }
    }
}

/// A segment whose `.log` object has been read to its end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CopiedSegment {
    /// Its entry in the manifest.
    pub segment: RemoteSegment,
    /// Its `.index` object.
    pub index: Bytes,
    /// Its `.state` object.
    pub state: Bytes,
}

/// Yields the content of a `.log` object, verifying and indexing each batch.
#[derive(Debug)]
pub struct SegmentCopy {
    log: Arc<LogReader>,
    generation: u64,
    id: SegmentId,
    next_offset: Offset,
    size: u64,
    max_timestamp: i64,
    index: SegmentIndex,
}

impl SegmentCopy {
    /// Starts at `id.base`, which may be in the middle of a local segment.
    pub fn new(log: Arc<LogReader>, id: SegmentId) -> SegmentCopy {
        let generation = log.generation();
        let index = SegmentIndex::default();
        SegmentCopy { log, generation, id, next_offset: id.base, size: 0, max_timestamp: -1, index }
    }

    /// Whether every batch has been read.
    pub fn is_complete(&self) -> bool {
        self.next_offset >= self.id.end
    }

    /// Appends the next whole batches to `out`, about `max_bytes` of them. After an error `out` must be discarded.
    pub fn read_into(&mut self, out: &mut Vec<u8>, max_bytes: usize) -> Result<(), CopyError> {
        assert!(!self.is_complete(), "nothing is read beyond the segment");

        let first_offset = self.next_offset;
        let mut position = out.len();
        self.log.read_for_upload(first_offset, max_bytes, ReadBound::LastStable)?.append_to(out)?;

        loop {
            let offset = self.next_offset;
            let damaged = |source| CopyError::Damaged { offset, source };
            let Some(header) = &whole_batch(&out[position..]).map_err(damaged)? else { break };
            if header.base_offset >= self.id.end {
                self.next_offset = self.id.end;
                break;
            }

            check_checksum(&out[position..], header).map_err(damaged)?;
            // The checksum covers neither the base offset nor the leader epoch.
            if !(offset..self.id.end).contains(&header.last_offset()) {
                let text = format!("the batch at offset {offset} claims offset {}", header.base_offset);
                return Err(io::Error::new(io::ErrorKind::InvalidData, text).into());
            }
            self.log.verify_epoch(header).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;

            // Indexed first, because an entry has the position and the largest timestamp before its batch.
            self.index.add(header, self.size, self.max_timestamp);
            self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
            self.next_offset = header.next_offset();
            self.size += header.size() as u64;
            position += header.size();
        }

        // The read may have gone beyond the segment, or ended within a batch.
        out.truncate(position);
        if self.next_offset == first_offset { Err(CopyError::LogChanged) } else { Ok(()) }
    }

    /// Collects the rest, after the last chunk.
    pub fn finish(mut self, now: WallMillis) -> Result<CopiedSegment, CopyError> {
        let SegmentCopy { id, size, max_timestamp, .. } = self;
        assert!(self.next_offset >= id.end, "every batch was read");

        self.index.aborted = self.log.aborted_between(id.base, id.end)?;
        let last_epoch = self.log.epoch_of(id.end.plus(-1)).unwrap_or(LeaderEpoch::NONE);
        let state = self.log.state_at(id.end, now)?;

        // Checked after the last read, so that the batches, the index and the state are all from the same log.
        if self.log.generation() != self.generation {
            return Err(CopyError::LogChanged);
        }

        // Records that arrived expired keep their grace period, also when the local segment goes.
        let grace_timestamp = self.log.grace_timestamp(id.base..id.end, now).unwrap_or(-1);
        let retention_timestamp = if max_timestamp >= 0 { max_timestamp.max(grace_timestamp) } else { now.0 };
        let segment = RemoteSegment { id, end: id.end, size, max_timestamp, last_epoch, retention_timestamp };
        self.index.describe(&segment);
        Ok(CopiedSegment {
            segment,
            index: self.index.encode(&id),
            state: SegmentState { epochs: state.epochs, producers: state.producers }.encode(&id),
        })
    }
}
