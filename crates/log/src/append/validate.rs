//! Validates a producer's batch before it reaches the thread that writes. These checks need no state of the log.
//!
//! - There is exactly one batch of magic 2. Its length and checksum are right, and it fits `max.message.bytes`.
//! - It has as many records as offsets. The header is not trusted: every record is parsed, with streaming decompression.
//! - `message.timestamp.type`: CreateTime has to lie in the window; LogAppendTime is set here.

use bytes::Bytes;
use stream_codec::batch::{
    Batch, BatchBuilder, BatchError, BatchHeader, BodyFacts, HEADER_BYTES, Marker, OPENED_WHOLE_BYTES_MAX,
    OpenedRecords, RecordView, TimestampType, check_body, check_checksum, check_counts, check_records,
    check_small_body,
};
use stream_codec::compression::Compression;
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use stream_types::{WallMillis, planted};

use crate::dedup::BatchIds;
use crate::producer::VerificationGuard;

const NO_TIMESTAMP: i64 = -1;
/// A refusal names at most so many records.
const NAMED_MAX: usize = 10_000;
/// The largest body that is put in another codec by [`CheckedBatch::check_quickly`] (bytes, uncompressed).
const RECODED_QUICKLY_BYTES_MAX: usize = 16 * 1024;
/// gzip takes about so many times as long as the other codecs, and uses up as much more of a budget.
const GZIP_COST: usize = 4;

/// A topic's rules for batches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckRules {
    /// `max.message.bytes`, of the whole batch as stored.
    pub message_bytes_max: usize,
    /// `max.decompressed.message.bytes`, of each record of a compressed batch.
    pub record_bytes_max: usize,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// Whether every record needs a key: `cleanup.policy` contains `compact`.
    pub keys_required: bool,
    /// `compression.type`; `None` for `producer`.
    pub compression: Option<Compression>,
    /// `compression.<codec>.level`, if it is not the default (KIP-390).
    pub compression_level: Option<i32>,
}

/// Why a producer's batch is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CheckError {
    /// The bytes are not one batch of magic 2.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// There is more than one batch.
    #[error("{bytes} bytes of records, the first batch has {batch_bytes}")]
    NotOneBatch {
        /// Bytes that were sent.
        bytes: usize,
        /// Bytes of the first batch.
        batch_bytes: usize,
    },
    /// The batch is larger than `max.message.bytes`.
    #[error("batch of {bytes} bytes exceeds the topic's limit of {bytes_max}")]
    TooLarge {
        /// Size of the batch.
        bytes: usize,
        /// `max.message.bytes`.
        bytes_max: usize,
    },
    /// A compressed record is larger than `max.decompressed.message.bytes`.
    #[error("record of {bytes} bytes after decompression exceeds the topic's limit of {bytes_max}")]
    RecordTooLarge {
        /// Size of the largest record.
        bytes: usize,
        /// `max.decompressed.message.bytes`.
        bytes_max: usize,
    },
    /// Clients may not write control records.
    #[error("control batch from a client")]
    ControlBatch,
    /// An idempotent producer's batch has no sequence number.
    #[error("producer {producer_id} without a sequence number")]
    NoSequence {
        /// The producer.
        producer_id: i64,
    },
    /// A transactional batch has no producer id.
    #[error("transactional batch without a producer id")]
    NoProducer,
    /// Only the leader numbers records: a producer's batch begins at 0.
    #[error("base offset {base_offset} from a client")]
    BaseOffset {
        /// The batch's base offset.
        base_offset: i64,
    },
    /// Records of a compacted topic have no key.
    #[error("{} records without a key in a compacted topic", records.len())]
    Keyless {
        /// Their indexes in the batch, from 0.
        records: Vec<i32>,
    },
    /// Timestamps lie outside the topic's window.
    #[error("timestamp {timestamp} is outside {earliest} to {latest}")]
    TimestampOutOfWindow {
        /// One of them (milliseconds).
        timestamp: i64,
        /// The earliest valid timestamp (milliseconds).
        earliest: i64,
        /// The latest valid timestamp (milliseconds).
        latest: i64,
        /// The records' indexes in the batch, from 0.
        records: Vec<i32>,
    },
}

