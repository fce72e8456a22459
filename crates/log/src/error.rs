//! What can go wrong with a log, with the facts as fields.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_codec::batch::BatchError;
use stream_disk::is_no_space;
use stream_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};

use crate::segment::DamagedBatch;

/// An operation of the disk that failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{operation} {}: {source}", path.display())]
pub struct DiskError {
    operation: Operation,
    /// On which file or directory.
    pub path: PathBuf,
    /// What the operating system said.
    pub source: Arc<io::Error>,
}

/// What was tried. Only a failed read can mean that a file is damaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
enum Operation {
    #[error("read")]
    Read,
    #[error("{0}")]
    Other(&'static str),
}

impl DiskError {
    /// A failure of anything but a read. `operation` is a verb, and only for the message.
    pub fn new(operation: &'static str, path: &Path, source: io::Error) -> DiskError {
        debug_assert_ne!(operation, "read", "a failed read is DiskError::of_read, or it would never count as damage");
        DiskError { operation: Operation::Other(operation), path: path.to_owned(), source: Arc::new(source) }
    }

    /// A failed read.
    pub fn of_read(path: &Path, source: io::Error) -> DiskError {
        DiskError { operation: Operation::Read, path: path.to_owned(), source: Arc::new(source) }
    }

    /// Whether there was too little of something that may be there again later: space, quota, descriptors.
    pub fn is_no_space(&self) -> bool {
        is_no_space(&self.source)
    }

    fn is_missing_segment(&self) -> bool {
        self.source.kind() == io::ErrorKind::NotFound
            && self.path.extension().is_some_and(|extension| extension == "log")
    }

    /// Whether a file cannot be read, or not parsed. Unlike a failed write, that says nothing about the other files of its directory.
    pub fn is_damage(&self) -> bool {
        self.operation == Operation::Read
            && (is_unreadable(&self.source) || self.source.kind() == io::ErrorKind::InvalidData)
    }
}

/// Whether a read failed because of what is stored: a bad sector, or a checksum or structure of the file system.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    /// EIO, EBADMSG and EUCLEAN.
    const UNREADABLE: [i32; 3] = [5, 74, 117];
    error.raw_os_error().is_some_and(|code| UNREADABLE.contains(&code))
}

/// Shortens `map_err` at every call of the disk.
pub(crate) trait Context<T> {
    fn context(self, operation: &'static str, path: &Path) -> Result<T, DiskError>;
    fn read_context(self, path: &Path) -> Result<T, DiskError>;
}

impl<T> Context<T> for io::Result<T> {
    fn context(self, operation: &'static str, path: &Path) -> Result<T, DiskError> {
        self.map_err(|source| DiskError::new(operation, path, source))
    }

    fn read_context(self, path: &Path) -> Result<T, DiskError> {
        self.map_err(|source| DiskError::of_read(path, source))
    }
}

/// Why a log could not be opened or maintained.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    /// The disk refused.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A batch is damaged, and no crash explains it. Nothing was cut off.
    #[error("{}: batch at position {position}, offset {offset}, is damaged: {reason}", segment.display())]
    Corrupt {
        /// The segment's file.
        segment: PathBuf,
        /// Where in the file the batch begins (bytes).
        position: u64,
        /// The offset that the batch should begin with, or a smaller one after compaction.
        offset: Offset,
        /// What is wrong with it.
        reason: String,
    },
    /// The log ends before the offset up to which it had been synced.
    #[error("{}: log ends at {log_end}, but was synced up to {recovery_point}", dir.display())]
    EndsBelowRecoveryPoint {
        /// The partition's directory.
        dir: PathBuf,
        /// Where the log ends.
        log_end: Offset,
        /// Where it should at least end.
        recovery_point: Offset,
    },
    /// The directory holds another topic's partition.
    #[error("{}: belongs to topic id {found}, expected {expected}", dir.display())]
    TopicIdMismatch {
        /// The partition's directory.
        dir: PathBuf,
        /// The id in partition.metadata.
        found: stream_types::Uuid,
        /// The id of the topic.
        expected: stream_types::Uuid,
    },
    /// A small file of the directory is not what it should be.
    #[error("{}: {reason}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The directory is in use by another process.
    #[error("{}: in use by another process", path.display())]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// An earlier write or sync failed; nothing is done until the log is opened again.
    #[error("log is offline: {reason}")]
    Offline {
        /// What failed.
        reason: String,
    },
    /// The log was to be closed before a sync that is under way was reported.
    #[error("{}: a sync is in progress", dir.display())]
    SyncUnderWay {
        /// The partition's directory.
        dir: PathBuf,
    },
    /// The offset is outside the log.
    #[error("offset {offset} is outside {log_start} to {log_end}")]
    OffsetOutOfRange {
        /// The offset asked for.
        offset: Offset,
        /// First offset of the log.
        log_start: Offset,
        /// The offset after the last.
        log_end: Offset,
    },
}

