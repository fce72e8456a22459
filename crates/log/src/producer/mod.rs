//! What the log knows of idempotent producers (KIP-98): the last five batches of each.
//!
//! A batch is new if its first sequence follows the producer's last, or if nothing is known of the
//! producer in its epoch; it is a repeat if it is one of the five, unless its transaction has ended.
//! State changes only in [`Producers::apply`], which the writer calls after a write and recovery for each batch read.

mod check;
mod entry;
mod forget;
mod promoted;
mod restored;
mod snapshot;
mod verification;

use std::collections::{BTreeMap, HashMap};

use stream_codec::batch::{BatchHeader, Marker};
use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use crate::transaction::{AbortedTransaction, Ended, IndexEntry, OpenState, OpenTransaction};
pub(crate) use check::Verdict;
pub(crate) use entry::{BatchRecord, Entry};
pub(crate) use forget::{LOST_SEQUENCE, is_placeholder};
pub(crate) use restored::{RestoreState, write_restore_point};
pub(crate) use snapshot::Snapshot;
pub use verification::VerificationGuard;

/// A producer as DescribeProducers shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ActiveProducer {
    /// The producer.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub producer_epoch: ProducerEpoch,
    /// Sequence of its last record, [`Sequence::NONE`] if it has none.
    pub last_sequence: Sequence,
    /// Timestamp of its last batch (milliseconds).
    pub last_timestamp: WallMillis,
    /// Epoch of the coordinator that wrote its last marker, -1 if none did.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction.
    pub current_transaction_first_offset: Option<Offset>,
}

/// All producers of one log.
#[derive(Clone, Debug)]
pub(crate) struct Producers {
    entries: HashMap<ProducerId, Entry>,
    /// The producers with an open transaction, by its first offset.
    open: BTreeMap<Offset, ProducerId>,
    /// The highest `last_marker` of the producers that have expired.
    last_expired_marker: Offset,
    /// A promotion offset that the log has not reached yet.
    promotion_ahead: Option<Offset>,
}

impl Default for Producers {
    fn default() -> Producers {
        Producers {
            entries: HashMap::new(),
            open: BTreeMap::new(),
            last_expired_marker: Offset::NONE,
            promotion_ahead: None,
        }
    }
}

impl Producers {
    pub(crate) fn active(&self) -> Vec<ActiveProducer> {
        let mut active: Vec<_> = self
            .entries
            .iter()
            .map(|(id, entry)| ActiveProducer {
                producer_id: *id,
                producer_epoch: entry.epoch,
                last_sequence: entry.last_sequence(),
                last_timestamp: entry.last_timestamp,
                coordinator_epoch: entry.coordinator_epoch,
                current_transaction_first_offset: entry.transaction.map(|transaction| transaction.first_offset),
            })
            .collect();
        active.sort_by_key(|producer| producer.producer_id);
        active
    }

    pub(crate) fn get(&self, id: ProducerId) -> Option<&Entry> {
        self.entries.get(&id)
    }

    /// Puts back what was there before a batch that could not be written.
    pub(crate) fn restore(&mut self, id: ProducerId, entry: Option<Entry>) {
        let replaced = match entry {
            Some(entry) => self.entries.insert(id, entry),
            None => self.entries.remove(&id),
        };
        if let Some(transaction) = replaced.and_then(|entry| entry.transaction) {
            self.open.remove(&transaction.first_offset);
        }
        if let Some(transaction) = entry.and_then(|entry| entry.transaction) {
            self.open.insert(transaction.first_offset, id);
        }
    }

