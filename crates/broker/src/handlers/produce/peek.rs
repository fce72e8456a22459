//! What a batch's header says before the batch is checked.

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchHeader};
use stream_codec::compression::Compression;

/// Whether the first batch says so; that there is one batch, and a good one, is checked later.
pub(super) fn is_transactional(records: &Bytes) -> bool {
    const TRANSACTIONAL: u8 = 0x10;
    attributes(records) & TRANSACTIONAL != 0
}

pub(super) fn is_zstd(records: &Bytes) -> bool {
    const CODEC: u8 = 0x07;
    attributes(records) & CODEC == Compression::Zstd as u8
}

/// Whether the bits that were looked at are those that were sent.
pub(super) fn is_intact(records: &Bytes) -> bool {
    Batch::parse_checked(records).is_ok()
}

/// The lower byte of the first batch's attributes; 0 where there is none.
fn attributes(records: &Bytes) -> u8 {
    const ATTRIBUTES_LAST_BYTE: usize = 22;
    records.get(ATTRIBUTES_LAST_BYTE).copied().unwrap_or(0)
}

/// The header of the first batch, if an idempotent producer sent it.
pub(super) fn idempotent_header(records: &Bytes) -> Option<BatchHeader> {
    BatchHeader::parse(records).ok().filter(|header| header.has_producer_id())
}
