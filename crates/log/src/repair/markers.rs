//! Finds out whose transaction markers were among damaged bytes.
//!
//! A start and a survey must both ask here. An abort behind a hole is indexed only if the hole cannot have ended its
//! transaction, so a survey that knew more than the start would serve that transaction's records.

use std::ops::Range;

use stream_codec::batch::{BatchHeader, CHECKSUMMED_AT, EPOCH_AT, HEADER_BYTES, check_checksum};
use stream_disk::read_up_to;
use stream_types::{Offset, ProducerId, Sequence};

use crate::integrity::torn_write::SegmentFile;

/// No transaction marker is larger.
const MARKER_BYTES_MAX: usize = 128;

/// The producers of the markers in the damaged `bytes`, which stand for `offsets`. `None` if that cannot be told.
pub(crate) fn markers_in(segment: &SegmentFile, bytes: Range<u64>, offsets: Range<Offset>) -> Option<Vec<ProducerId>> {
    markers_by_headers(segment, bytes.clone(), offsets.clone()).or_else(|| lone_marker(segment, &bytes, &offsets))
}

/// `None` unless the headers account for every byte and offset, as they do when only records have changed.
fn markers_by_headers(segment: &SegmentFile, bytes: Range<u64>, offsets: Range<Offset>) -> Option<Vec<ProducerId>> {
    let (mut position, mut offset, mut markers) = (bytes.start, offsets.start, Vec::new());
    while position < bytes.end {
        let mut buffer = [0; MARKER_BYTES_MAX];
        let filled = read_up_to(&*segment.file, &mut buffer, position).ok()?;
        let header = BatchHeader::parse(&buffer[..filled]).ok()?;
        if header.base_offset != offset || i64::from(header.record_count) != i64::from(header.last_offset_delta) + 1 {
            return None;
        }
        // One changed bit cannot hide both signs.
        let has_no_sequence = header.attributes.is_transactional() && header.base_sequence == Sequence::NONE;
        if header.attributes.is_control() || has_no_sequence {
            markers.push(producer_of_marker(buffer.get(..header.size())?.to_vec())?);
        }
        (position, offset) = (position + header.size() as u64, header.next_offset());
    }
    (position == bytes.end && offset == offsets.end).then_some(markers)
}

/// The producer of a single marker whose offset, length, magic or counts have changed.
fn lone_marker(segment: &SegmentFile, bytes: &Range<u64>, offsets: &Range<Offset>) -> Option<Vec<ProducerId>> {
    const PLACEMENT_BYTES: usize = CHECKSUMMED_AT - size_of::<u32>();
    let size = usize::try_from(bytes.end - bytes.start).ok()?;
    if offsets.end != offsets.start.plus(1) || !(HEADER_BYTES..=MARKER_BYTES_MAX).contains(&size) {
        return None;
    }
    let mut batch = vec![0; size];
    read_up_to(&*segment.file, &mut batch, bytes.start).ok()?;

    // No checksum covers the offset, the length, the epoch and the magic byte, and only two of them matter here.
    let length = i32::try_from(size - EPOCH_AT).ok()?;
    batch[..PLACEMENT_BYTES].copy_from_slice(&[&[0; 8][..], &length.to_be_bytes(), &[0, 0, 0, 0, 2]].concat());
    Some(vec![producer_of_marker(batch)?])
}

/// Producer ids are close to each other, so a damaged one could name another open transaction. It counts only if the
/// checksum says which byte has changed.
fn producer_of_marker(mut bytes: Vec<u8>) -> Option<ProducerId> {
    for position in CHECKSUMMED_AT - size_of::<u32>()..bytes.len() {
        let found = bytes[position];
        for value in 0..=u8::MAX {
            bytes[position] = value;
            if let Some(original) = BatchHeader::parse(&bytes).ok().filter(|it| check_checksum(&bytes, it).is_ok()) {
                return original.attributes.is_control().then_some(original.producer_id);
            }
        }
        bytes[position] = found;
    }
    None
}
