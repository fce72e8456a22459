//! Validation of a batch's bytes: that they are what the header says.

use super::varint::Cursor;
use super::{BatchError, BatchHeader, HEADER_BYTES, marks_dead_letter, walk};
use crate::batch::header::CHECKSUMMED_AT;
use crate::compression::Compression;

/// What a walk over the records of a body found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BodyFacts {
    /// Largest timestamp of the records (milliseconds), -1 if there is no record.
    pub max_timestamp: i64,
    /// Smallest timestamp of the records (milliseconds), `i64::MAX` if there is no record.
    pub min_timestamp: i64,
    /// Index of the first record without a key, if there is one.
    pub first_keyless: Option<i32>,
    /// Size of the largest record, after the length that it begins with (bytes).
    pub record_bytes_max: usize,
    /// Whether a record has a header that [marks a dead letter](marks_dead_letter).
    pub has_dead_letters: bool,
}

/// CRC-32C, the checksum of batches and of snapshot files.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// The CRC-32C of the bytes that have `checksum`, followed by `bytes`.
pub fn crc32c_append(checksum: u32, bytes: &[u8]) -> u32 {
    let mut digest = crc_fast::Digest::new_with_init_state(crc_fast::CrcAlgorithm::Crc32Iscsi, (!checksum).into());
    digest.update(bytes);
    digest.finalize() as u32
}

/// Checks that `batch`, a whole batch, has the checksum that its header says.
pub fn check_checksum(batch: &[u8], header: &BatchHeader) -> Result<(), BatchError> {
    let Some(checksummed) = batch.get(CHECKSUMMED_AT..header.size()) else {
        return Err(BatchError::Truncated { needed: header.size(), available: batch.len() });
    };
    let computed = crc32c(checksummed);
    if computed != header.crc {
        return Err(BatchError::ChecksumMismatch { stored: header.crc, computed });
    }
    Ok(())
}

/// Checks that a batch as a producer sends it has as many records as offsets, and at least one.
pub fn check_counts(header: &BatchHeader) -> Result<(), BatchError> {
    let counts_agree = header.last_offset_delta.checked_add(1) == Some(header.record_count);
    if header.record_count < 1 || !counts_agree {
        return Err(BatchError::InvalidCount {
            record_count: header.record_count,
            last_offset_delta: header.last_offset_delta,
        });
    }
    Ok(())
}

/// Walks the records of `batch`, a whole batch: each must have the lengths it says and the offset delta
/// that follows from its place, and nothing may be left after the last. A compressed body is opened in a
/// stream that may give `limit` bytes, of which nothing is kept.
pub fn check_body(batch: &[u8], header: &BatchHeader, limit: usize) -> Result<BodyFacts, BatchError> {
    let body = stored_body(batch, header)?;
    match header.attributes.compression()? {
        Compression::None => check_records(body, header),
        compression => compression.stream(body, limit, |source| walk::check_stream(source, header))?,
    }
}

/// As [`check_body`], if that takes next to no time: a compressed body may open to `budget` bytes, which it
/// uses up. `None` if it is larger, or cannot be opened: [`check_body`] says why.
pub fn check_small_body(
    batch: &[u8],
    header: &BatchHeader,
    budget: &mut usize,
) -> Result<Option<BodyFacts>, BatchError> {
    let body = stored_body(batch, header)?;
    match header.attributes.compression()? {
        Compression::None => check_records(body, header).map(Some),
        compression => {
            let checked = compression.open_small(body, *budget, |records| {
                *budget -= records.len();
                check_records(records, header)
            });
            checked.transpose()
        }
    }
}

fn stored_body<'a>(batch: &'a [u8], header: &BatchHeader) -> Result<&'a [u8], BatchError> {
    let truncated = BatchError::Truncated { needed: header.size(), available: batch.len() };
    batch.get(HEADER_BYTES..header.size()).ok_or(truncated)
}

/// As [`check_body`], of records that are not compressed or have been decompressed.
pub fn check_records(body: &[u8], header: &BatchHeader) -> Result<BodyFacts, BatchError> {
    let mut cursor = Cursor::new(body);
    let mut facts = BodyFacts::default();
    for index in 0..header.record_count {
        let record = walk_record(&mut cursor).ok_or(BatchError::InvalidRecord { index, reason: MALFORMED })?;
        facts.note(header, index, &record)?;
    }
    if cursor.remaining() > 0 {
        return Err(BatchError::TrailingBytes { bytes: cursor.remaining() });
    }
    Ok(facts)
}

impl Default for BodyFacts {
    fn default() -> Self {
        BodyFacts {
            max_timestamp: -1,
            min_timestamp: i64::MAX,
            first_keyless: None,
            record_bytes_max: 0,
            has_dead_letters: false,
        }
    }
}

impl BodyFacts {
    /// Adds the record at `index`, if it is the one that belongs there.
    #[inline]
    pub(super) fn note(&mut self, header: &BatchHeader, index: i32, record: &Walked) -> Result<(), BatchError> {
        if record.offset_delta != index {
            return Err(BatchError::InvalidRecord { index, reason: "offset delta out of sequence" });
        }
        let timestamp = header.base_timestamp.saturating_add(record.timestamp_delta);
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.min_timestamp = self.min_timestamp.min(timestamp);
        self.record_bytes_max = self.record_bytes_max.max(record.bytes);
        self.has_dead_letters |= record.is_dead_letter;
        if !record.has_key && self.first_keyless.is_none() {
            self.first_keyless = Some(index);
        }
        Ok(())
    }
}

/// What is said of a record whose bytes are not one.
pub(super) const MALFORMED: &str = "malformed";

/// What is looked at of a record.
pub(super) struct Walked {
    pub(super) timestamp_delta: i64,
    pub(super) offset_delta: i32,
    pub(super) has_key: bool,
    pub(super) is_dead_letter: bool,
    /// Size after its length.
    pub(super) bytes: usize,
}

/// Passes over the record at the cursor; `None` if there is none that is whole.
#[inline]
pub(super) fn walk_record(cursor: &mut Cursor<'_>) -> Option<Walked> {
    let len = usize::try_from(cursor.varint()?).ok()?;
    if len > cursor.remaining() {
        return None;
    }
    let end = cursor.position() + len;
    cursor.byte()?;
    let timestamp_delta = cursor.varlong()?;
    let offset_delta = cursor.varint()?;
    let has_key = cursor.nullable()?.is_some();
    cursor.nullable()?;
    let header_count = cursor.varint()?;
    if header_count < 0 {
        return None;
    }
    let mut is_dead_letter = false;
    for _ in 0..header_count {
        let name = cursor.nullable()??;
        is_dead_letter |= marks_dead_letter(cursor.slice(name));
        cursor.nullable()?;
    }
    (cursor.position() == end).then_some(Walked { timestamp_delta, offset_delta, has_key, is_dead_letter, bytes: len })
}