    /// Notes a batch that is in the log, and returns the transaction that its `marker` ends. `seen` is when it came, which expiry
    /// counts from.
    pub(crate) fn apply(&mut self, header: &BatchHeader, marker: Option<Marker>, seen: WallMillis) -> Option<Ended> {
        self.forget_if_promoted(header.base_offset);
        if is_placeholder(header) {
            self.forget_sequences();
        }
        if !header.has_producer_id() {
            return None;
        }
        let producer_id = header.producer_id;
        let entry = self.entries.entry(producer_id).or_default();
        let before = entry.transaction;
        entry.apply(header, marker, seen);
        if let (None, Some(begun)) = (before, entry.transaction) {
            self.open.insert(begun.first_offset, producer_id);
        }
        let (ended, marker) = before.zip(marker)?;
        self.open.remove(&ended.first_offset);
        let transaction =
            AbortedTransaction { producer_id, first_offset: ended.first_offset, last_offset: header.base_offset };
        let last_stable = self.open.keys().next().copied().unwrap_or(header.next_offset());
        Some(Ended {
            entry: IndexEntry { transaction, last_stable },
            is_aborted: !marker.is_commit,
            was_abandoned: ended.is_abandoned,
        })
    }

    /// The open transactions that are abandoned, or the others; oldest first.
    pub(crate) fn open_transactions(&self, are_abandoned: bool) -> impl Iterator<Item = OpenTransaction> {
        self.open.values().filter_map(move |producer_id| self.open_transaction(*producer_id, are_abandoned))
    }

    pub(crate) fn open_transaction(&self, producer_id: ProducerId, is_abandoned: bool) -> Option<OpenTransaction> {
        let entry = self.get(producer_id)?;
        let transaction = entry.transaction.filter(|transaction| transaction.is_abandoned == is_abandoned)?;
        Some(OpenTransaction {
            producer_id,
            producer_epoch: entry.epoch,
            coordinator_epoch: entry.coordinator_epoch,
            first_offset: transaction.first_offset,
            started: transaction.started,
        })
    }

    pub(crate) fn open_state(&self) -> OpenState {
        // Later transactions are never abandoned, so this does not walk over them.
        let is_abandoned =
            |id: &&ProducerId| self.get(**id).and_then(|entry| entry.transaction).is_some_and(|open| open.is_abandoned);
        let count = self.open.values().take_while(is_abandoned).count();
        let as_aborted = |OpenTransaction { producer_id, first_offset, .. }| {
            let last =
                self.get(producer_id).and_then(Entry::last_batch).map_or(first_offset, |batch| batch.last_offset);
            AbortedTransaction { producer_id, first_offset, last_offset: last.max(first_offset) }
        };
        OpenState {
            first: self.open.keys().nth(count).copied(),
            abandoned: self.open_transactions(true).take(count).map(as_aborted).collect(),
        }
    }

    /// Abandons the open transactions that began below `end`.
    pub(crate) fn abandon_before(&mut self, end: Offset) {
        for (_, producer_id) in self.open.range(..end) {
            if let Some(transaction) = self.entries.get_mut(producer_id).and_then(|entry| entry.transaction.as_mut()) {
                transaction.is_abandoned = true;
            }
        }
    }

    /// Forgets producers that have been silent for `expiration_ms` and have no open transaction.
    pub(crate) fn expire(&mut self, now: WallMillis, expiration_ms: i64) {
        self.entries.retain(|_, entry| {
            let stays = entry.transaction.is_some() || now.0.saturating_sub(entry.last_timestamp.0) < expiration_ms;
            if !stays {
                self.last_expired_marker = self.last_expired_marker.max(entry.last_marker);
            }
            stays
        });
    }

    /// Whether only markers tell the producer's current epoch, and this is one of them. Compaction keeps it, so that a replica that
    /// copies the log fences older epochs too.
    pub(crate) fn is_last_marker(&self, marker: &BatchHeader) -> bool {
        self.get(marker.producer_id)
            .is_some_and(|entry| entry.epoch == marker.producer_epoch && entry.batches().is_empty())
    }

    /// Whether `last_offset` is that of its producer's newest batch; compaction keeps that batch even if
    /// it holds no record any more, for the sequence number.
    pub(crate) fn is_last_batch(&self, id: ProducerId, last_offset: Offset) -> bool {
        self.get(id).and_then(|entry| entry.last_batch()).is_some_and(|batch| batch.last_offset == last_offset)
    }
}
