//! Verifying a transactional batch before it is appended (KIP-890), and aborting abandoned transactions.
//!
//! 1. [`Replica::begin_verification`] takes a guard.
//! 2. If the transaction is not open here yet, the caller asks its coordinator and passes the response to [`Replica::end_verification`].
//! 3. The batch is appended with the guard. The log rejects it if a marker of the producer came in between.
//!
//! The caller reports every error to [`Replica::rejected`], so that the producer's next batch does not overtake a retry.

use stream_codec::batch::{BatchHeader, Marker};
use stream_log::{OpenTransaction, VerificationGuard};
use stream_types::{ErrorCode, LeaderEpoch};

use crate::replica::Replica;

/// The transaction protocol that a Produce request's version implies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionProtocol {
    /// Before version 11: the producer has added the partition to its transaction.
    Original,
    /// Version 11: the same, and it understands TRANSACTION_ABORTABLE.
    Abortable,
    /// From version 12: the broker adds the partition, and every transaction has its own epoch.
    Version2,
}

impl TransactionProtocol {
    /// The protocol of a Produce version.
    pub fn of_produce(version: i16) -> TransactionProtocol {
        match version {
            ..=10 => TransactionProtocol::Original,
            11 => TransactionProtocol::Abortable,
            12.. => TransactionProtocol::Version2,
        }
    }
}

/// The next step of a verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verification {
    /// Append the batch with this guard.
    Append(VerificationGuard),
    /// Have the coordinator verify or add the partition.
    AskCoordinator(VerificationGuard),
    /// Respond with this error.
    Reject(ErrorCode),
}

impl<Token> Replica<Token> {
    /// The first step for a transactional batch.
    pub fn begin_verification(&self, header: &BatchHeader, protocol: TransactionProtocol) -> Verification {
        let leader_epoch = self.leader_epoch();
        let Some(reader) = self.reader().filter(|_| leader_epoch != LeaderEpoch::NONE) else {
            return Verification::Reject(ErrorCode::NotLeaderOrFollower);
        };
        match reader.verification_guard(header, leader_epoch, protocol == TransactionProtocol::Version2) {
            Ok((guard, true)) => Verification::Append(guard),
            Ok((guard, false)) => Verification::AskCoordinator(guard),
            Err(_) => Verification::Reject(ErrorCode::InvalidProducerEpoch),
        }
    }

    /// The step after the coordinator's `response`.
    pub fn end_verification(
        &self,
        header: &BatchHeader,
        protocol: TransactionProtocol,
        guard: VerificationGuard,
        response: ErrorCode,
    ) -> Verification {
        let is_version_2 = protocol == TransactionProtocol::Version2;
        let is_void = || self.reader().is_some_and(|reader| !reader.is_guard_valid(header.producer_id, guard));
        Verification::Reject(match response {
            // The add may have waited for the previous transaction's marker. If that marker ended this one, the coordinator rejects the
            // retry.
            ErrorCode::None if is_version_2 && is_void() => return self.begin_verification(header, protocol),
            ErrorCode::None => return Verification::Append(guard),
            ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if protocol == TransactionProtocol::Original => ErrorCode::InvalidTxnState,
            ErrorCode::ConcurrentTransactions if is_version_2 => response,
            ErrorCode::TransactionAbortable | ErrorCode::InvalidTxnState | ErrorCode::InvalidProducerIdMapping => {
                response
            }
            // An empty or oversized transactional id.
            ErrorCode::InvalidRequest => response,
            // Clients do not expect a coordinator's errors from Produce. All of them retry this one.
            _ => ErrorCode::NotEnoughReplicas,
        })
    }

    /// The abort markers that this leader has to append once transactions are enabled.
    pub fn markers_for_abandoned(&self) -> Vec<Marker> {
        let Some(reader) = self.reader().filter(|_| self.is_leading()) else { return Vec::new() };
        let abort = |OpenTransaction { producer_id, producer_epoch, coordinator_epoch, .. }| Marker {
            producer_id,
            producer_epoch,
            is_commit: false,
            coordinator_epoch: coordinator_epoch.max(0),
        };
        reader.abandoned_transactions().into_iter().map(abort).collect()
    }
}

#[cfg(test)]
mod tests;
