//! The headers by which a record claims to be a dead letter, and the stamp with which the broker records its writer.

use bytes::Bytes;

use super::RecordHeader;

/// The header that says who wrote a dead letter. Only a broker sets it.
pub const STAMP_HEADER: &str = "dead_letter.stamp";
/// The headers that name the target of a replay: that of validation, and that of share groups (KIP-1191).
const TARGET_HEADERS: [&str; 2] = ["dead_letter.topic", "__dlq.errors.topic"];
/// Above the length of these names, so that a name which is cut off here equals none of them.
pub(super) const NAME_BYTES_MAX: usize = 32;

/// Whether a record with a header of this name has to be stamped.
#[inline]
pub fn marks_dead_letter(name: &[u8]) -> bool {
    name == STAMP_HEADER.as_bytes() || TARGET_HEADERS.iter().any(|header| name == header.as_bytes())
}

/// Replaces every stamp in `headers` with this one, or with none.
pub fn set_stamp(headers: &mut Vec<RecordHeader>, stamp: Option<&Bytes>) {
    headers.retain(|header| header.key != STAMP_HEADER);

    // At the front, because readers recognize the dead letter of a share group by its last header.
    if let Some(stamp) = stamp {
        let key = Bytes::from_static(STAMP_HEADER.as_bytes());
        headers.insert(0, RecordHeader { key, value: Some(stamp.clone()) });
    }
}
