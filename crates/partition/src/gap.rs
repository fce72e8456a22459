//! Batches that got a retriable error, and the batches that their producers had already sent behind them.
//!
//! An idempotent producer has several batches in flight, and the cause of an error can pass between two of them. If the log does not
//! know the producer, it would accept the second batch, and the first would be lost. If it does, it would return
//! OUT_OF_ORDER_SEQUENCE_NUMBER; clients then bump their epoch and resend what may already be stored. So the second batch gets a
//! retriable error too, and the producer retries both in order.
//!
//! A producer with limited retries gives up on a batch and goes on, without telling the broker. A timer cannot distinguish that from a
//! slow retry, but the order of requests can: a producer retries its oldest batch first ([`Gap::record_arrival`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::batch::BatchHeader;
use stream_log::{AppendError, Charge, MemoryBudget, Usage};
use stream_types::{ErrorCode, Monotonic, ProducerEpoch, ProducerId, Sequence};

use crate::append::Refusal;

/// How long a retry is awaited: longer than the next batch can wait for its dead letters, shorter than clients' delivery timeouts.
const RETRY_WAIT: Duration = Duration::from_secs(60);
/// Later batches that renew the wait. A producer has at most five batches in flight, and one of them is the missing one.
const RENEWALS_MAX: u8 = 4;
/// How often expired gaps are removed.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Producers whose rejected batches one table remembers.
pub(crate) const GAPS_MAX: usize = 10_000;
/// Gaps that a partition may have whatever the others take.
const GAPS_MIN: usize = 8;
/// The gaps of all partitions share this part of the memory budget.
const GAPS_PART: usize = 32;
/// A gap and its key, in a tree whose nodes are half full (bytes).
const GAP_BYTES: usize = 2 * size_of::<((ProducerId, ProducerEpoch), Gap)>();

/// The sequence numbers `first..end` of one producer, which it has to send again.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Gap {
    first: Sequence,
    end: Sequence,
    /// The error for later batches.
    error: ErrorCode,
    pub(crate) until: Monotonic,
    /// How many later batches have renewed `until` since the first one was last rejected.
    renewals: u8,
    last_arrival: Option<Arrival>,
}

/// Identifies a client connection of this broker process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionId(pub u64);

/// A batch that the broker has received, whatever became of it.
#[derive(Debug, Clone, Copy)]
struct Arrival {
    connection: ConnectionId,
    base_sequence: Sequence,
}

impl Gap {
    pub(crate) fn new(now: Monotonic, header: &BatchHeader, error: ErrorCode) -> Gap {
        Gap {
            first: header.base_sequence,
            end: header.last_sequence().plus(1),
            error,
            until: now.plus(RETRY_WAIT),
            renewals: 0,
            last_arrival: None,
        }
    }

    pub(crate) fn merge(&mut self, other: Gap) {
        if !is_after(other.first, self.first) {
            self.first = other.first;
            self.error = other.error;
            self.renewals = 0;
        }
        if is_after(other.end, self.end) {
            self.end = other.end;
        }
        self.until = self.until.max(other.until);
        self.last_arrival = other.last_arrival.or(self.last_arrival);
    }

    /// Stops waiting for the batches that the producer has given up. It must see every batch, in the order of its connection.
    pub(crate) fn record_arrival(&mut self, connection: ConnectionId, base_sequence: Sequence) {
        let Some(last) = self.last_arrival.replace(Arrival { connection, base_sequence }) else { return };

        // A sequence that does not rise begins a round of retries, so this is the oldest batch that the producer still has.
        // Two connections have no order: a request of a closed one can be read after its retry.
        let is_oldest = connection == last.connection && !is_after(base_sequence, last.base_sequence);
        if is_oldest && is_after(base_sequence, self.first) {
            // The log still checks the sequence, so a producer that it knows gets OUT_OF_ORDER_SEQUENCE_NUMBER, as from Kafka.
            self.first = base_sequence;
        }
    }

