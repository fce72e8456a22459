//! What compaction does with transactions.
//!
//! A marker goes in two steps, like a tombstone. It gets a delete horizon when no batch of its transaction is left. A later compaction
//! removes it once that time has passed: by then the batches are durably gone, whichever new segments survive a crash. An abort's
//! `.txnindex` entry stays exactly as long as its marker, because clients filter a producer's records until they see that marker.
//!
//! A follower that has a transaction's records needs its marker. So markers stay while a follower still copies the compacted part, and
//! removing one raises the tombstone horizon past it, and by one at least: a replica that was offline then copies the log again.

use std::collections::HashMap;
use std::ops::Range;

use stream_codec::batch::{Batch, BatchError, BatchHeader, Marker};
use stream_types::{Offset, ProducerId};

use super::filter::{Filter, Kept, with_delete_horizon};
use super::plan::CompactionPlan;
use crate::transaction::{AbortedIndex, IndexEntry, Overlapping};

/// The aborted transactions with records or markers in one segment.
#[derive(Debug)]
pub(super) struct Aborted {
    /// From the first record to the marker, ascending.
    by_producer: HashMap<ProducerId, Vec<Range<Offset>>>,
    index: AbortedIndex,
}

impl Aborted {
    pub(super) fn new(found: Overlapping) -> Aborted {
        let mut by_producer: HashMap<_, Vec<_>> = HashMap::new();
        for aborted in found.transactions() {
            by_producer.entry(aborted.producer_id).or_default().push(aborted.first_offset..aborted.last_offset.plus(1));
        }
        Aborted { by_producer, index: AbortedIndex::new(found.entries) }
    }

    /// Whether a batch of records belongs to an aborted transaction.
    pub(super) fn contains(&self, header: &BatchHeader) -> bool {
        let ranges = self.by_producer.get(&header.producer_id).filter(|_| header.attributes.is_transactional());
        ranges.is_some_and(|ranges| {
            let index = ranges.partition_point(|range| range.end <= header.base_offset);
            ranges.get(index).is_some_and(|range| range.contains(&header.base_offset))
        })
    }

    /// The entry of an abort marker.
    pub(super) fn entry_of(&self, header: &BatchHeader) -> Option<IndexEntry> {
        self.index.get(header.base_offset..header.next_offset()).first().copied()
    }
}

/// The transactions that a compaction has read batches of, and no marker yet.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Whether one of the batches stays.
    is_kept: HashMap<ProducerId, bool>,
}

impl Progress {
    pub(super) fn record_batch(&mut self, header: &BatchHeader, is_kept: bool) {
        if header.attributes.is_transactional() && !header.attributes.is_control() {
            *self.is_kept.entry(header.producer_id).or_default() |= is_kept;
        }
    }

    /// What becomes of a control batch.
    pub(super) fn filter_marker(
        &mut self,
        plan: &CompactionPlan,
        batch: &Batch,
        filter: &Filter<'_>,
    ) -> Result<Kept, BatchError> {
        let header = batch.header();
        if Marker::of(batch).is_none() {
            let is_needed = header.record_count > 0 || plan.producers.is_last_marker(header);
            return Ok(if is_needed { Kept::Whole } else { Kept::Nothing });
        }
        let has_kept_batch = self.is_kept.remove(&header.producer_id);
        if has_kept_batch == Some(true) || plan.producers.is_last_marker(header) {
            return Ok(Kept::Whole);
        }
        if !header.attributes.has_delete_horizon() {
            return with_delete_horizon(batch, filter.now.0.saturating_add(filter.delete_retention_ms)).map(Kept::Part);
        }
        let is_expired = has_kept_batch.is_none() && header.base_timestamp < filter.now.0;
        let is_copied = header.base_offset < plan.first_dirty && plan.removal_limit >= plan.first_dirty;
        // A follower may have copied the records together with a horizon that was past the marker already.
        let horizon = header.next_offset().max(plan.tombstone_horizon.get().plus(1));
        if !is_expired || !is_copied || horizon > plan.first_dirty {
            return Ok(Kept::Whole);
        }
        filter.removed_end.set(filter.removed_end.get().max(horizon));
        Ok(Kept::Nothing)
    }
}
