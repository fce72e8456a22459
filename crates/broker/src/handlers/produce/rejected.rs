//! A producer learns that its transactional batch is rejected, by validation or for its sequence, only after its coordinator has.

use stream_codec::Str;
use stream_codec::batch::BatchHeader;
use stream_metadata::features::are_transactions_enabled;
use stream_partition::TransactionProtocol;
use stream_types::ErrorCode;

use super::Submission;
use crate::broker::Broker;
use crate::coordinators::transactions::RejectedBatch;
use crate::storage::partitions::AppendOutcome;

/// Reports the rejections of one request.
struct RejectionReporter {
    transactional_id: Option<Str>,
    version: i16,
    /// The last report, and whether the coordinator has stored it.
    last: Option<(RejectedBatch, bool)>,
}

impl RejectionReporter {
    /// A rejection that the coordinator has not stored becomes a retriable error.
    async fn report(&mut self, broker: &Broker, header: &BatchHeader, outcome: &mut AppendOutcome) {
        let Some(id) = self.transactional_id.as_ref().filter(|_| are_transactions_enabled(&broker.image())) else {
            return;
        };
        let batch = RejectedBatch {
            transactional_id: id.to_string(),
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            error: outcome.error,
            is_version_2: TransactionProtocol::of_produce(self.version) == TransactionProtocol::Version2,
        };
        let is_stored = match &self.last {
            Some((last, is_stored)) if *last == batch || !is_stored => *is_stored,
            _ => broker.transactions.report_rejected(&batch).await,
        };
        self.last = Some((batch, is_stored));
        if !is_stored {
            let message = "the transaction coordinator is unavailable; retry".to_owned();
            *outcome = AppendOutcome::refused(ErrorCode::NotEnoughReplicas, message);
        }
    }
}

/// A request's transactional batches, each with its slot.
pub(super) struct TransactionalBatches {
    reporter: RejectionReporter,
    batches: Vec<(usize, BatchHeader)>,
}

impl TransactionalBatches {
    /// A producer that has skipped the sequences of a rejected batch loses all its later ones.
    pub(super) async fn report_sequence_errors(mut self, broker: &Broker, outcomes: &mut [AppendOutcome]) {
        for (slot, header) in &self.batches {
            if let Some(outcome) = outcomes.get_mut(*slot)
                && matches!(outcome.error, ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
            {
                self.reporter.report(broker, header, outcome).await;
            }
        }
    }
}

impl Submission {
    /// Rejects the batches that validation has refused.
    pub(super) async fn reject_refused(&mut self) {
        let mut reporter = self.reporter();
        for (slot, partition, header, mut outcome) in std::mem::take(&mut self.refused) {
            if header.attributes.is_transactional() && outcome.error == ErrorCode::InvalidRecord {
                reporter.report(&self.broker, &header, &mut outcome).await;
            }
            self.reject(slot, &partition, Some(header), outcome);
        }
    }

    /// `None` if the request has none.
    pub(super) fn take_transactional(&mut self) -> Option<Box<TransactionalBatches>> {
        let batches = std::mem::take(&mut self.transactional);
        (!batches.is_empty()).then(|| Box::new(TransactionalBatches { reporter: self.reporter(), batches }))
    }

    fn reporter(&self) -> RejectionReporter {
        RejectionReporter { transactional_id: self.transactional_id.clone(), version: self.version, last: None }
    }
}
