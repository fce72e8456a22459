//! A transaction cannot commit after validation has rejected one of its batches.
//!
//! Some clients commit without looking at their sends. The transaction stays open, so that a client that has seen the error can abort it
//! and go on. If such a client keeps its epoch and skips the rejected sequences, its later transactions lose their batches too.

use stream_types::{ErrorCode, Now};

use super::{RejectBatch, RejectCause, Transaction, Transactions, TxnState, TxnStep};

/// Whether validation has rejected a batch in the producer's current epoch. The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rejection {
    None = 0,
    InOpenTransaction = 1,
    InEarlierTransaction = 2,
    /// In the previous epoch, whose commit was therefore refused.
    CommitRefused = 3,
}

impl Rejection {
    pub(super) fn from_stored(number: i8) -> Rejection {
        let known = [Rejection::InOpenTransaction, Rejection::InEarlierTransaction, Rejection::CommitRefused];
        known.into_iter().find(|rejection| *rejection as i8 == number).unwrap_or(Rejection::None)
    }

    /// Once a transaction is open. Its producer then no longer retries an earlier commit.
    pub(super) fn opened(self) -> Rejection {
        if self == Rejection::CommitRefused { Rejection::None } else { self }
    }

    /// After the end of the open transaction.
    pub(super) fn ended(self, bumps_epoch: bool) -> Rejection {
        if self == Rejection::None || bumps_epoch { Rejection::None } else { Rejection::InEarlierTransaction }
    }
}

impl<Token> Transactions<Token> {
    pub(super) fn reject_batch(
        &mut self,
        now: Now,
        reject: &RejectBatch,
        step: &mut TxnStep<Token>,
    ) -> Result<(), ErrorCode> {
        let id = &reject.transactional_id;
        let current = self.writable(id, reject.producer)?;
        let is_lost = match current.rejection {
            // Clients recover from a sequence error that a leader change has caused.
            Rejection::None | Rejection::CommitRefused => reject.cause == RejectCause::Validation,
            Rejection::InEarlierTransaction => true,
            Rejection::InOpenTransaction => return Ok(()),
        };
        let begins = current.state != TxnState::Ongoing;
        if !is_lost || (begins && !reject.may_begin) {
            return Ok(());
        }
        let transaction =
            Transaction { rejection: Rejection::InOpenTransaction, ..current.opened(now, reject.may_begin) };
        step.records.push(transaction.to_record(id));
        if begins {
            self.schedule_timeout(now, id, &transaction);
        }
        Ok(())
    }
}
