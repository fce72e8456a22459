//! From the prepare record to the complete record: markers are sent until every partition has one.

use std::collections::BTreeSet;
use std::time::Duration;

use stream_codec::Str;
use stream_types::{ErrorCode, LeaderEpoch, Now, TopicPartition, WallMillis};

use super::{TimerKey, Transaction, Transactions, TxnState, TxnStep};
use crate::{TxnMarker, TxnProducer};

/// The backoff after the first failure. It doubles with each further one.
const BACKOFF: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Asks for markers at the current leaders of some partitions. It must get exactly one [`MarkersWritten`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteMarkers {
    /// Whose transaction ends.
    pub transactional_id: Str,
    /// Sorted.
    pub partitions: Vec<TopicPartition>,
    /// How many earlier requests for this transaction have failed.
    pub failures: u32,
    producer: TxnProducer,
    is_commit: bool,
    bumps_epoch: bool,
    decided_at: WallMillis,
}

/// The response to a [`WriteMarkers`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MarkersWritten {
    /// Of the request.
    pub transactional_id: Str,
    /// UNKNOWN_TOPIC_OR_PARTITION only where the coordinator's own metadata lacks the partition. One without a result is retried.
    pub results: Vec<(TopicPartition, ErrorCode)>,
}

/// What a prepared transaction still needs.
#[derive(Debug)]
pub(super) struct Completion {
    pub(super) unmarked: BTreeSet<TopicPartition>,
    failures: u32,
}

impl WriteMarkers {
    /// The marker to write.
    pub fn marker(&self, coordinator_epoch: LeaderEpoch) -> TxnMarker {
        let WriteMarkers { producer, is_commit, bumps_epoch, decided_at, .. } = *self;
        let coordinator_epoch = coordinator_epoch.get();
        TxnMarker { producer, is_commit, coordinator_epoch, bumps_epoch, decided_at: Some(decided_at) }
    }
}

impl MarkersWritten {
    /// Whether a partition with this result needs no further attempt.
    pub fn is_final(error: ErrorCode) -> bool {
        // A partition that knows a newer epoch has ended this transaction before.
        matches!(error, ErrorCode::None | ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidProducerEpoch)
    }
}

impl<Token> Transactions<Token> {
    pub(super) fn begin_completion(&mut self, id: &Str, prepared: &Transaction, step: &mut TxnStep<Token>) {
        let (id, completion) = (self.stored_id(id), Completion { unmarked: prepared.partitions.clone(), failures: 0 });
        step.requests.push(completion.request(&id, prepared));
        assert!(self.completions.insert(id, completion).is_none(), "a transaction is prepared once");
    }

    pub(super) fn resend_markers(&self, id: &Str, step: &mut TxnStep<Token>) {
        if let (Some(completion), Some(entry)) = (self.completions.get(id), self.ids.get(id)) {
            step.requests.push(completion.request(id, &entry.transaction));
        }
    }

    pub(super) fn markers_written(&mut self, now: Now, written: &MarkersWritten, step: &mut TxnStep<Token>) {
        let id = &written.transactional_id;
        let (Some(completion), Some(entry)) = (self.completions.get_mut(id), self.ids.get(id)) else { return };
        for (partition, _) in written.results.iter().filter(|(_, error)| MarkersWritten::is_final(*error)) {
            completion.unmarked.remove(partition);
        }
        if !completion.unmarked.is_empty() {
            let backoff = BACKOFF.saturating_mul(1 << completion.failures.min(16)).min(BACKOFF_MAX);
            completion.failures = completion.failures.saturating_add(1);
            return self.timers.set(TimerKey::Markers(id.clone()), now.monotonic.plus(backoff));
        }
        // If a crash loses this record, the next coordinator only writes the markers again.
        step.records.push(entry.transaction.completed(now).to_record(id));
        step.can_linger = true;
        self.completions.remove(id);
        self.wake_waiters(now, id);
    }
}

impl Completion {
    fn request(&self, id: &Str, prepared: &Transaction) -> WriteMarkers {
        assert!(prepared.state.is_prepared());
        WriteMarkers {
            transactional_id: id.clone(),
            partitions: self.unmarked.iter().cloned().collect(),
            failures: self.failures,
            producer: prepared.producer,
            is_commit: prepared.state == TxnState::PrepareCommit,
            bumps_epoch: prepared.bumps_epoch,
            decided_at: prepared.updated,
        }
    }
}

impl Transaction {
    pub(super) fn completed(&self, now: Now) -> Transaction {
        Transaction {
            producer: self.successor(),
            previous_id: self.next_id.map(|_| self.producer.id).or(self.previous_id),
            next_id: None,
            state: if self.state == TxnState::PrepareCommit {
                TxnState::CompleteCommit
            } else {
                TxnState::CompleteAbort
            },
            partitions: BTreeSet::new(),
            updated: now.wall,
            ..*self
        }
    }
}
