//! EndTxn, and the aborts that the coordinator decides itself.

use stream_codec::Str;
use stream_types::{ErrorCode, Now, ProducerEpoch};

use super::{EndGuard, EndTxn, LAST_CLIENT_EPOCH, Rejection, TimerKey, Transaction, Transactions, TxnState, TxnStep};
use crate::TxnProducer;

/// How a request's producer relates to the stored one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Sender {
    /// The current producer, with the protocol that keeps its epoch. A retry looks like a new request.
    Keeping,
    /// The current producer, with the protocol that bumps its epoch.
    Bumping,
    /// The producer before the bump that ended the last transaction.
    Retrying,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    /// Write the prepare record.
    Prepare,
    /// The transaction has this outcome already.
    Confirm,
    Reject(ErrorCode),
}

/// Every case of EndTxn.
fn action(state: TxnState, sender: Sender, is_commit: bool) -> Action {
    use Action::{Confirm, Prepare, Reject};
    use Sender::{Bumping, Keeping, Retrying};
    use TxnState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
    const COMMIT: bool = true;
    const ABORT: bool = false;
    const INVALID: Action = Reject(ErrorCode::InvalidTxnState);

    match (state, sender, is_commit) {
        (Ongoing, Keeping | Bumping, COMMIT | ABORT) => Prepare,
        (Empty | Ongoing, Retrying, COMMIT | ABORT) => Reject(ErrorCode::ProducerFenced),
        (Empty, Keeping, COMMIT | ABORT) => INVALID,
        (PrepareCommit | CompleteCommit, Keeping | Retrying, COMMIT) => Confirm,
        (PrepareCommit | CompleteCommit, Keeping | Retrying, ABORT) => INVALID,
        (PrepareAbort | CompleteAbort, Keeping | Retrying, COMMIT) => INVALID,
        (PrepareAbort | CompleteAbort, Keeping | Retrying, ABORT) => Confirm,
        // This ends the next transaction, which has no partitions.
        (PrepareCommit | PrepareAbort, Bumping, COMMIT | ABORT) => Reject(ErrorCode::ConcurrentTransactions),
        (Empty | CompleteCommit | CompleteAbort, Bumping, COMMIT) => INVALID,
        // The client cannot know whether its Produce added a partition. The bump fences one that is still on its way.
        (Empty | CompleteCommit | CompleteAbort, Bumping, ABORT) => Prepare,
    }
}

