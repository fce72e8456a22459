//! The log's part in verifying a transactional batch (KIP-890).
//!
//! The coordinator confirms that the partition belongs to the transaction. If a marker is appended between that confirmation and the
//! batch, the batch would open a transaction that nobody ends. A guard is taken before the coordinator is asked, and is void once the
//! producer has a later marker. It is only an offset, so the log keeps nothing for verifications that are never completed.

use stream_codec::batch::BatchHeader;
use stream_types::{LeaderEpoch, Offset, ProducerId};

use super::Producers;
use crate::error::AppendError;
use crate::read::reader::LogReader;

/// Lets a transactional batch into the log, unless its transaction has ended meanwhile.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerificationGuard {
    /// The guard holds only in this leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The producer uses transaction version 2, where every transaction begins at sequence 0.
    pub(super) bumps_epoch: bool,
    log_end: Offset,
}

impl LogReader {
    /// A guard for a transactional batch, and whether its transaction is already open in this log.
    ///
    /// # Errors
    /// When the producer is fenced.
    pub fn verification_guard(
        &self,
        header: &BatchHeader,
        leader_epoch: LeaderEpoch,
        bumps_epoch: bool,
    ) -> Result<(VerificationGuard, bool), AppendError> {
        // Read first: a marker changes the producer before it moves the log's end.
        let guard = VerificationGuard { leader_epoch, bumps_epoch, log_end: self.log_end() };
        let producers = self.producers.lock();
        let Some(entry) = producers.get(header.producer_id) else { return Ok((guard, false)) };
        entry.check_epoch(header)?;
        let is_open = entry.transaction.is_some_and(|transaction| !transaction.is_abandoned);
        Ok((guard, is_open && entry.epoch == header.producer_epoch))
    }

    /// Whether no marker of the producer has voided the guard so far.
    pub fn is_guard_valid(&self, producer_id: ProducerId, guard: VerificationGuard) -> bool {
        self.producers.lock().is_guard_valid(producer_id, guard)
    }
}

impl Producers {
    /// Voids the guards that were taken before the marker at `offset`.
    pub(crate) fn void_guards(&mut self, producer_id: ProducerId, offset: Offset) {
        if self.entries.contains(producer_id) {
            self.entries.update(producer_id, |entry| entry.last_marker = offset);
        }
    }

    pub(super) fn is_guard_valid(&self, producer_id: ProducerId, guard: VerificationGuard) -> bool {
        let last_marker = self.get(producer_id).map_or(self.last_expired_marker, |entry| entry.last_marker);
        last_marker < guard.log_end
    }
}