impl LogError {
    /// Whether there was too little space, which takes nothing offline.
    pub fn is_no_space(&self) -> bool {
        matches!(self, LogError::Disk(error) if error.is_no_space())
    }

    /// Whether a file is damaged, so that a retry is of no use.
    pub fn is_damage(&self) -> bool {
        match self {
            LogError::Disk(error) => error.is_damage(),
            LogError::Corrupt { .. } | LogError::Malformed { .. } => true,
            _ => false,
        }
    }
}

impl ReadError {
    /// Whether the disk would have to be waited for, and the caller did not want to
    /// ([`stream_disk::file::without_waiting`]).
    pub fn would_wait(&self) -> bool {
        matches!(self, ReadError::Disk(error) if error.source.kind() == io::ErrorKind::WouldBlock)
    }

    /// Whether the log's files are damaged, so that a retry on this replica is of no use.
    pub fn is_damage(&self) -> bool {
        match self {
            ReadError::Corrupt { .. } | ReadError::Missing { .. } | ReadError::Unverified { .. } => true,
            // A read tries again if the segment was removed on purpose.
            ReadError::Disk(error) => is_unreadable(&error.source) || error.is_missing_segment(),
            _ => false,
        }
    }

    /// What `error` means, which came up when a segment's file was read.
    pub(crate) fn of_segment(path: &Path, error: io::Error) -> ReadError {
        match error.downcast::<DamagedBatch>() {
            Ok(DamagedBatch { position, source }) => ReadError::Corrupt { segment: path.to_owned(), position, source },
            Err(error) => ReadError::Disk(DiskError::of_read(path, error)),
        }
    }
}

