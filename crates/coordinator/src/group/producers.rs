//! The transactional producers that have written to this shard, and the guard that keeps their offsets from hanging (KIP-890).
//!
//! Offsets are written only after the transaction coordinator has confirmed the transaction. Its marker can arrive between that
//! confirmation and the write, and no other marker would follow. So a commit takes a [`TxnGuard`] first, and is rejected if a marker has
//! ended a transaction of its epoch since.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_types::{ErrorCode, Monotonic, ProducerEpoch, ProducerId};

use crate::{TxnMarker, TxnProducer};

/// How long a producer without an open transaction is remembered. No verification takes nearly as long.
const IDLE_MAX: Duration = Duration::from_secs(3600);
/// With this many producers, a shard forgets the idle ones earlier, except for those of its last [`MARKERS_KEPT`] markers.
const PRODUCERS_MAX: usize = 4096;
const MARKERS_KEPT: u64 = 2048;

/// What a shard had seen when the verification of a commit began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnGuard {
    pub(super) producer: TxnProducer,
    /// Whether the transaction coordinator has to confirm the transaction: it has no offsets in this shard yet.
    pub needs_verification: bool,
    load: u64,
    marker_count: u64,
}

#[derive(Debug)]
pub(super) struct Producers {
    /// Differs between two loads of a shard.
    load: u64,
    marker_count: u64,
    entries: BTreeMap<ProducerId, Entry>,
    /// The producers of the markers up to this number may have been forgotten early.
    forgotten_markers: u64,
}

#[derive(Debug)]
struct Entry {
    epoch: ProducerEpoch,
    coordinator_epoch: i32,
    is_open: bool,
    /// The highest epoch that a marker has ended, and the number of the latest such marker.
    ended: Option<(i32, u64)>,
    /// When an expiry check first found it without an open transaction.
    idle_since: Option<Monotonic>,
}

impl Producers {
    pub(super) fn new(load: u64) -> Producers {
        Producers { load, marker_count: 0, entries: BTreeMap::new(), forgotten_markers: 0 }
    }

    pub(super) fn guard(&self, producer: TxnProducer) -> Result<TxnGuard, ErrorCode> {
        let entry = self.current(producer)?;
        let needs_verification = !entry.is_some_and(|entry| entry.is_open && entry.epoch == producer.epoch);
        Ok(TxnGuard { producer, needs_verification, load: self.load, marker_count: self.marker_count })
    }

    pub(super) fn check_guard(&self, guard: &TxnGuard) -> Result<(), ErrorCode> {
        // The marker that has ended this transaction may be among the forgotten ones. The client retries, with a new guard.
        if guard.load != self.load || guard.marker_count < self.forgotten_markers {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        match self.current(guard.producer)?.and_then(|entry| entry.ended) {
            Some((epoch, marker)) if marker > guard.marker_count && epoch >= i32::from(guard.producer.epoch.0) => {
                Err(ErrorCode::InvalidTxnState)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_marker(&self, marker: &TxnMarker) -> Result<(), ErrorCode> {
        let Some(entry) = self.current(marker.producer)? else { return Ok(()) };
        // A late marker of the previous transaction has the epoch of the open one (KAFKA-19446). The highest epoch cannot be bumped.
        if marker.bumps_epoch && entry.is_open && entry.epoch == marker.producer.epoch && entry.epoch.0 < i16::MAX {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if marker.coordinator_epoch < entry.coordinator_epoch {
            return Err(ErrorCode::TransactionCoordinatorFenced);
        }
        Ok(())
    }

    /// The producer with its latest epoch.
    pub(super) fn latest(&self, id: ProducerId) -> Option<TxnProducer> {
        self.entries.get(&id).map(|entry| TxnProducer { id, epoch: entry.epoch })
    }

    pub(super) fn replay_record(&mut self, producer: TxnProducer) {
        self.touch(producer).is_open = true;
    }

    pub(super) fn replay_marker(&mut self, marker: &TxnMarker) {
        self.marker_count += 1;
        let ended = (i32::from(marker.producer.epoch.0) - i32::from(marker.bumps_epoch), self.marker_count);
        let entry = self.touch(marker.producer);
        entry.is_open = false;
        entry.coordinator_epoch = entry.coordinator_epoch.max(marker.coordinator_epoch);
        entry.ended = entry.ended.max(Some(ended));

        // Only every so many markers, because it visits all producers, and open transactions may keep their number high.
        if self.marker_count.is_multiple_of(MARKERS_KEPT) && self.entries.len() >= PRODUCERS_MAX {
            let forgotten = self.marker_count - MARKERS_KEPT;
            self.entries.retain(|_, entry| entry.is_open || entry.ended.is_some_and(|(_, marker)| marker > forgotten));
            self.forgotten_markers = forgotten;
        }
    }

    pub(super) fn expire(&mut self, now: Monotonic) {
        self.entries.retain(|_, entry| entry.is_open || now.since(*entry.idle_since.get_or_insert(now)) < IDLE_MAX);
    }

    /// The producer's entry, unless a later epoch has fenced it.
    fn current(&self, producer: TxnProducer) -> Result<Option<&Entry>, ErrorCode> {
        match self.entries.get(&producer.id) {
            Some(entry) if entry.epoch > producer.epoch => Err(ErrorCode::InvalidProducerEpoch),
            entry => Ok(entry),
        }
    }

    fn touch(&mut self, producer: TxnProducer) -> &mut Entry {
        let new = Entry { epoch: producer.epoch, coordinator_epoch: -1, is_open: false, ended: None, idle_since: None };
        let entry = self.entries.entry(producer.id).or_insert(new);
        entry.epoch = entry.epoch.max(producer.epoch);
        entry.idle_since = None;
        entry
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn producer(id: i64) -> TxnProducer {
        TxnProducer { id: ProducerId(id), epoch: ProducerEpoch(0) }
    }

    fn marker(id: i64) -> TxnMarker {
        TxnMarker {
            producer: producer(id),
            is_commit: true,
            coordinator_epoch: 0,
            bumps_epoch: false,
            decided_at: None,
        }
    }

    #[test]
    fn markers_of_ever_new_producers_are_forgotten_and_no_guard_misses_one() {
        let mut producers = Producers::new(1);
        producers.replay_record(producer(0));
        let overtaken = producers.guard(producer(1)).unwrap();

        for id in 1..50_000 {
            let guard = producers.guard(producer(id + 1)).unwrap();
            producers.replay_marker(&marker(id));
            assert_eq!(producers.check_guard(&guard), Ok(()), "a recent guard holds");
            assert!(producers.check_guard(&overtaken).is_err(), "after marker {id}");
        }

        assert!(producers.entries.len() < 2 * PRODUCERS_MAX);
        assert_eq!(producers.latest(ProducerId(0)), Some(producer(0)), "an open transaction stays");
    }
}
