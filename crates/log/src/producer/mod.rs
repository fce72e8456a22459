//! What the log knows of idempotent producers (KIP-98): the last five batches of each.
//!
//! A batch is new if its first sequence follows the producer's last, or if nothing is known of the
//! producer in its epoch; it is a repeat if it is one of the five, unless its transaction has ended.
//! Entries change only in [`Producers::apply`], which the writer calls for a write and recovery for each batch read.
//! They are forgotten when they expire, or earlier for lack of memory (`budget`).

mod budget;
mod check;
mod entry;
mod evict;
mod eviction_round;
mod forget;
mod promoted;
mod restored;
mod snapshot;
mod table;
mod verification;

use std::collections::BTreeMap;

use stream_codec::batch::{BatchHeader, Marker};
use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use crate::transaction::{AbortedTransaction, Ended, IndexEntry, OpenState, OpenTransaction};
pub(crate) use budget::{LOG_BYTES_MAX_DEFAULT, ProducerBudget};
pub use budget::{ProducerLimits, ProducerStats, ProducerUsage};
pub(crate) use check::Verdict;
pub(crate) use entry::{BatchRecord, Entry};
pub(crate) use forget::{LOST_SEQUENCE, is_placeholder};
pub(crate) use restored::{RestoreState, write_restore_point};
pub(crate) use snapshot::Snapshot;
use table::Table;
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
    entries: Table,
    /// The producers with an open transaction, by its first offset.
    open: BTreeMap<Offset, ProducerId>,
    /// The highest marker of the producers that have expired or were evicted.
    last_expired_marker: Offset,
    /// Those producers wrote last below this offset.
    forgotten_below: Offset,
    /// A promotion offset that the log has not reached yet.
    promotion_ahead: Option<Offset>,
    /// Unless the log leads, it evicts above this size.
    bytes_max: usize,
    /// Evictions from before the log shared a budget.
    early_evictions: usize,
}

impl Default for Producers {
    fn default() -> Producers {
        Producers::new(LOG_BYTES_MAX_DEFAULT)
    }
}

impl Producers {
    pub(crate) fn new(bytes_max: usize) -> Producers {
        Producers {
            entries: Table::default(),
            open: BTreeMap::new(),
            last_expired_marker: Offset::NONE,
            forgotten_below: Offset::NONE,
            promotion_ahead: None,
            bytes_max,
            early_evictions: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// In the order of their ids.
    pub(crate) fn active(&self) -> impl Iterator<Item = ActiveProducer> {
        self.entries.iter().map(|(producer_id, entry)| ActiveProducer {
            producer_id,
            producer_epoch: entry.epoch,
            last_sequence: entry.last_sequence(),
            last_timestamp: entry.last_timestamp,
            coordinator_epoch: entry.coordinator_epoch,
            current_transaction_first_offset: entry.transaction.map(|transaction| transaction.first_offset),
        })
    }

    pub(crate) fn get(&self, id: ProducerId) -> Option<Entry> {
        self.entries.get(id)
    }

    /// Puts back what was there before a batch that could not be written.
    pub(crate) fn restore(&mut self, id: ProducerId, entry: Option<Entry>) {
        let replaced = self.entries.set(id, entry);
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
        let (before, after) = self.entries.update(producer_id, |entry| {
            let before = entry.transaction;
            entry.apply(header, marker, seen);
            (before, entry.transaction)
        });
        match (before, after) {
            (None, Some(begun)) => _ = self.open.insert(begun.first_offset, producer_id),
            (Some(ended), None) => _ = self.open.remove(&ended.first_offset),
            _ => {}
        }
        self.evict_above_limit();

        let (ended, marker) = before.zip(marker)?;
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
            let last = self.last_batch_offset(producer_id).unwrap_or(first_offset);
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
            self.entries.update(*producer_id, |entry| {
                if let Some(transaction) = &mut entry.transaction {
                    transaction.is_abandoned = true;
                }
            });
        }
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
        self.last_batch_offset(id) == Some(last_offset)
    }

    fn last_batch_offset(&self, id: ProducerId) -> Option<Offset> {
        self.get(id)?.last_batch().map(BatchRecord::last_offset)
    }
}