    /// Adds a batch that has to wait behind the missing one.
    fn add_later_batch(&mut self, now: Monotonic, header: &BatchHeader) {
        let end = header.last_sequence().plus(1);
        if !is_after(end, self.end) {
            return;
        }
        self.end = end;

        // Each batch in flight may have waited for its dead letters. More renewals would lock out a producer that keeps sending.
        if self.renewals < RENEWALS_MAX {
            self.renewals += 1;
            self.until = self.until.max(now.plus(RETRY_WAIT));
        }
    }
}

/// The gaps of one partition.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    gaps: BTreeMap<(ProducerId, ProducerEpoch), Gap>,
    next_sweep: Monotonic,
    /// The table was full. Until this time every producer that the log does not know must begin at sequence 0.
    overflow_until: Monotonic,
    /// Their memory, once the log is open.
    charge: Option<Charge>,
}

impl Gaps {
    pub(crate) fn share_memory(&mut self, budget: &Arc<MemoryBudget>) {
        self.charge = Some(budget.charge(Usage::RejectedBatches));
        self.update_charge();
    }

    /// Records that the replica has rejected a batch.
    pub(crate) fn note(&mut self, now: Monotonic, header: &BatchHeader, refusal: &Refusal) {
        let error = match refusal {
            Refusal::EarlierBatchRejected(error) => *error,
            Refusal::NotEnoughReplicas
            | Refusal::NotEnoughReplicasAfterAppend
            | Refusal::Switching
            | Refusal::Log(AppendError::TransactionEnded { .. }) => ErrorCode::NotEnoughReplicas,
            Refusal::Offline
            | Refusal::Log(
                AppendError::NoSpace(_)
                | AppendError::Offline { .. }
                | AppendError::Damaged { .. }
                | AppendError::LostTail { .. }
                | AppendError::SequencesUnknown { .. }
                | AppendError::OriginalGone
                | AppendError::TooManyProducers,
            ) => ErrorCode::KafkaStorageError,
            Refusal::NotOpen
            | Refusal::NotLeader
            | Refusal::Log(AppendError::OffsetGoesBack { .. } | AppendError::EpochGoesBack { .. }) => {
                ErrorCode::NotLeaderOrFollower
            }
            // Each is named, so that a new retriable error cannot end up here unnoticed.
            Refusal::Log(
                AppendError::OutOfOrderSequence { .. }
                | AppendError::NotARetry { .. }
                | AppendError::SequenceReused { .. }
                | AppendError::InvalidProducerEpoch { .. }
                | AppendError::CoordinatorFenced { .. }
                | AppendError::NotInTransaction { .. }
                | AppendError::TransactionOpen { .. }
                | AppendError::LargerThanSegment { .. }
                | AppendError::Batch(_),
            )
            | Refusal::Deleted
            | Refusal::Mirror => return,
        };
        self.insert(now, header, Gap::new(now, header, error));
    }

    /// Adds a gap of the producer of `header`.
    pub(crate) fn insert(&mut self, now: Monotonic, header: &BatchHeader, gap: Gap) {
        if !header.has_producer_id() || header.attributes.is_control() {
            return;
        }
        self.sweep(now);
        let has_room = self.has_room();
        match self.gaps.get_mut(&key(header)) {
            Some(known) => known.merge(gap),
            None if has_room => _ = self.gaps.insert(key(header), gap),
            None => self.overflow_until = gap.until,
        }
        self.update_charge();
    }

    /// A table grows only while it is smaller than what is left of the shared part, so that the largest stop first.
    fn has_room(&self) -> bool {
        let fits = |charge: &Charge| {
            let budget = charge.budget();
            charge.bytes() + budget.charged(Usage::RejectedBatches) < budget.bytes_max() / GAPS_PART
        };
        self.gaps.len() < GAPS_MIN || (self.gaps.len() < GAPS_MAX && self.charge.as_ref().is_none_or(fits))
    }

    fn update_charge(&mut self) {
        if let Some(charge) = &mut self.charge {
            charge.resize(self.gaps.len() * GAP_BYTES);
        }
    }