/// A valid batch. The log still checks its producer epoch and sequence.
#[derive(Clone, Debug)]
pub struct CheckedBatch {
    /// As it will be stored, but for base offset and leader epoch.
    pub(crate) header: BatchHeader,
    pub(crate) body: Bytes,
    /// Size of the buffer that `body` keeps in memory (bytes).
    pub(crate) buffer_bytes: usize,
    pub(crate) transactional: Transactional,
    pub(crate) ids: Option<Box<BatchIds>>,
    /// The records, from the check until they are validated against their schema.
    pub(crate) decompressed: Option<Bytes>,
    pub(crate) has_dead_letters: bool,
    /// See [`CheckedBatch::into_retry`].
    pub(crate) is_retry: bool,
}

/// What happens to a batch's records after its check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AfterCheck {
    /// Nothing reads them.
    Append,
    /// [`CheckedBatch::each`] reads them, so they stay decompressed until [`CheckedBatch::drop_decompressed`].
    Validate,
}

/// What the log checks a batch against, beside its header.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Transactional {
    No,
    Verified(VerificationGuard),
    /// A marker whose epochs are to be checked.
    Marker {
        bumps_epoch: bool,
    },
}

impl CheckedBatch {
    /// Checks what a producer sent for one partition. `now` is the batch's time under LogAppendTime. May take as long as it
    /// takes to decompress [`DECOMPRESSED_BATCH_BYTES_MAX`] bytes.
    pub fn check(records: Bytes, rules: &CheckRules, now: WallMillis) -> Result<CheckedBatch, CheckError> {
        let header = check_header(&records, rules)?;
        let facts = match check_body(&records, &header, DECOMPRESSED_BATCH_BYTES_MAX) {
            Err(_) if planted::is("headers-are-believed") => {
                let (min_timestamp, max_timestamp) = (header.base_timestamp, header.max_timestamp);
                BodyFacts { max_timestamp, min_timestamp, ..BodyFacts::default() }
            }
            facts => facts?,
        };
        CheckedBatch::apply_rules(records, header, facts, rules, now)
    }

    /// As [`CheckedBatch::check`], with [`AfterCheck::Validate`].
    pub fn check_to_validate(records: Bytes, rules: &CheckRules, now: WallMillis) -> Result<CheckedBatch, CheckError> {
        let header = check_header(&records, rules)?;

        // A body that is too large or invalid is left to the stream, which has the limits and the error messages.
        let opened = OpenedRecords::new(&header, records.slice(HEADER_BYTES..), OPENED_WHOLE_BYTES_MAX);
        match opened.ok().and_then(OpenedRecords::into_body) {
            Some(decompressed) => CheckedBatch::check_decompressed(records, header, decompressed, rules, now),
            None => CheckedBatch::check(records, rules, now),
        }
    }

    /// As [`CheckedBatch::check`], if that takes about a millisecond at most. Compressed records may decompress to
    /// `budget` bytes, which they use up. Returns `None` if it takes longer: check the batch on a blocking thread then.
    pub fn check_quickly(
        records: &Bytes,
        rules: &CheckRules,
        now: WallMillis,
        budget: &mut usize,
        after: AfterCheck,
    ) -> Result<Option<CheckedBatch>, CheckError> {
        let header = check_header(records, rules)?;
        let compression = header.attributes.compression()?;
        let cost = if compression == Compression::Gzip { GZIP_COST } else { 1 };
        let mut allowed = *budget / cost;

        // Compressing is much slower than decompressing, so a batch that needs another codec has a lower limit.
        if rules.compression.is_some_and(|wanted| wanted != compression) {
            allowed = allowed.min(RECODED_QUICKLY_BYTES_MAX);
            if header.body_size() > allowed {
                return Ok(None);
            }
        }

        if after == AfterCheck::Validate && compression != Compression::None {
            let body = records.slice(HEADER_BYTES..);
            let Some(decompressed) = compression.open_small(&body, allowed, Bytes::copy_from_slice) else {
                return Ok(None);
            };
            *budget -= decompressed.len() * cost;
            return CheckedBatch::check_decompressed(records.clone(), header, decompressed, rules, now).map(Some);
        }

        let mut remaining = allowed;
        let Some(facts) = check_small_body(records, &header, &mut remaining)? else { return Ok(None) };
        *budget -= (allowed - remaining) * cost;

        CheckedBatch::apply_rules(records.clone(), header, facts, rules, now).map(Some)
    }

    fn check_decompressed(
        records: Bytes,
        header: BatchHeader,
        decompressed: Bytes,
        rules: &CheckRules,
        now: WallMillis,
    ) -> Result<CheckedBatch, CheckError> {
        let facts = check_records(&decompressed, &header)?;
        let batch = CheckedBatch::apply_rules(records, header, facts, rules, now)?;
        Ok(CheckedBatch { decompressed: Some(decompressed), ..batch })
    }

