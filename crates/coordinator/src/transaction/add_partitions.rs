//! AddPartitionsToTxn and AddOffsetsToTxn, and the verification that a partition's leader asks for (KIP-890).

use stream_codec::Str;
use stream_types::{ErrorCode, Now, limits};

use super::{AddPartitions, LAST_CLIENT_EPOCH, Transaction, Transactions, TxnState, TxnStep};
use crate::TxnProducer;

/// What the prepare record can take more than the record that added the last partition (bytes).
const PREPARE_EXTRA_BYTES: usize = 32;

impl<Token> Transactions<Token> {
    pub(super) fn add_partitions(
        &mut self,
        now: Now,
        add: &AddPartitions,
        step: &mut TxnStep<Token>,
    ) -> Result<(), ErrorCode> {
        let id = &add.transactional_id;
        let current = self.writable(id, add.producer)?;
        let begins = current.state != TxnState::Ongoing;
        if begins || !add.partitions.iter().all(|partition| current.partitions.contains(partition)) {
            let mut transaction = current.opened(now, add.connection.is_none());
            transaction.partitions.extend(add.partitions.iter().cloned());
            let record = transaction.to_record(id);
            // Open transactions have room of their own, so that a shard that is full of ids still serves them.
            let stored_bytes = self.stored_bytes - current.memory_bytes(id) + transaction.memory_bytes(id);
            if record.size() + PREPARE_EXTRA_BYTES > self.record_bytes_max
                || stored_bytes > limits::TRANSACTIONS_BYTES_PER_PARTITION_MAX
            {
                return Err(ErrorCode::PolicyViolation);
            }
            step.records.push(record);
            if begins {
                self.schedule_timeout(now, id, &transaction);
            }
        }
        let entry = self.ids.get_mut(id).expect("it was just found");
        // The producer has received its epoch. A late InitProducerId must not erase the outcome of this transaction.
        entry.bumped_from = None;
        entry.end_guard.added(add.connection, begins.then_some(now.monotonic));
        Ok(())
    }

    pub(super) fn verify(&self, verify: &AddPartitions) -> Result<Vec<bool>, ErrorCode> {
        let transaction = self.writable(&verify.transactional_id, verify.producer)?;
        let is_added = |partition| transaction.state == TxnState::Ongoing && transaction.partitions.contains(partition);
        Ok(verify.partitions.iter().map(is_added).collect())
    }

    /// The state of the id, if this producer may write now.
    pub(super) fn writable(&self, id: &Str, producer: TxnProducer) -> Result<&Transaction, ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let transaction = &self.ids.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?.transaction;
        let successor = transaction.successor();
        if producer.id != successor.id && producer.id != transaction.producer.id {
            Err(ErrorCode::InvalidProducerIdMapping)
        } else if producer != successor || successor.epoch > LAST_CLIENT_EPOCH {
            Err(ErrorCode::ProducerFenced)
        } else if transaction.state.is_prepared() {
            Err(ErrorCode::ConcurrentTransactions)
        } else {
            Ok(transaction)
        }
    }
}

impl Transaction {
    /// With a transaction open, which begins now unless there is one.
    pub(super) fn opened(&self, now: Now, bumps_epoch: bool) -> Transaction {
        let started = if self.state == TxnState::Ongoing { self.started } else { now.wall };
        let rejection = self.rejection.opened();
        Transaction { state: TxnState::Ongoing, bumps_epoch, rejection, started, updated: now.wall, ..self.clone() }
    }
}