    /// See [`Gap::record_arrival`].
    pub(crate) fn record_arrival(&mut self, connection: ConnectionId, header: &BatchHeader) {
        if let Some(gap) = self.gaps.get_mut(&key(header)) {
            gap.record_arrival(connection, header.base_sequence);
        }
    }

    /// The batch was rejected for good, so later batches do not wait for it.
    pub(crate) fn abandon(&mut self, header: &BatchHeader) {
        if let Some(gap) = self.gaps.get_mut(&key(header)).filter(|gap| gap.first == header.base_sequence) {
            gap.first = header.last_sequence().plus(1);
        }
    }

    /// Checks a batch that is about to be appended. `next_sequence` is what the log expects, if it knows the producer.
    ///
    /// # Errors
    /// A retriable error if the batch would overtake a rejected one.
    pub(crate) fn check(
        &mut self,
        now: Monotonic,
        header: &BatchHeader,
        next_sequence: impl FnOnce() -> Option<Sequence>,
    ) -> Result<(), ErrorCode> {
        self.sweep(now);
        let Some(gap) = self.gaps.get_mut(&key(header)) else {
            let may_overtake =
                now < self.overflow_until && header.has_producer_id() && header.base_sequence != Sequence(0);
            return if may_overtake && next_sequence().is_none() { Err(ErrorCode::KafkaStorageError) } else { Ok(()) };
        };
        // A rejected batch may have been a duplicate, or another leader may have stored its retry.
        if let Some(next) = next_sequence().filter(|next| is_after(*next, gap.first)) {
            gap.first = next;
        }
        if !is_after(gap.end, gap.first) {
            self.gaps.remove(&key(header));
        } else if is_after(header.base_sequence, gap.first) {
            gap.add_later_batch(now, header);
            return Err(gap.error);
        } else if header.base_sequence == gap.first {
            gap.first = header.last_sequence().plus(1);
        }
        Ok(())
    }

    /// Removes the expired gaps.
    pub(crate) fn sweep(&mut self, now: Monotonic) {
        if now >= self.next_sweep {
            self.gaps.retain(|_, gap| gap.until > now);
            self.next_sweep = now.plus(SWEEP_INTERVAL);
            self.update_charge();
        }
    }
}

fn key(header: &BatchHeader) -> (ProducerId, ProducerEpoch) {
    (header.producer_id, header.producer_epoch)
}

