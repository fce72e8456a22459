//! Tells a retry from a new batch that reuses its sequences, as KafkaJS sends after another partition of its request has failed.
//!
//! Only keys and values count, because KafkaJS gives a true retry new timestamps. They are compared by offset, and only where both
//! batches have a record: compaction, deduplication and validation remove some. What cannot be read matches too, so that no true
//! retry is refused.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchError, BatchHeader, OpenedRecords};
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;

use crate::append::Placed;
use crate::append::validate::CheckedBatch;
use crate::error::AppendError;
use crate::producer::{BatchRecord, Verdict};
use crate::read::reader::{LogReader, ReadBound};

impl LogReader {
    /// Whether a producer's batch was appended before. If its sequences were, this reads the original, and may decompress both.
    ///
    /// # Errors
    /// If the original has other records.
    pub fn is_retry(&self, batch: &CheckedBatch) -> Result<bool, AppendError> {
        match self.check_producer(&batch.header, None) {
            Ok(Verdict::Duplicate(original)) => self.check_retry(batch, &original, &[]).map(|()| true),
            _ => Ok(false),
        }
    }

    /// Compares a batch with the `original` of its sequences, which is in the log or among the `unwritten` batches.
    pub(super) fn check_retry(
        &self,
        batch: &CheckedBatch,
        original: &BatchRecord,
        unwritten: &[Placed],
    ) -> Result<(), AppendError> {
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
        if body == batch.body || has_same_records(batch, &header, body).unwrap_or(true) {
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
fn has_same_records(sent: &CheckedBatch, stored_header: &BatchHeader, stored_body: Bytes) -> Result<bool, BatchError> {
    let every_offset = vec![true; usize::try_from(sent.header.last_offset_delta).unwrap_or(0) + 1];
    let (sent_digest, in_sent) = digest(&sent.opened()?, &every_offset)?;

    let stored = OpenedRecords::new(stored_header, stored_body, DECOMPRESSED_BATCH_BYTES_MAX)?;
    let (stored_digest, in_both) = digest(&stored, &in_sent)?;
    drop(stored);

    if in_both == in_sent {
        return Ok(stored_digest == sent_digest);
    }
    Ok(stored_digest == digest(&sent.opened()?, &in_both)?.0)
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
