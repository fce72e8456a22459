//! `.index` objects: all that a reader needs beside a segment's batches.
//!
//! No batch comes before the first entry, and every release takes any negative timestamp there for none. So that field
//! has room for the segment's retention timestamp T, as -2 - T.

use bytes::{BufMut, Bytes};
use stream_codec::batch::BatchHeader;
use stream_log::{AbortedTransaction, EpochStart};
use stream_types::{Offset, ProducerId};

use super::frame::{self, FormatError};
use super::{RemoteSegment, SegmentId};

const KIND: &[u8; 4] = b"HZTI";
/// The least distance between two entries. A shorter ranged read would take just as long.
const INTERVAL_BYTES: u64 = 64 * 1024;

/// A batch in a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IndexEntry {
    /// Its base offset.
    pub offset: Offset,
    /// Where it begins in the object.
    pub position: u64,
    /// The largest timestamp of the batches before it, or -1.
    pub max_timestamp_before: i64,
}

/// The index of a remote segment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SegmentIndex {
    /// The first batch, and one about every 64 KiB.
    pub entries: Vec<IndexEntry>,
    /// Every aborted transaction that overlaps the segment, also if its marker is in a later one.
    pub aborted: Vec<AbortedTransaction>,
    /// The leader epochs of its batches.
    pub epochs: Vec<EpochStart>,
    /// The manifest's, if it is not the largest timestamp of the batches. A lost manifest is rebuilt with it.
    pub retention_timestamp: Option<i64>,
}

impl SegmentIndex {
    /// The position of a batch at or before the one that holds `offset`.
    pub fn position_of(&self, offset: Offset) -> u64 {
        self.last_position(|entry| entry.offset <= offset)
    }

    /// The position of a batch at or before the first one with a timestamp of at least `timestamp`.
    pub fn position_of_time(&self, timestamp: i64) -> u64 {
        self.last_position(|entry| entry.max_timestamp_before < timestamp)
    }

    /// The object.
    pub fn encode(&self, id: &SegmentId) -> Bytes {
        let write_body = |out: &mut Vec<u8>| {
            frame::write_id(out, id);
            frame::write_list(out, &self.entries, |out, entry| {
                out.put_i64(entry.offset.0);
                out.put_u64(entry.position);
                match self.retention_timestamp {
                    Some(time @ 0..) if entry.position == 0 => out.put_i64((-2i64).saturating_sub(time)),
                    _ => out.put_i64(entry.max_timestamp_before),
                }
            });
            frame::write_list(out, &self.aborted, |out, aborted| {
                out.put_i64(aborted.producer_id.0);
                out.put_i64(aborted.first_offset.0);
                out.put_i64(aborted.last_offset.0);
            });
            frame::write_list(out, &self.epochs, frame::write_epoch);
        };
        frame::seal(KIND, write_body).0
    }

    /// Reads the index of the segment `id`.
    pub fn decode(object: &[u8], id: &SegmentId) -> Result<SegmentIndex, FormatError> {
        let mut decoder = frame::open_of_segment(KIND, object, id)?;

        let mut entries = frame::read_list(&mut decoder, |decoder| {
            let offset = Offset(decoder.i64()?);
            let position = decoder.i64()?.cast_unsigned();
            Ok(IndexEntry { offset, position, max_timestamp_before: decoder.i64()? })
        })?;
        let aborted = frame::read_list(&mut decoder, |decoder| {
            let producer_id = ProducerId(decoder.i64()?);
            let first_offset = Offset(decoder.i64()?);
            Ok(AbortedTransaction { producer_id, first_offset, last_offset: Offset(decoder.i64()?) })
        })?;
        let epochs = frame::read_list(&mut decoder, frame::read_epoch)?;
        decoder.end()?;

        // Lookups are binary searches, which need this order.
        if !entries.is_sorted_by(|a, b| a.offset < b.offset && a.position < b.position) {
            return Err(FormatError::Malformed("its entries are out of order".to_owned()));
        }

        let first = entries.first_mut().filter(|first| first.max_timestamp_before < -1);
        let retention_timestamp = first.map(|first| -2 - std::mem::replace(&mut first.max_timestamp_before, -1));
        Ok(SegmentIndex { entries, aborted, epochs, retention_timestamp })
    }

    /// Takes what the batches do not say of the `segment`.
    pub(super) fn describe(&mut self, segment: &RemoteSegment) {
        let is_other = segment.retention_timestamp != segment.max_timestamp;
        self.retention_timestamp = is_other.then_some(segment.retention_timestamp);
    }

    /// Adds the segment's next batch.
    pub fn add(&mut self, header: &BatchHeader, position: u64, max_timestamp_before: i64) {
        if self.entries.last().is_none_or(|last| position - last.position >= INTERVAL_BYTES) {
            self.entries.push(IndexEntry { offset: header.base_offset, position, max_timestamp_before });
        }

        let epoch = header.partition_leader_epoch;
        if self.epochs.last().is_none_or(|last| last.epoch != epoch) {
            self.epochs.push(EpochStart { epoch, start_offset: header.base_offset });
        }
    }

    fn last_position(&self, is_before: impl FnMut(&IndexEntry) -> bool) -> u64 {
        self.entries[..self.entries.partition_point(is_before)].last().map_or(0, |entry| entry.position)
    }
}
