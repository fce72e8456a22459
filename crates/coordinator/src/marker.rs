//! Transactional producers, and the markers that end their transactions.

use bytes::Bytes;
use stream_codec::DecodeError;
use stream_codec::batch::BatchBuilder;
use stream_codec::stored::control::{ControlRecordTypeSchema, EndTxnMarker};
use stream_codec::stored::{decode_versioned, encode_versioned};
use stream_types::{ProducerEpoch, ProducerId, Sequence, WallMillis};

/// The control record types of markers.
const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// One incarnation of a transactional producer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TxnProducer {
    /// The producer id.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
}

/// The end of a transaction in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnMarker {
    /// Whose transaction ends.
    pub producer: TxnProducer,
    /// Commit or abort.
    pub is_commit: bool,
    /// The leader epoch of the transaction coordinator that sent the marker.
    pub coordinator_epoch: i32,
    /// Whether the marker's epoch is above that of its transaction (KIP-890). The log does not store this: `false` after a load.
    pub bumps_epoch: bool,
}

impl TxnProducer {
    /// No producer.
    pub const NONE: TxnProducer = TxnProducer::new(-1, -1);

    /// From the integers of a request or a record.
    pub const fn new(id: i64, epoch: i16) -> TxnProducer {
        TxnProducer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
    }
}

impl TxnMarker {
    /// The control batch that stores the marker.
    pub fn to_batch(&self, timestamp: WallMillis) -> Bytes {
        let key = ControlRecordTypeSchema { r#type: if self.is_commit { COMMIT } else { ABORT } };
        let key = encode_versioned(&key, 0).expect("an integer can be encoded");
        let value = EndTxnMarker { coordinator_epoch: self.coordinator_epoch };
        let value = encode_versioned(&value, 0).expect("an integer can be encoded");
        let builder = BatchBuilder::new().producer(self.producer.id, self.producer.epoch, Sequence::NONE);
        let mut builder = builder.transactional(true).control(true);
        builder.push(timestamp.0, Some(&key), Some(&value), &[]);
        builder.build().expect("so few bytes make a batch")
    }

    /// Reads a control record. `None` if it is not a marker.
    pub(crate) fn decode(producer: TxnProducer, key: Bytes, value: Bytes) -> Result<Option<TxnMarker>, DecodeError> {
        let is_commit = match decode_versioned::<ControlRecordTypeSchema>(key)?.r#type {
            ABORT => false,
            COMMIT => true,
            _ => return Ok(None),
        };
        let EndTxnMarker { coordinator_epoch } = decode_versioned(value)?;
        Ok(Some(TxnMarker { producer, is_commit, coordinator_epoch, bumps_epoch: false }))
    }
}
