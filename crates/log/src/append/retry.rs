//! Tells a retry from a new batch that reuses its sequences, as KafkaJS sends after another partition of its request has failed.
//!
//! Only keys and values count, because KafkaJS gives a true retry new timestamps. They are compared by offset, and only where both
//! batches have a record: compaction, deduplication and validation remove some. What cannot be read matches too, so that no true
//! retry is refused.
//!
//! The thread that appends has no budget for decompression, so it compares only up to [`APPEND_BYTES_MAX`]. A larger batch is
//! checked on another thread anyway, which calls [`LogReader::is_retry`].

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchError, BatchHeader, OpenedRecords};
use stream_codec::compression::CompressionError;
use stream_types::limits::{DECOMPRESSED_BATCH_BYTES_MAX, OPENED_AT_ONCE_BYTES_MAX};

use crate::append::Placed;
use crate::append::validate::CheckedBatch;
use crate::error::AppendError;
use crate::producer::{BatchRecord, Verdict};
use crate::read::reader::{LogReader, ReadBound};

/// Other timestamps cannot make the same records this many times as large.
const GROWTH_MAX: usize = 4;
/// The most that the appending thread decompresses of one batch. It covers the original of every batch that is checked inline.
pub(super) const APPEND_BYTES_MAX: usize = GROWTH_MAX * OPENED_AT_ONCE_BYTES_MAX;

impl CheckedBatch {
    /// For a batch that [`LogReader::is_retry`] has confirmed. The log does not compare it again and never stores it, so it
    /// need not be valid by today's schema.
    #[must_use]
    pub fn into_retry(self) -> CheckedBatch {
        CheckedBatch { is_retry: true, ..self }
    }
}

impl LogReader {
    /// Whether a producer's batch was appended before. If its sequences were, this reads the original, and may decompress both.
    ///
    /// # Errors
    /// If the original has other records.
    pub fn is_retry(&self, batch: &CheckedBatch) -> Result<bool, AppendError> {
        match self.check_producer(&batch.header, None) {
            Ok(Verdict::Duplicate(original)) => {
                self.check_retry(batch, &original, &[], DECOMPRESSED_BATCH_BYTES_MAX).map(|()| true)
            }
            _ => Ok(false),
        }
    }

    /// Compares a batch with the `original` of its sequences, which is in the log or among the `unwritten` batches.
    /// Neither is decompressed to more than `bytes_max`.
    pub(super) fn check_retry(
        &self,
        batch: &CheckedBatch,
        original: &BatchRecord,
        unwritten: &[Placed],
        bytes_max: usize,
    ) -> Result<(), AppendError> {
        if batch.is_retry {
            return Ok(());
        }

        let sent = &batch.header;
        let stored = match unwritten.iter().find(|placed| placed.header.base_offset == original.base_offset) {
            Some(placed) => Some((placed.header, placed.body.clone())),
            None => self.read_original(original).map(|stored| (*stored.header(), stored.stored_body())),
        };

        // An accepted loss gives the offsets to a placeholder.
        let Some((header, body)) = stored.filter(|(header, _)| {
            header.base_offset == original.base_offset
                && header.producer_id == sent.producer_id
                && header.base_sequence == sent.base_sequence
        }) else {
            return Ok(());
        };

        // Most clients send the same bytes again.
        if body == batch.body || has_same_records(batch, &header, body, bytes_max).unwrap_or(true) {
            return Ok(());
        }
        Err(AppendError::NotARetry {
            producer_id: sent.producer_id,
            found: sent.base_sequence,
            original: original.base_offset,
        })
    }

    fn read_original(&self, original: &BatchRecord) -> Option<Batch> {
        // Its first offset may be below the log start.
        let slice = self.read_for_upload(original.last_offset(), 0, ReadBound::LogEnd).ok()?;
        Batch::parse_checked(&slice.to_bytes().ok()?).ok()
    }
}

/// The batches are read in turn, so that only one is decompressed at a time.
fn has_same_records(
    sent: &CheckedBatch,
    stored_header: &BatchHeader,
    stored_body: Bytes,
    bytes_max: usize,
) -> Result<bool, BatchError> {
    let open_sent = || OpenedRecords::new(&sent.header, sent.body.clone(), bytes_max);
    let every_offset = vec![true; usize::try_from(sent.header.last_offset_delta).unwrap_or(0) + 1];
    let opened = open_sent()?;
    let (sent_digest, in_sent) = digest(&opened, &every_offset)?;
    let is_small = opened.into_body().is_some_and(|body| body.len() <= bytes_max / GROWTH_MAX);

    // The original of a small batch is larger only by records that the batch has lost, or by the stamps of dead letters.
    let must_fit = is_small && in_sent == every_offset && !sent.has_dead_letters;
    let stored = match OpenedRecords::new(stored_header, stored_body, bytes_max) {
        Err(BatchError::Compression(CompressionError::TooLarge { .. })) if must_fit => return Ok(false),
        stored => stored?,
    };
    let (stored_digest, in_both) = digest(&stored, &in_sent)?;
    drop(stored);

    if in_both == in_sent {
        return Ok(stored_digest == sent_digest);
    }
    Ok(stored_digest == digest(&open_sent()?, &in_both)?.0)
}

/// Hashes the keys and values at the `wanted` offset deltas. Also returns which of those have a record.
fn digest(records: &OpenedRecords<'_>, wanted: &[bool]) -> Result<(u64, Vec<bool>), BatchError> {
    let mut hasher = DefaultHasher::new();
    let mut found = vec![false; wanted.len()];

    records.each(|record| {
        if let Ok(delta) = usize::try_from(record.offset_delta)
            && wanted.get(delta) == Some(&true)
        {
            (record.key.as_deref(), record.value.as_deref()).hash(&mut hasher);
            found[delta] = true;
        }
        Ok(true)
    })?;
    Ok((hasher.finish(), found))
}
