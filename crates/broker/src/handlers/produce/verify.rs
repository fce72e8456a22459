//! Transactional batches on their way to the log. The partition decides each step; this asks the coordinator.

use std::sync::Arc;

use stream_coordinator::TxnProducer;
use stream_log::{CheckedBatch, VerificationGuard};
use stream_metadata::features::are_transactions_enabled;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_partition::{TransactionProtocol, Verification};
use stream_types::ErrorCode;

use super::Submission;
use crate::coordinators::transactions;
use crate::handlers::transactional::DISABLED;
use crate::storage::partitions::{AppendOutcome, Partition};

/// How often the coordinator is asked when markers keep arriving meanwhile.
const ROUNDS_MAX: usize = 3;

/// A batch that waits for its coordinator.
pub(super) struct Unverified {
    slot: usize,
    partition: Arc<Partition>,
    batch: CheckedBatch,
    guard: VerificationGuard,
}

impl Unverified {
    fn producer(&self) -> TxnProducer {
        TxnProducer { id: self.batch.header().producer_id, epoch: self.batch.header().producer_epoch }
    }
}

impl Submission {
    /// Queues a transactional batch, rejects it, or keeps it for [`Submission::verify`].
    pub(super) fn begin_verification(&mut self, slot: usize, partition: Arc<Partition>, batch: CheckedBatch) {
        if let Err(outcome) = self.may_transact(&partition, &batch) {
            return self.reject(slot, &partition, Some(*batch.header()), outcome);
        }
        let step = partition.begin_verification(batch.header(), TransactionProtocol::of_produce(self.version));
        self.take_step(slot, partition, batch, step);
    }

    /// Asks the coordinator about all batches that wait for it, with one request.
    pub(super) async fn verify(&mut self) {
        let protocol = TransactionProtocol::of_produce(self.version);
        let mode = match protocol {
            TransactionProtocol::Original | TransactionProtocol::Abortable => transactions::Verification::Verify,
            TransactionProtocol::Version2 => transactions::Verification::Add,
        };
        let id = self.transactional_id.clone().unwrap_or_default();
        for _ in 0..ROUNDS_MAX {
            let waiting = std::mem::take(&mut self.unverified);
            let Some(producer) = waiting.first().map(Unverified::producer) else { return };
            let partitions = waiting.iter().map(|unverified| unverified.partition.id.clone()).collect();
            let mut responses = self.broker.transactions.verify(&id, producer, partitions, mode).await.into_iter();
            for Unverified { slot, partition, batch, guard } in waiting {
                let response = responses.next().unwrap_or(ErrorCode::CoordinatorNotAvailable);
                let step = partition.end_verification(batch.header(), protocol, guard, response);
                self.take_step(slot, partition, batch, step);
            }
        }
        for Unverified { slot, partition, batch, .. } in std::mem::take(&mut self.unverified) {
            self.take_step(slot, partition, batch, Verification::Reject(ErrorCode::ConcurrentTransactions));
        }
    }

    fn may_transact(&self, partition: &Partition, batch: &CheckedBatch) -> Result<(), AppendOutcome> {
        let producer = TxnProducer { id: batch.header().producer_id, epoch: batch.header().producer_epoch };
        let (error, message) = if !are_transactions_enabled(&self.broker.image()) {
            // Producers do not retry this code.
            (ErrorCode::TransactionalIdAuthorizationFailed, DISABLED)
        } else if self.transactional_id.is_none() {
            (ErrorCode::TransactionalIdAuthorizationFailed, "transactional records need a transactional id")
        } else if partition.id.topic == SCHEMAS_TOPIC {
            (ErrorCode::InvalidRecord, "the schema registry's topic does not accept transactional records")
        } else if self.unverified.first().is_some_and(|first| first.producer() != producer) {
            (ErrorCode::InvalidProducerIdMapping, "the transactional records of one request must have one producer")
        } else {
            return Ok(());
        };
        Err(AppendOutcome::refused(error, message.to_owned()))
    }

    fn take_step(&mut self, slot: usize, partition: Arc<Partition>, mut batch: CheckedBatch, step: Verification) {
        match step {
            Verification::Append(guard) => {
                batch.set_guard(guard);
                self.queue(slot, partition, batch);
            }
            Verification::AskCoordinator(guard) => self.unverified.push(Unverified { slot, partition, batch, guard }),
            Verification::Reject(error) => {
                let outcome = AppendOutcome::refused(error, explain(error).map(str::to_owned));
                self.reject(slot, &partition, Some(*batch.header()), outcome);
            }
        }
    }
}

fn explain(error: ErrorCode) -> Option<&'static str> {
    match error {
        ErrorCode::InvalidTxnState | ErrorCode::TransactionAbortable => {
            Some("the partition is not part of an open transaction of this producer")
        }
        ErrorCode::NotEnoughReplicas => Some("the transaction coordinator could not verify the partition; retry"),
        _ => None,
    }
}