/// Why a batch was not appended.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AppendError {
    /// The disk is full. The log is as it was and takes writes again when there is space.
    #[error("no space: {0}")]
    NoSpace(DiskError),
    /// A write failed otherwise, now or earlier; nothing is done until the log is opened again.
    #[error("log is offline: {reason}")]
    Offline {
        /// What failed.
        reason: String,
    },
    /// A file of the log is not as it was left. Nothing was written, and what is sound can be read.
    #[error("the log is damaged: {reason}")]
    Damaged {
        /// What is wrong with it.
        reason: String,
    },
    /// The log's last records are missing. It takes writes again when they are restored, or their loss is accepted.
    #[error("the last records of the log, at offsets {} to {}, are missing", offsets.start, offsets.end.plus(-1))]
    LostTail {
        /// Those that are known to have been used.
        offsets: std::ops::Range<Offset>,
    },
    /// The producer may have written in offsets whose sequences are unknown. It waits a few seconds for a repair.
    #[error("the producers of offsets {} to {} are not known yet; retry", offsets.start, offsets.end.plus(-1))]
    SequencesUnknown {
        /// See [`crate::Unknown::sequences`].
        offsets: std::ops::Range<Offset>,
    },
    /// The batch is from a producer that the log does not know, and there is no memory for its state.
    #[error(
        "this partition has too many recent producers to take a new one (hanzo.producer.state.max.bytes); retry, and reuse \
         producers instead of creating one for each record"
    )]
    TooManyProducers,
    /// The batch was a retry when it was validated, and is none now.
    #[error("the batch that this one repeats is no longer known; retry")]
    OriginalGone,
    /// The batch does not follow the producer's last one (KIP-98).
    #[error("producer {producer_id} epoch {producer_epoch}: sequence {found}, expected {expected}")]
    OutOfOrderSequence {
        /// The producer.
        producer_id: ProducerId,
        /// Its epoch in the batch.
        producer_epoch: ProducerEpoch,
        /// The sequence that would follow.
        expected: Sequence,
        /// The batch's base sequence.
        found: Sequence,
    },
    /// The batch has the sequences of an earlier one, and other keys or values.
    #[error(
        "producer {producer_id}: sequence {found} was used for other records, at offset {original}; KafkaJS reuses sequences \
         after a failed send, and then needs a new producer"
    )]
    NotARetry {
        /// The producer.
        producer_id: ProducerId,
        /// The batch's base sequence.
        found: Sequence,
        /// The first offset of the earlier batch.
        original: Offset,
    },
    /// A transactional batch has a sequence of a transaction that has ended, so it is no retry.
    #[error(
        "producer {producer_id} epoch {producer_epoch}: sequence {found} belongs to a transaction that has ended; \
         abort, and continue with a new epoch"
    )]
    SequenceReused {
        /// The producer.
        producer_id: ProducerId,
        /// Its epoch in the batch.
        producer_epoch: ProducerEpoch,
        /// The batch's base sequence.
        found: Sequence,
    },
    /// The producer has a newer incarnation (KIP-98).
    #[error("producer {producer_id}: epoch {found}, current is {current}")]
    InvalidProducerEpoch {
        /// The producer.
        producer_id: ProducerId,
        /// The newest epoch known.
        current: ProducerEpoch,
        /// The batch's epoch.
        found: ProducerEpoch,
    },
    /// A marker comes from a coordinator that has been replaced.
    #[error("producer {producer_id}: coordinator epoch {found}, current is {current}")]
    CoordinatorFenced {
        /// The producer.
        producer_id: ProducerId,
        /// That of the producer's last marker.
        current: i32,
        /// The marker's.
        found: i32,
    },
    /// A transactional batch was not verified, or its transaction has ended since (KIP-890).
    #[error("producer {producer_id}: the batch is not part of an open transaction")]
    NotInTransaction {
        /// The producer.
        producer_id: ProducerId,
    },
    /// A marker of the old protocol came between a version 2 batch's verification and its append. A retry is verified again.
    #[error("producer {producer_id}: its previous transaction has just ended; retry")]
    TransactionEnded {
        /// The producer.
        producer_id: ProducerId,
    },
    /// A batch is not transactional, though its producer has an open transaction.
    #[error(
        "producer {producer_id}: a non-transactional batch within the transaction that began at offset {first_offset}"
    )]
    TransactionOpen {
        /// The producer.
        producer_id: ProducerId,
        /// Where the transaction began.
        first_offset: Offset,
    },
    /// A follower was given a batch that begins before its log ends.
    #[error("batch begins at {base_offset}, the log ends at {log_end}")]
    OffsetGoesBack {
        /// The batch's base offset.
        base_offset: Offset,
        /// The offset after the last.
        log_end: Offset,
    },
    /// A batch carries an older leader epoch than the log already has.
    #[error("batch of leader epoch {found}, the log has {current}")]
    EpochGoesBack {
        /// The batch's leader epoch.
        found: LeaderEpoch,
        /// The newest epoch of the log.
        current: LeaderEpoch,
    },
    /// A batch is larger than a segment can be.
    #[error("batches of {bytes} bytes do not fit a segment of at most {segment_bytes_max}")]
    LargerThanSegment {
        /// Size of the batch.
        bytes: usize,
        /// `segment.bytes`.
        segment_bytes_max: u64,
    },
    /// The batch is not valid.
    #[error(transparent)]
    Batch(#[from] BatchError),
}

/// Why records could not be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is not in the log.
    #[error("offset {offset} is outside {log_start} to {log_end}")]
    OffsetOutOfRange {
        /// The offset asked for.
        offset: Offset,
        /// First offset of the log.
        log_start: Offset,
        /// The offset after the last.
        log_end: Offset,
    },
    /// The offset is in the log, but only in its remote tier.
    #[error("offset {offset} is in tiered storage; the local log starts at {local_start}")]
    Tiered {
        /// The requested offset.
        offset: Offset,
        /// First offset on this disk.
        local_start: Offset,
    },
    /// The disk refused.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A batch on the disk is damaged.
    #[error("{}: batch at position {position} is damaged: {source}", segment.display())]
    Corrupt {
        /// The segment's file.
        segment: PathBuf,
        /// Where in the file the batch begins (bytes).
        position: u64,
        /// What is wrong with it.
        source: BatchError,
    },
    /// The offset is in a hole, or in a transaction whose marker may be there.
    #[error("the records at offsets {} to {} are missing: a segment was removed, truncated or corrupt", offsets.start, offsets.end.plus(-1))]
    Missing {
        /// All that are missing there.
        offsets: std::ops::Range<Offset>,
    },
    /// A batch has failed [`crate::LogReader::verify`].
    #[error("{reason}")]
    Unverified {
        /// How.
        reason: String,
    },
    /// An earlier write or sync failed.
    #[error("log is offline: {reason}")]
    Offline {
        /// What failed.
        reason: String,
    },
    /// The topic was deleted meanwhile.
    #[error("the topic is deleted")]
    Deleted,
}