impl<Token> Transactions<Token> {
    pub(super) fn end(&mut self, now: Now, end: &EndTxn, step: &mut TxnStep<Token>) -> Result<TxnProducer, ErrorCode> {
        let id = &end.transactional_id;
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let entry = self.ids.get_mut(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        let current = &entry.transaction;
        let spare_id = end.spare_id.ok_or(ErrorCode::CoordinatorLoadInProgress);

        // The refusal has bumped the epoch. A retry still gets the same error, since the others are fatal to a client.
        let refusal = if end.bumps_epoch { ErrorCode::TransactionAbortable } else { ErrorCode::InvalidTxnState };
        if end.is_commit && current.rejection == Rejection::CommitRefused && current.follows(end.producer) {
            return Err(refusal);
        }

        match action(current.state, current.sender(end)?, end.is_commit) {
            Action::Reject(error) => Err(error),
            Action::Confirm if current.successor().epoch <= LAST_CLIENT_EPOCH => Ok(current.successor()),
            Action::Confirm if current.state.is_prepared() => Err(ErrorCode::ConcurrentTransactions),
            // The coordinator's own abort took the last epoch, and had no producer id at hand.
            Action::Confirm => {
                let rotated = Transaction { next_id: Some(spare_id?), ..current.clone() }.completed(now);
                step.records.push(rotated.to_record(id));
                Ok(rotated.producer)
            }
            Action::Prepare if !end.bumps_epoch && !entry.end_guard.admit(end) => {
                Err(ErrorCode::ConcurrentTransactions)
            }
            Action::Prepare if end.is_commit && current.rejection == Rejection::InOpenTransaction => {
                let prepared = Transaction { rejection: Rejection::CommitRefused, ..self.begin_abort(now, id, true) };
                self.prepare(now, id, &prepared, step);
                Err(refusal)
            }
            Action::Prepare => {
                let mut prepared = current.prepared(now, end.is_commit, end.bumps_epoch);
                if prepared.producer.epoch > LAST_CLIENT_EPOCH {
                    prepared.next_id = Some(spare_id?);
                }
                if prepared.bumps_epoch {
                    (entry.bumped_from, entry.end_guard) = (Some(current.producer), EndGuard::default());
                }
                self.prepare(now, id, &prepared, step);
                Ok(prepared.successor())
            }
        }
    }

    /// Aborts the open transaction and bumps the epoch. `may_resume`: its producer may ask for the new epoch (KIP-360).
    pub(super) fn abort(&mut self, now: Now, id: &Str, may_resume: bool, step: &mut TxnStep<Token>) {
        let prepared = self.begin_abort(now, id, may_resume);
        self.prepare(now, id, &prepared, step);
    }

    /// Returns the state that [`Transactions::abort`] writes.
    fn begin_abort(&mut self, now: Now, id: &Str, may_resume: bool) -> Transaction {
        let entry = self.ids.get_mut(id).expect("an open transaction has an entry");
        assert_eq!(entry.transaction.state, TxnState::Ongoing);
        entry.bumped_from = may_resume.then_some(entry.transaction.producer);
        entry.end_guard = EndGuard::default();
        entry.transaction.prepared(now, false, true)
    }

    fn prepare(&mut self, now: Now, id: &Str, prepared: &Transaction, step: &mut TxnStep<Token>) {
        self.timers.cancel(TimerKey::Timeout(id.clone()));
        if prepared.partitions.is_empty() {
            step.records.push(prepared.completed(now).to_record(id));
        } else {
            step.records.push(prepared.to_record(id));
            self.begin_completion(id, prepared, step);
        }
    }
}

impl Transaction {
    fn sender(&self, end: &EndTxn) -> Result<Sender, ErrorCode> {
        let TxnProducer { id, epoch } = end.producer;
        if end.producer == self.successor() && epoch <= LAST_CLIENT_EPOCH {
            Ok(if end.bumps_epoch { Sender::Bumping } else { Sender::Keeping })
        } else if end.bumps_epoch && self.bumps_epoch && self.follows(end.producer) {
            Ok(Sender::Retrying)
        } else if id == self.producer.id {
            Err(ErrorCode::ProducerFenced)
        } else {
            Err(ErrorCode::InvalidProducerIdMapping)
        }
    }

    /// Whether the stored producer is the next one after `earlier`.
    fn follows(&self, earlier: TxnProducer) -> bool {
        let TxnProducer { id, epoch } = earlier;
        let was_bumped = id == self.producer.id && epoch.get().checked_add(1) == Some(self.producer.epoch.get());
        let was_rotated = Some(id) == self.previous_id && epoch == LAST_CLIENT_EPOCH && self.producer.epoch.get() == 0;
        was_bumped || was_rotated
    }

    fn prepared(&self, now: Now, is_commit: bool, bumps_epoch: bool) -> Transaction {
        // Only a log that Kafka wrote can have an open transaction in the last epoch.
        let bumped = self.producer.epoch.get().checked_add(1).filter(|_| bumps_epoch);
        Transaction {
            producer: TxnProducer { epoch: bumped.map_or(self.producer.epoch, ProducerEpoch), ..self.producer },
            state: if is_commit { TxnState::PrepareCommit } else { TxnState::PrepareAbort },
            bumps_epoch: bumped.is_some(),
            rejection: self.rejection.ended(bumped.is_some()),
            started: if self.state == TxnState::Ongoing { self.started } else { now.wall },
            updated: now.wall,
            ..self.clone()
        }
    }
}
