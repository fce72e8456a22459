//! What a batch's header says before the batch is checked.

use stream_codec::batch::{Batch, BatchHeader};
use stream_codec::compression::Compression;
use stream_codec::{RecordPart, Records};

/// Whether the first batch says so; that there is one batch, and a good one, is checked later.
pub(super) fn is_transactional(records: &Records) -> bool {
    const TRANSACTIONAL: u8 = 0x10;
    attributes(records) & TRANSACTIONAL != 0
}

pub(super) fn is_zstd(records: &Records) -> bool {
    const CODEC: u8 = 0x07;
    attributes(records) & CODEC == Compression::Zstd as u8
}

/// Whether the bits that were looked at are those that were sent.
pub(super) fn is_intact(records: &Records) -> bool {
    records.to_bytes().is_some_and(|bytes| Batch::parse_checked(&bytes).is_ok())
}

/// The lower byte of the first batch's attributes; 0 where there is none.
fn attributes(records: &Records) -> u8 {
    const ATTRIBUTES_LAST_BYTE: usize = 22;
    match records.parts.first() {
        Some(RecordPart::Bytes(bytes)) => bytes.get(ATTRIBUTES_LAST_BYTE).copied().unwrap_or(0),
        _ => 0,
    }
}

/// The header of the first batch, if an idempotent producer sent it.
pub(super) fn idempotent_header(records: &Records) -> Option<BatchHeader> {
    match records.parts.first() {
        Some(RecordPart::Bytes(bytes)) => BatchHeader::parse(bytes).ok().filter(|header| header.has_producer_id()),
        _ => None,
    }
}