fn is_after(one: Sequence, other: Sequence) -> bool {
    one.lead_over(other) > 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(producer_id: i64, sequence: i32) -> BatchHeader {
        let mut builder = stream_codec::batch::BatchBuilder::new().producer(
            ProducerId(producer_id),
            ProducerEpoch(0),
            Sequence(sequence),
        );
        builder.push(0, None, Some(b"v"), &[]);
        BatchHeader::parse(&builder.build().expect("a small record makes a batch")).expect("it was just made")
    }

    fn passes(gaps: &mut Gaps, seconds: u64, producer_id: i64, sequence: i32) -> bool {
        gaps.check(Monotonic::from_millis(seconds * 1000), &header(producer_id, sequence), || None).is_ok()
    }

    #[test]
    fn the_first_that_is_missing_is_remembered_of_each_producer() {
        let mut gaps = Gaps::default();
        let mut noted = |now: u64, producer_id: i64, sequence: i32| {
            gaps.note(Monotonic::from_millis(now), &header(producer_id, sequence), &Refusal::NotOpen);
            gaps.gaps.iter().map(|((id, _), gap)| (id.0, gap.first.0, gap.end.0)).collect::<Vec<_>>()
        };
        assert_eq!(noted(0, 7, i32::MAX), [(7, i32::MAX, 0)]);
        assert_eq!(noted(1, 7, 0), [(7, i32::MAX, 1)], "0 comes after the largest");
        assert_eq!(noted(2, 8, 5), [(7, i32::MAX, 1), (8, 5, 6)]);
        assert_eq!(noted(3, 7, i32::MAX - 1), [(7, i32::MAX - 1, 1), (8, 5, 6)]);
        assert_eq!(noted(60_002, 9, 1), [(7, i32::MAX - 1, 1), (9, 1, 2)], "the other was not retried");
        assert_eq!(noted(60_002, -1, -1).len(), 2, "no idempotent producer");
    }

    #[test]
    fn delayed_batches_do_not_overtake_and_a_producer_that_gave_up_continues() {
        let mut gaps = Gaps::default();
        gaps.note(Monotonic::default(), &header(7, 0), &Refusal::NotLeader);
        assert!(!passes(&mut gaps, 50, 7, 1));
        assert!(!passes(&mut gaps, 100, 7, 2));
        assert!(!passes(&mut gaps, 150, 7, 1));
        assert!(passes(&mut gaps, 160, 7, 1));
    }

    /// Which of these batches pass, each a connection and a sequence, after those of `rejected` found too few replicas.
    fn outcomes(rejected: &[(u64, i32)], later: &[(u64, i32)]) -> Vec<bool> {
        let mut gaps = Gaps::default();
        for &(connection, sequence) in rejected {
            gaps.record_arrival(ConnectionId(connection), &header(7, sequence));
            gaps.note(Monotonic::default(), &header(7, sequence), &Refusal::NotEnoughReplicas);
        }

        let mut outcomes = Vec::new();
        for &(connection, sequence) in later {
            gaps.record_arrival(ConnectionId(connection), &header(7, sequence));
            outcomes.push(passes(&mut gaps, 0, 7, sequence));
        }
        outcomes
    }

    #[test]
    fn a_round_of_retries_gives_up_the_batches_before_it() {
        assert_eq!(outcomes(&[(1, 0)], &[(1, 1), (1, 1), (1, 2)]), [false, true, true]);
        assert_eq!(outcomes(&[(1, 0), (1, 1), (1, 2)], &[(1, 1), (1, 2)]), [true, true]);
        assert_eq!(outcomes(&[(1, i32::MAX - 1), (1, i32::MAX)], &[(1, 0), (1, i32::MAX)]), [false, true]);
    }

    #[test]
    fn a_batch_that_is_still_retried_is_not_overtaken() {
        assert_eq!(outcomes(&[(1, 0), (1, 1), (1, 0)], &[(1, 1), (1, 0), (1, 1)]), [false, true, true]);
        assert_eq!(outcomes(&[(1, 0), (1, 1), (1, 2), (1, 1)], &[(1, 2), (1, 1), (1, 2)]), [false, true, true]);
    }

    #[test]
    fn another_connection_proves_nothing() {
        assert_eq!(outcomes(&[(1, 0), (2, 0), (2, 1)], &[(1, 1), (2, 0), (2, 1)]), [false, true, true]);
    }

    #[test]
    fn only_four_later_batches_renew_the_wait() {
        let mut gaps = Gaps::default();
        gaps.note(Monotonic::default(), &header(7, 0), &Refusal::NotLeader);

        let first_stored = (1..100).find(|&second| passes(&mut gaps, second, 7, second as i32));
        assert_eq!(first_stored, Some(64));
    }

    #[test]
    fn a_batch_that_is_rejected_for_good_is_not_awaited() {
        let mut gaps = Gaps::default();
        gaps.note(Monotonic::default(), &header(7, 0), &Refusal::NotLeader);
        gaps.abandon(&header(7, 0));
        assert!(passes(&mut gaps, 0, 7, 1));
    }

    #[test]
    fn a_full_table_lets_no_new_producer_overtake() {
        let (mut gaps, last) = (Gaps::default(), GAPS_MAX as i64);
        (0..=last).for_each(|id| gaps.note(Monotonic::default(), &header(id, 0), &Refusal::NotLeader));
        assert_eq!(gaps.gaps.len(), GAPS_MAX);
        assert!(!passes(&mut gaps, 1, last, 1));
        assert!(passes(&mut gaps, 1, last, 0));
        assert!(passes(&mut gaps, 1, -1, -1));
    }
}
