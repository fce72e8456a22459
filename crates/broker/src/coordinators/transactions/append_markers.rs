//! Appends transaction markers to partitions that this broker leads.
//!
//! Markers skip validation and recompression, and may use the disk reserve: a full disk must not keep transactions open.

use std::pin::Pin;
use std::time::Duration;

use stream_coordinator::TxnMarker;
use stream_log::CheckedBatch;
use stream_metadata::features::are_transactions_enabled;
use stream_types::{ErrorCode, LeaderEpoch, TopicPartition};

use super::Transactions;
use crate::coordinators::internal_topics::{self, InternalTopic};
use crate::coordinators::shards::OFFSETS_TOPIC;
use crate::storage::partitions::Partition;

/// How long a marker's sender waits for it to be committed.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(30);

type Write = Pin<Box<dyn Future<Output = ErrorCode> + Send>>;

impl Transactions {
    /// Queues a marker at once. The future is ready when it is committed.
    ///
    /// INVALID_PRODUCER_EPOCH and TRANSACTION_COORDINATOR_FENCED say that the marker is stale. After any other error a coordinator
    /// retries. UNSUPPORTED_VERSION means that transactions are not enabled, as far as this broker knows.
    pub(crate) fn append_marker(
        &self,
        partition: &TopicPartition,
        marker: TxnMarker,
    ) -> impl Future<Output = ErrorCode> + Send + use<> {
        let submitted = self.submit_marker(partition, marker);
        async move {
            match submitted {
                Ok(committed) => committed.await,
                Err(error) => error,
            }
        }
    }

    /// As [`Transactions::append_marker`], for a caller that has to know whether the marker may be in the log.
    ///
    /// # Errors
    /// If it was refused at once.
    pub(crate) fn submit_marker(
        &self,
        partition: &TopicPartition,
        marker: TxnMarker,
    ) -> Result<impl Future<Output = ErrorCode> + Send + use<>, ErrorCode> {
        let write = self.begin_marker(partition, marker)?;
        let deadline = self.context.clock.deadline(COMMIT_WAIT_MAX);
        Ok(async move {
            let Some(write) = write else { return ErrorCode::None };
            tokio::time::timeout_at(deadline, write).await.unwrap_or(ErrorCode::RequestTimedOut)
        })
    }

    /// `None` if there is nothing to write.
    fn begin_marker(&self, id: &TopicPartition, marker: TxnMarker) -> Result<Option<Write>, ErrorCode> {
        let image = self.context.image();
        let topic = image.topic(&id.topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let partition = self.context.partition(topic, id.partition.get())?;
        partition.check_leader_epoch(LeaderEpoch::NONE)?;
        if !are_transactions_enabled(&image) {
            return Err(ErrorCode::UnsupportedVersion);
        }

        let TxnMarker { producer, bumps_epoch, decided_at, .. } = marker;
        if producer.id.get() < 0 || producer.epoch.get() < 0 {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if id.topic == OFFSETS_TOPIC {
            return Ok(Some(Box::pin(self.groups.write_marker(id.partition, marker))));
        }
        // A mirror's transactions are the source's, and end with its markers.
        if self.has_only_broker_records(&partition) || partition.is_mirror() {
            return Ok(None);
        }

        let timestamp = decided_at.unwrap_or_else(|| self.context.clock.wall());
        let committed =
            internal_topics::submit(&partition, CheckedBatch::marker(marker.stored(), bumps_epoch, timestamp));
        Ok(Some(Box::pin(async move { committed.await.err().unwrap_or(ErrorCode::None) })))
    }

    /// A producer can add such a partition to its transaction, but not write to it. Its readers do not expect markers.
    fn has_only_broker_records(&self, partition: &Partition) -> bool {
        let topic = &partition.id.topic;
        InternalTopic::named(&self.context, topic).is_some()
            && partition.reader().is_some_and(|reader| reader.oldest_open_transaction().is_none())
    }

    /// Writes abort markers for transactions that release f9cd4f0 accepted without a coordinator. A marker that fails is written again by
    /// the next call.
    pub(crate) fn abort_abandoned(&self) {
        if !are_transactions_enabled(&self.context.image()) {
            return;
        }
        for partition in self.context.partitions.all() {
            for marker in partition.markers_for_abandoned() {
                drop(internal_topics::submit(
                    &partition,
                    CheckedBatch::marker(marker, false, self.context.clock.wall()),
                ));
            }
        }
    }
}
