//! Transactional producers, and the markers that end their transactions.

use bytes::Bytes;
use stream_codec::batch::Marker;
use stream_types::{ProducerEpoch, ProducerId, WallMillis};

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
    /// The time in the coordinator's prepare record. It becomes the marker's timestamp, by which a restore finds the
    /// markers of one transaction. `None` if no coordinator has sent it, and after a load.
    pub decided_at: Option<WallMillis>,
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
    /// What the log stores of the marker.
    pub fn stored(self) -> Marker {
        let TxnMarker { producer, is_commit, coordinator_epoch, .. } = self;
        Marker { producer_id: producer.id, producer_epoch: producer.epoch, is_commit, coordinator_epoch }
    }

    /// The control batch.
    pub(crate) fn to_batch(self, now: WallMillis) -> Bytes {
        self.stored().to_batch(self.decided_at.unwrap_or(now))
    }

    pub(crate) fn loaded(Marker { producer_id, producer_epoch, is_commit, coordinator_epoch }: Marker) -> TxnMarker {
        TxnMarker {
            producer: TxnProducer { id: producer_id, epoch: producer_epoch },
            is_commit,
            coordinator_epoch,
            bumps_epoch: false,
            decided_at: None,
        }
    }
}
