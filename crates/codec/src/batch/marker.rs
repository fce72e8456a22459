//! Transaction markers: control batches with one record, which commit or abort a producer's open transaction (KIP-98).
//!
//! The key is a version and the type (0 abort, 1 commit), the value a version and the coordinator epoch. Later versions may add
//! fields at the end.

use bytes::Bytes;
use stream_types::{ProducerEpoch, ProducerId, Sequence, WallMillis};

use super::{Batch, BatchBuilder};

const ABORT: u8 = 0;
const COMMIT: u8 = 1;
/// A compressed marker that is larger is not read (bytes).
const BODY_BYTES_MAX: usize = 4096;

/// The end of a transaction in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Marker {
    /// The transaction's producer.
    pub producer_id: ProducerId,
    /// The producer's epoch from here on.
    pub producer_epoch: ProducerEpoch,
    /// Commit or abort.
    pub is_commit: bool,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// The marker in `batch`. `None` for other batches, and for a marker whose record compaction has removed.
    pub fn of(batch: &Batch) -> Option<Marker> {
        let header = batch.header();
        if !header.attributes.is_control() || !header.has_producer_id() {
            return None;
        }
        let record = batch.records(BODY_BYTES_MAX).ok()?.next()?.ok()?;
        let is_commit = match record.key?.get(2..4)? {
            [0, ABORT] => false,
            [0, COMMIT] => true,
            _ => return None,
        };
        let coordinator_epoch = i32::from_be_bytes(record.value?.get(2..6)?.try_into().ok()?);
        Some(Marker {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            is_commit,
            coordinator_epoch,
        })
    }

    /// The control batch, with the timestamp `now`.
    pub fn to_batch(self, now: WallMillis) -> Bytes {
        let key = [0, 0, 0, if self.is_commit { COMMIT } else { ABORT }];
        let value = [&[0, 0][..], &self.coordinator_epoch.to_be_bytes()].concat();
        let builder = BatchBuilder::new().transactional(true).control(true);
        let mut builder = builder.producer(self.producer_id, self.producer_epoch, Sequence::NONE);
        builder.push(now.0, Some(&key), Some(&value), &[]);
        builder.build().expect("one small uncompressed record makes a batch")
    }
}
