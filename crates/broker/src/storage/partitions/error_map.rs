//! Operating errors of the machines to Kafka's error codes: the one place where they meet.

use stream_codec::batch::BatchError;
use stream_codec::compression::CompressionError;
use stream_log::{AppendError, CheckError, LogError, ReadError};
use stream_types::{ErrorCode, TopicPartition};
use tokio::task::JoinError;

use super::AppendOutcome;

/// The error code for a batch that was not appended.
pub(crate) fn append_error(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::NoSpace(_)
        | AppendError::Offline { .. }
        | AppendError::Damaged { .. }
        | AppendError::LostTail { .. }
        | AppendError::SequencesUnknown { .. }
        | AppendError::OriginalGone
        | AppendError::TooManyProducers => ErrorCode::KafkaStorageError,
        AppendError::OutOfOrderSequence { .. } | AppendError::NotARetry { .. } => ErrorCode::OutOfOrderSequenceNumber,
        // librdkafka then aborts and takes a new epoch. OUT_OF_ORDER_SEQUENCE_NUMBER would be fatal to it.
        AppendError::SequenceReused { .. } => ErrorCode::UnknownProducerId,
        AppendError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        AppendError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        AppendError::NotInTransaction { .. } | AppendError::TransactionOpen { .. } => ErrorCode::InvalidTxnState,
        AppendError::TransactionEnded { .. } => ErrorCode::ConcurrentTransactions,
        AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
        AppendError::Batch(error) => batch_error(error),
        // Only followers and their leaders can see these; a client sees a broker in transition.
        AppendError::OffsetGoesBack { .. } | AppendError::EpochGoesBack { .. } => ErrorCode::NotLeaderOrFollower,
    }
}

/// The error for an invalid batch, with the records at fault if they are known (KIP-467).
pub(crate) fn check_error(error: &CheckError) -> AppendOutcome {
    let (code, records): (ErrorCode, &[i32]) = match error {
        CheckError::Batch(error) => (batch_error(error), &[]),
        CheckError::NotOneBatch { .. }
        | CheckError::RecordTooLarge { .. }
        | CheckError::ControlBatch
        | CheckError::NoProducer
        | CheckError::NoSequence { .. }
        | CheckError::BaseOffset { .. } => (ErrorCode::InvalidRecord, &[]),
        CheckError::TooLarge { .. } => (ErrorCode::MessageTooLarge, &[]),
        CheckError::Keyless { records } => (ErrorCode::InvalidRecord, records),
        CheckError::TimestampOutOfWindow { records, .. } => (ErrorCode::InvalidTimestamp, records),
    };
    let mut outcome = AppendOutcome::refused(code, error.to_string());
    outcome.record_errors = records.iter().map(|index| (*index, error.to_string())).collect();
    outcome
}

fn batch_error(error: &BatchError) -> ErrorCode {
    match error {
        BatchError::UnsupportedMagic { magic: 0 | 1 } => ErrorCode::UnsupportedForMessageFormat,
        BatchError::UnknownCompression { .. } => ErrorCode::UnsupportedCompressionType,
        // Producers that know how divide such a batch and send its parts.
        BatchError::TooLarge { .. } | BatchError::Compression(CompressionError::TooLarge { .. }) => {
            ErrorCode::MessageTooLarge
        }
        // Clients send this one again until their time is up: it is for what may have been damaged on the way.
        BatchError::ChecksumMismatch { .. } | BatchError::Overlap { .. } => ErrorCode::CorruptMessage,
        BatchError::UnsupportedMagic { .. }
        | BatchError::Truncated { .. }
        | BatchError::InvalidLength { .. }
        | BatchError::InvalidCount { .. }
        | BatchError::InvalidRecord { .. }
        | BatchError::TrailingBytes { .. }
        | BatchError::Compression(CompressionError::Invalid { .. }) => ErrorCode::InvalidRecord,
    }
}

/// The error code for a failed operation on a log.
pub(crate) fn log_error(error: &LogError) -> ErrorCode {
    match error {
        LogError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        _ => ErrorCode::KafkaStorageError,
    }
}

/// The error code for a failed read.
pub(crate) fn read_error(partition: &TopicPartition, error: &ReadError) -> ErrorCode {
    match error {
        ReadError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::Deleted => ErrorCode::UnknownTopicOrPartition,
        // For a caller that cannot read the remote tier. OFFSET_OUT_OF_RANGE would make a consumer skip these records.
        ReadError::Tiered { .. } => ErrorCode::KafkaStorageError,
        // These were logged once.
        ReadError::Offline { .. } | ReadError::Missing { .. } => ErrorCode::KafkaStorageError,
        ReadError::Disk(_) | ReadError::Corrupt { .. } | ReadError::Unverified { .. } => {
            tracing::error!(%partition, "read failed: {error}");
            ErrorCode::KafkaStorageError
        }
    }
}

/// The error code for a request whose task has ended without a result.
pub(crate) fn task_error(error: JoinError) -> ErrorCode {
    // An exiting process cancels its tasks in any order, so the connection may outlive this one. The client can retry.
    if error.is_cancelled() { ErrorCode::RequestTimedOut } else { ErrorCode::UnknownServerError }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_task_that_panics_is_an_unknown_server_error() {
        let cancelled = tokio::spawn(std::future::pending::<()>());
        cancelled.abort();
        assert_eq!(cancelled.await.map_err(task_error), Err(ErrorCode::RequestTimedOut));

        let panicked = tokio::spawn(async { std::panic::resume_unwind(Box::new(())) });
        assert_eq!(panicked.await.map_err(task_error), Err::<(), _>(ErrorCode::UnknownServerError));
    }
}
