//! Comparing a batch with its copy, and the batches that a mirror makes itself.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_codec::batch::{Batch, BatchHeader, BatchIter, Marker};
use stream_log::{LogReader, ReadBound, ReadError};
use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

/// A larger batch is not decompressed to look for schema ids.
const SAMPLE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A higher number is more likely the beginning of another binary format.
const SCHEMA_ID_MAX: i32 = 10_000_000;

/// What identifies a batch in both clusters. Its leader epoch differs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BatchSummary {
    offsets: (Offset, Offset),
    producer: (ProducerId, ProducerEpoch, Sequence),
    /// Unless compaction has changed the batch.
    crc: Option<u32>,
    /// Also of a batch that lacks records. Without compaction that is because they were repeats, so its copy lacks them too.
    #[serde(default)]
    stored_crc: Option<u32>,
}

impl BatchSummary {
    /// `None` unless the batch has records, and begins below `end`: compaction has left nothing to compare then.
    pub fn of(header: &BatchHeader, end: Offset) -> Option<BatchSummary> {
        (header.record_count > 0 && header.base_offset < end).then(|| BatchSummary {
            offsets: (header.base_offset, header.last_offset()),
            producer: (header.producer_id, header.producer_epoch, header.base_sequence),
            crc: (has_all_records(header) && !header.attributes.has_delete_horizon()).then_some(header.crc),
            stored_crc: Some(header.crc),
        })
    }

    /// The batch with the last offset below `end`, if it is on this disk. Waits for the disk.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn before(log: &LogReader, end: Offset) -> Result<Option<BatchSummary>, ReadError> {
        if end <= log.local_start() {
            return Ok(None);
        }
        let batches = log.read_batches(end.plus(-1), 0, ReadBound::LogEnd)?;
        Ok(batches.first().and_then(|batch| BatchSummary::of(batch.header(), end)))
    }

    /// Whether both are known, and cannot be copies of one batch.
    pub fn differ(one: Option<BatchSummary>, other: Option<BatchSummary>) -> bool {
        one.zip(other).is_some_and(|(one, other)| {
            (one.offsets, one.producer) != (other.offsets, other.producer)
                || one.crc.zip(other.crc).is_some_and(|(a, b)| a != b)
        })
    }

    pub(crate) fn has_other_bytes(self, other: BatchSummary) -> bool {
        self.stored_crc.zip(other.stored_crc).is_some_and(|(one, other)| one != other)
    }
}

/// The ids in the key and the value of the first record, if those are in Confluent's framing. `None` if there is no record.
pub fn schema_ids(records: &Bytes) -> Option<Vec<i32>> {
    let mut batches = BatchIter::new(records.clone()).map_while(Result::ok);
    let batch = batches.find(|batch| batch.header().record_count > 0 && !batch.header().attributes.is_control())?;
    let record = batch.records(SAMPLE_BYTES_MAX).ok().and_then(|mut records| records.next()?.ok());
    let id = |payload: Bytes| match payload[..] {
        // A number of eight bytes begins with a zero too.
        [0, a, b, c, d, _, ..] if payload.len() != size_of::<i64>() => Some(i32::from_be_bytes([a, b, c, d])),
        _ => None,
    };
    let payloads = record.into_iter().flat_map(|record| [record.key, record.value]).flatten();
    Some(payloads.filter_map(id).filter(|id| (1..=SCHEMA_ID_MAX).contains(id)).collect())
}

pub(crate) fn has_all_records(header: &BatchHeader) -> bool {
    i64::from(header.record_count) > i64::from(header.last_offset_delta)
}

/// An empty batch that makes a log end at `end`. Unlike a change of the log start, it is replicated and committed.
pub fn placeholder(end: Offset) -> Batch {
    let marker =
        Marker { producer_id: ProducerId(0), producer_epoch: ProducerEpoch(0), is_commit: false, coordinator_epoch: 0 };
    parse(marker_at(marker, end.plus(-1), WallMillis(0)).header().to_placeholder().to_vec())
}

/// Markers that abort all open transactions, from the log's end on.
pub fn abort_markers(log: &LogReader, now: WallMillis) -> Vec<Batch> {
    let open = log.active_producers_up_to(0).into_iter();
    let markers = open.map(|producer| Marker {
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        is_commit: false,
        coordinator_epoch: producer.coordinator_epoch.max(0),
    });
    markers.zip(log.log_end().get()..).map(|(marker, offset)| marker_at(marker, Offset(offset), now)).collect()
}

fn marker_at(marker: Marker, offset: Offset, now: WallMillis) -> Batch {
    let mut bytes = marker.to_batch(now).to_vec();
    bytes[..size_of::<i64>()].copy_from_slice(&offset.get().to_be_bytes());
    parse(bytes)
}

fn parse(bytes: Vec<u8>) -> Batch {
    Batch::parse(&Bytes::from(bytes)).expect("the batch was just built")
}
