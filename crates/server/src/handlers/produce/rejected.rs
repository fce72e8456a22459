//! A producer learns that a validated topic has rejected its transactional batch only after its coordinator has.

use stream_codec::Str;
use stream_codec::batch::BatchHeader;
use stream_metadata::features::are_transactions_enabled;
use stream_partition::TransactionProtocol;
use stream_types::ErrorCode;

use crate::broker::Broker;
use crate::partitions::AppendOutcome;
use crate::transactions::RejectedBatch;

/// A request's transactional batches for validated topics.
#[derive(Default)]
pub(super) struct ValidatedInTransaction {
    pub(super) transactional_id: Option<Str>,
    /// Each with its slot.
    pub(super) batches: Vec<(usize, BatchHeader)>,
}

impl ValidatedInTransaction {
    /// Reports the rejections among `outcomes`. One that the coordinator has not stored becomes a retriable error.
    pub(super) async fn report(self, broker: &Broker, version: i16, outcomes: &mut [AppendOutcome]) {
        let Some(id) = self.transactional_id.filter(|_| are_transactions_enabled(&broker.image())) else { return };
        let (mut last, mut is_stored) = (None, true);
        for (slot, header) in self.batches {
            let Some(outcome) = outcomes.get_mut(slot) else { continue };
            if !matches!(outcome.error, ErrorCode::InvalidRecord | ErrorCode::OutOfOrderSequenceNumber) {
                continue;
            }
            let batch = RejectedBatch {
                transactional_id: id.to_string(),
                producer_id: header.producer_id,
                producer_epoch: header.producer_epoch,
                error: outcome.error,
                is_version_2: TransactionProtocol::of_produce(version) == TransactionProtocol::Version2,
            };
            if is_stored && last.as_ref() != Some(&batch) {
                is_stored = broker.transactions.report_rejected(last.insert(batch)).await;
            }
            if !is_stored {
                let message = "the transaction coordinator is unavailable; retry".to_owned();
                *outcome = AppendOutcome::refused(ErrorCode::NotEnoughReplicas, message);
            }
        }
    }
}