    /// Applies the topic's configuration to a well-formed batch.
    fn apply_rules(
        records: Bytes,
        header: BatchHeader,
        facts: BodyFacts,
        rules: &CheckRules,
        now: WallMillis,
    ) -> Result<CheckedBatch, CheckError> {
        if facts.record_bytes_max > rules.record_bytes_max && header.attributes.compression() != Ok(Compression::None) {
            return Err(CheckError::RecordTooLarge {
                bytes: facts.record_bytes_max,
                bytes_max: rules.record_bytes_max,
            });
        }

        let body = records.slice(HEADER_BYTES..);
        let mut batch = CheckedBatch::new(header, body, records.len());
        batch.has_dead_letters = facts.has_dead_letters;
        if rules.keys_required && facts.first_keyless.is_some() {
            return Err(CheckError::Keyless { records: batch.invalid_indexes(|record| record.key.is_none())? });
        }

        batch.stamp(rules, now, facts)?;
        batch.change_codec(rules)?;

        // Checked again, because another codec can make the batch larger.
        let bytes = batch.header.size();
        if bytes > rules.message_bytes_max {
            return Err(CheckError::TooLarge { bytes, bytes_max: rules.message_bytes_max });
        }
        Ok(batch)
    }

    /// Takes a batch that this process has built itself: only its header is looked at.
    pub fn trusted(records: Bytes) -> Result<CheckedBatch, BatchError> {
        let batch = Batch::parse(&records)?;
        Ok(CheckedBatch::new(*batch.header(), batch.stored_body(), batch.bytes().len()))
    }

    fn new(header: BatchHeader, body: Bytes, buffer_bytes: usize) -> CheckedBatch {
        CheckedBatch {
            header,
            body,
            buffer_bytes,
            transactional: Transactional::No,
            ids: None,
            decompressed: None,
            has_dead_letters: false,
            is_retry: false,
        }
    }

    /// A marker that the log rejects if its producer epoch or coordinator epoch is stale. With `bumps_epoch` (transaction version 2)
    /// its epoch is above that of the transaction that it ends.
    pub fn marker(marker: Marker, bumps_epoch: bool, now: WallMillis) -> CheckedBatch {
        let batch = CheckedBatch::trusted(marker.to_batch(now)).expect("a marker is a batch");
        CheckedBatch { transactional: Transactional::Marker { bumps_epoch }, ..batch }
    }

    /// Adds the guard without which the log takes no transactional batch from a client.
    pub fn set_guard(&mut self, guard: VerificationGuard) {
        self.transactional = Transactional::Verified(guard);
    }

    /// The guard of a verified batch.
    pub fn guard(&self) -> Option<VerificationGuard> {
        match self.transactional {
            Transactional::Verified(guard) => Some(guard),
            Transactional::No | Transactional::Marker { .. } => None,
        }
    }

    /// Says how large the buffer is that the batch came in, so that a small batch is copied into the
    /// tail cache and does not keep a large buffer in memory.
    #[must_use]
    pub fn in_buffer_of(mut self, bytes: usize) -> CheckedBatch {
        self.buffer_bytes = bytes.max(self.buffer_bytes);
        self
    }

    /// The header as it will be stored, but for base offset and leader epoch.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Size of the whole batch (bytes).
    pub fn size(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }

    /// Frees the records of [`AfterCheck::Validate`]. No memory budget counts them, so a batch must not wait with them.
    pub fn drop_decompressed(&mut self) {
        self.decompressed = None;
    }

