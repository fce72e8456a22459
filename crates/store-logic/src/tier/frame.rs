//! What manifests, pages, indexes and states have in common.
//!
//! ```text
//! kind (4 letters), version i16 = 0, body, CRC-32C u32 of all that precedes
//! ```
//! Integers are big-endian. A list is an i32 count and its entries.

use bytes::{BufMut, Bytes};
use stream_codec::{DecodeError, Decoder};
use stream_log::EpochStart;
use stream_types::{LeaderEpoch, Offset};

use super::SegmentId;

const VERSION: i16 = 0;

/// Why an object cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FormatError {
    /// It is damaged or truncated.
    #[error("its checksum does not match")]
    Checksum,
    /// A later release wrote it.
    #[error("it has format version {0}, which this release cannot read")]
    Version(i16),
    /// It is intact, and has the content of another name.
    #[error("it has the content of another object")]
    WrongObject,
    /// Its content breaks the format.
    #[error("it is malformed: {0}")]
    Malformed(String),
}

impl From<DecodeError> for FormatError {
    fn from(error: DecodeError) -> FormatError {
        FormatError::Malformed(error.to_string())
    }
}

/// The object and its checksum.
pub(super) fn seal(kind: &[u8; 4], write_body: impl FnOnce(&mut Vec<u8>)) -> (Bytes, u32) {
    let mut out = kind.to_vec();
    out.put_i16(VERSION);
    write_body(&mut out);
    let checksum = stream_codec::batch::crc32c(&out);
    out.put_u32(checksum);
    (out.into(), checksum)
}

/// A decoder of the body, and the checksum.
pub(super) fn open(kind: &[u8; 4], object: &[u8]) -> Result<(Decoder, u32), FormatError> {
    let (content, stored) = object.split_last_chunk::<4>().ok_or(FormatError::Checksum)?;
    let checksum = stream_codec::batch::crc32c(content);
    if checksum != u32::from_be_bytes(*stored) || content.is_empty() {
        return Err(FormatError::Checksum);
    }
    let rest = content.strip_prefix(kind).ok_or(FormatError::WrongObject)?;
    let mut decoder = Decoder::new(Bytes::copy_from_slice(rest));
    match decoder.i16()? {
        VERSION => Ok((decoder, checksum)),
        other => Err(FormatError::Version(other)),
    }
}

pub(super) fn write_list<T>(out: &mut Vec<u8>, entries: &[T], mut write: impl FnMut(&mut Vec<u8>, &T)) {
    out.put_i32(i32::try_from(entries.len()).expect("a segment has fewer entries than bytes"));
    entries.iter().for_each(|entry| write(out, entry));
}

/// Allocates only for entries that are there.
pub(super) fn read_list<T>(
    decoder: &mut Decoder,
    mut read: impl FnMut(&mut Decoder) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut entries = Vec::new();
    for _ in 0..decoder.i32()? {
        entries.push(read(decoder)?);
    }
    Ok(entries)
}

pub(super) fn write_id(out: &mut Vec<u8>, id: &SegmentId) {
    out.put_i64(id.base.0);
    out.put_i64(id.end.0);
    out.put_i32(id.leader_epoch.0);
    out.put_i64(id.sequence);
}

pub(super) fn read_id(decoder: &mut Decoder) -> Result<SegmentId, DecodeError> {
    Ok(SegmentId {
        base: Offset(decoder.i64()?),
        end: Offset(decoder.i64()?),
        leader_epoch: LeaderEpoch(decoder.i32()?),
        sequence: decoder.i64()?,
    })
}

/// Opens an object whose body begins with its segment's id.
pub(super) fn open_of_segment(kind: &[u8; 4], object: &[u8], id: &SegmentId) -> Result<Decoder, FormatError> {
    let (mut decoder, _) = open(kind, object)?;
    if read_id(&mut decoder)? == *id { Ok(decoder) } else { Err(FormatError::WrongObject) }
}

pub(super) fn write_epoch(out: &mut Vec<u8>, entry: &EpochStart) {
    out.put_i32(entry.epoch.0);
    out.put_i64(entry.start_offset.0);
}

pub(super) fn read_epoch(decoder: &mut Decoder) -> Result<EpochStart, DecodeError> {
    Ok(EpochStart { epoch: LeaderEpoch(decoder.i32()?), start_offset: Offset(decoder.i64()?) })
}
