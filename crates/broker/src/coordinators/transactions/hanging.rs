//! A hanging transaction must not commit with a later one of the same producer.
//!
//! A coordinator begins a transaction only after all markers of the previous one are committed. So once it has verified a partition for an
//! epoch, or commits in it, a transaction of a lower epoch that is still open there is hanging.

use stream_coordinator::{TxnMarker, TxnProducer};
use stream_log::OpenTransaction;
use stream_types::{ErrorCode, LeaderEpoch, ProducerEpoch, TopicPartition};

use super::Transactions;

impl Transactions {
    /// Aborts what hangs in a partition that the coordinator has just verified for `producer`. Returns false if that has to be retried.
    pub(super) async fn abort_hanging(&self, partition: &TopicPartition, producer: TxnProducer) -> bool {
        let Some(hanging) = self.open_before(partition, producer) else { return true };
        // With the new epoch, the marker cannot end the new transaction, however late it is appended.
        let marker = TxnMarker {
            producer,
            is_commit: false,
            coordinator_epoch: hanging.coordinator_epoch.max(0),
            bumps_epoch: true,
            decided_at: None,
        };
        let is_aborted = self.append_marker(partition, marker).await == ErrorCode::None;
        if is_aborted {
            self.incidents.hanging_aborted(self.context.clock.monotonic(), partition, hanging);
        }
        is_aborted
    }

    /// Turns a commit into an abort where the partition has only a hanging transaction of the producer. `bumps_epoch` must be known.
    pub(crate) fn excluding_hanging(&self, partition: &TopicPartition, marker: TxnMarker) -> TxnMarker {
        let epoch = ProducerEpoch(marker.producer.epoch.get().saturating_sub(marker.bumps_epoch.into()));
        if marker.is_commit
            && let Some(hanging) = self.open_before(partition, TxnProducer { epoch, ..marker.producer })
        {
            self.incidents.hanging_aborted(self.context.clock.monotonic(), partition, hanging);
            return TxnMarker { is_commit: false, ..marker };
        }
        marker
    }

    /// The producer's open transaction of a lower epoch, in a partition that this broker leads.
    fn open_before(&self, id: &TopicPartition, producer: TxnProducer) -> Option<OpenTransaction> {
        let partition = self.context.partitions.get(self.context.image().topic(&id.topic)?.id, id.partition)?;
        // A follower's log may be behind.
        partition.check_leader_epoch(LeaderEpoch::NONE).ok()?;
        partition.reader()?.open_transaction_of(producer.id).filter(|open| open.producer_epoch < producer.epoch)
    }
}