    pub(crate) fn opened(&self) -> Result<OpenedRecords<'_>, BatchError> {
        match &self.decompressed {
            Some(records) => Ok(OpenedRecords::of_decompressed(&self.header, records.clone())),
            None => OpenedRecords::new(&self.header, self.body.clone(), DECOMPRESSED_BATCH_BYTES_MAX),
        }
    }

    /// The indexes of the first records that are invalid, for the error response (KIP-467).
    fn invalid_indexes(&self, is_invalid: impl Fn(&RecordView) -> bool) -> Result<Vec<i32>, BatchError> {
        let mut indexes = Vec::new();
        self.opened()?.each(|record| {
            if is_invalid(&record) {
                indexes.push(record.offset_delta);
            }
            Ok(indexes.len() < NAMED_MAX)
        })?;
        Ok(indexes)
    }

    /// Sets the header's timestamp type and max timestamp. Retention and the time index rely on them, so the client's are replaced.
    fn stamp(&mut self, rules: &CheckRules, now: WallMillis, facts: BodyFacts) -> Result<(), CheckError> {
        let stored = self.header;
        match rules.timestamp_type {
            TimestampType::LogAppendTime => self.header.max_timestamp = now.0,
            TimestampType::CreateTime => {
                self.check_window(rules, now, facts)?;
                self.header.max_timestamp = facts.max_timestamp;
            }
        }
        self.header.attributes = stored.attributes.with_timestamp_type(rules.timestamp_type);

        // The checksum covers both fields. It has been verified, so computing a new one hides no corruption.
        if self.header != stored {
            self.header.seal(&self.body);
        }
        Ok(())
    }

    fn check_window(&self, rules: &CheckRules, now: WallMillis, facts: BodyFacts) -> Result<(), CheckError> {
        let earliest = now.0.saturating_sub(rules.timestamp_before_max_ms);
        let latest = now.0.saturating_add(rules.timestamp_after_max_ms);
        let is_outside = |timestamp: i64| timestamp != NO_TIMESTAMP && (timestamp < earliest || timestamp > latest);

        let ends = [facts.min_timestamp, facts.max_timestamp];
        let Some(timestamp) = ends.into_iter().find(|timestamp| is_outside(*timestamp)) else { return Ok(()) };

        let base = self.header.base_timestamp;
        let records = self.invalid_indexes(|record| is_outside(base.saturating_add(record.timestamp_delta)))?;
        Err(CheckError::TimestampOutOfWindow { timestamp, earliest, latest, records })
    }

    fn change_codec(&mut self, rules: &CheckRules) -> Result<(), CheckError> {
        let Some(wanted) = rules.compression else { return Ok(()) };
        let current = self.header.attributes.compression()?;
        if wanted == current {
            return Ok(());
        }

        let body: Bytes = if current == Compression::None {
            wanted.compress_with_level(&self.body, rules.compression_level).map_err(BatchError::from)?.into()
        } else {
            self.recompress(wanted, rules)?
        };

        let delta = body.len() as i64 - self.body.len() as i64;
        let bytes = HEADER_BYTES + body.len();
        self.header.batch_length =
            i32::try_from(i64::from(self.header.batch_length) + delta).map_err(|_| BatchError::TooLarge { bytes })?;
        self.header.attributes = self.header.attributes.with_compression(wanted);
        self.header.seal(&body);
        self.buffer_bytes = body.len();
        self.body = body;
        Ok(())
    }

    /// The body in another codec. It is converted record by record, so the decompressed batch need not fit in memory.
    fn recompress(&self, wanted: Compression, rules: &CheckRules) -> Result<Bytes, CheckError> {
        let header = &self.header;
        let mut builder = BatchBuilder::new().compression(wanted).compression_level(rules.compression_level);
        builder = builder.base_timestamp(header.base_timestamp);

        self.opened()?.each(|record| {
            let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            builder.push_at(record.offset_delta, timestamp, key, value, &record.headers);
            let bytes = builder.packed_size();
            if bytes > rules.message_bytes_max { Err(BatchError::TooLarge { bytes }) } else { Ok(true) }
        })?;

        Ok(builder.build()?.slice(HEADER_BYTES..))
    }
}

/// The checks that parse no record.
fn check_header(records: &Bytes, rules: &CheckRules) -> Result<BatchHeader, CheckError> {
    let header = check_frame(records, rules)?;
    check_checksum(records, &header)?;
    check_counts(&header)?;
    Ok(header)
}

fn check_frame(records: &Bytes, rules: &CheckRules) -> Result<BatchHeader, CheckError> {
    let header = BatchHeader::parse(records)?;
    let bytes = header.size();
    if records.len() < bytes {
        return Err(BatchError::Truncated { needed: bytes, available: records.len() }.into());
    }
    if records.len() > bytes {
        return Err(CheckError::NotOneBatch { bytes: records.len(), batch_bytes: bytes });
    }
    if bytes > rules.message_bytes_max {
        return Err(CheckError::TooLarge { bytes, bytes_max: rules.message_bytes_max });
    }

    if header.attributes.is_control() {
        return Err(CheckError::ControlBatch);
    }
    if header.base_offset.0 != 0 {
        return Err(CheckError::BaseOffset { base_offset: header.base_offset.0 });
    }

    if header.attributes.is_transactional() && !header.has_producer_id() {
        return Err(CheckError::NoProducer);
    }
    if header.has_producer_id() && header.base_sequence.0 < 0 {
        return Err(CheckError::NoSequence { producer_id: header.producer_id.0 });
    }
    Ok(header)
}
