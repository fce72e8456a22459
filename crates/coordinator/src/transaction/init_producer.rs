//! InitProducerId: a new epoch, which fences every earlier producer of the transactional id.

use std::collections::BTreeSet;

use stream_types::{ErrorCode, Now, ProducerEpoch, WallMillis, limits};

use super::{
    EndGuard, InitProducer, LAST_CLIENT_EPOCH, Rejection, Transaction, Transactions, TxnState, TxnStep, first_epoch,
};
use crate::TxnProducer;
use crate::event::{CoordinatorEvent, bounded};

impl<Token> Transactions<Token> {
    pub(super) fn init_producer(
        &mut self,
        now: Now,
        init: &InitProducer,
        step: &mut TxnStep<Token>,
    ) -> Result<TxnProducer, ErrorCode> {
        let id = &init.transactional_id;
        if id.is_empty() || id.len() > limits::TRANSACTIONAL_ID_BYTES_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        if !(1..=self.config.timeout_max_ms).contains(&init.timeout_ms) {
            return Err(ErrorCode::InvalidTransactionTimeout);
        }
        let spare = init.spare_id.map(first_epoch).ok_or(ErrorCode::CoordinatorLoadInProgress);
        let Some(entry) = self.ids.get_mut(id) else {
            let transaction = empty(now, init, spare?);
            if self.stored_bytes + transaction.memory_bytes(id) > limits::TRANSACTIONAL_IDS_BYTES_PER_PARTITION_MAX {
                return Err(ErrorCode::PolicyViolation);
            }
            step.records.push(transaction.to_record(id));
            return Ok(transaction.producer);
        };
        let Transaction { producer: current, previous_id, state, .. } = entry.transaction;
        let is_retry = init.producer.is_some() && init.producer == entry.bumped_from;
        // Unlike in Kafka, a fenced producer cannot abort the transaction of its successor.
        if !is_retry && init.producer.is_some_and(|producer| producer != entry.transaction.successor()) {
            return Err(ErrorCode::ProducerFenced);
        }
        // A producer that names itself only raises its own epoch.
        let fenced = (init.producer.is_none() && !entry.is_fenced).then(|| CoordinatorEvent::ProducerFenced {
            transactional_id: bounded(id),
            producer: current,
            had_open_transaction: state == TxnState::Ongoing,
        });
        if state == TxnState::Ongoing {
            entry.is_fenced = fenced.is_some();
            step.events.extend(fenced);
            self.abort(now, id, init.producer.is_some(), step);
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if state.is_prepared() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let producer = if is_retry && current.epoch <= LAST_CLIENT_EPOCH {
            current
        } else if current.epoch < LAST_CLIENT_EPOCH {
            TxnProducer { epoch: ProducerEpoch(current.epoch.get() + 1), ..current }
        } else {
            spare?
        };
        let previous_id = if producer.id == current.id { previous_id } else { Some(current.id) };
        step.events.extend(fenced);
        entry.is_fenced = false;
        entry.bumped_from = init.producer;
        if !is_retry {
            entry.end_guard = EndGuard::default();
        }
        step.records.push(Transaction { previous_id, ..empty(now, init, producer) }.to_record(id));
        Ok(producer)
    }
}

fn empty(now: Now, init: &InitProducer, producer: TxnProducer) -> Transaction {
    Transaction {
        producer,
        previous_id: None,
        next_id: None,
        timeout_ms: init.timeout_ms,
        state: TxnState::Empty,
        partitions: BTreeSet::new(),
        bumps_epoch: false,
        rejection: Rejection::None,
        started: WallMillis(-1),
        updated: now.wall,
    }
}
