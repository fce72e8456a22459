//! The headers of the batches that consumers were served in one round. Each round has its own, because a procedure may
//! reuse offsets, or give them other leader epochs.

use std::collections::{BTreeMap, BTreeSet};

use stream_codec::batch::{Batch, Marker};
use stream_wire::fetch::PartitionData;

use crate::requests::batches;

/// Of one partition. It keeps what the log has deleted since, and lacks what no consumer has read.
#[derive(Debug, Default)]
pub(in crate::ledger) struct History {
    /// By base offset.
    pub(super) batches: BTreeMap<i64, ServedBatch>,
    pub(super) is_compacted: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ServedBatch {
    pub(super) base_offset: i64,
    pub(super) next_offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) producer_id: i64,
    pub(super) producer_epoch: i16,
    pub(super) last_sequence: i32,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    WithoutProducer,
    /// It has sequences, and opens no transaction: it is idempotent, or compaction has removed all its records.
    Sequenced,
    Transactional,
    Commit,
    Abort,
}

/// The transaction of a batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transaction {
    /// Its first batch after the last gap in the history.
    pub(super) first_offset: i64,
    pub(super) is_aborted: bool,
}

impl History {
    pub(in crate::ledger) fn new(is_compacted: bool) -> History {
        History { batches: BTreeMap::new(), is_compacted }
    }

    /// An accepted loss puts abort markers at the offsets that were destroyed, so the history forgets those.
    pub(super) fn record(&mut self, data: &PartitionData, destroyed_below: i64) {
        for batch in data.records.iter().flat_map(batches) {
            let base_offset = batch.header().base_offset.get();
            if base_offset < destroyed_below {
                continue;
            }

            let first = self.batches.entry(base_offset).or_insert_with(|| ServedBatch::of(&batch));
            assert_eq!(
                first.leader_epoch,
                batch.header().partition_leader_epoch.get(),
                "rule 6: the leader epoch at offset {base_offset} of partition {} has changed",
                data.partition_index
            );
        }
    }

    /// A fault has destroyed every copy of the batches that begin in this range.
    pub(in crate::ledger) fn forget(&mut self, offsets: std::ops::Range<i64>) {
        self.batches.retain(|base_offset, _| !offsets.contains(base_offset));
    }

    pub(super) fn end(&self) -> i64 {
        self.batches.last_key_value().map_or(0, |(_, batch)| batch.next_offset)
    }

    /// The epochs below `current` that have a batch, and their predecessors, which may have none.
    pub(super) fn epochs_to_request(&self, current: i32) -> Vec<i32> {
        let epochs = self.batches.values().flat_map(|batch| [batch.leader_epoch - 1, batch.leader_epoch]);
        let distinct: BTreeSet<i32> = epochs.collect();
        distinct.into_iter().filter(|epoch| (0..current).contains(epoch)).collect()
    }

    /// By the base offset of each transactional batch whose outcome is known.
    pub(super) fn transactions(&self) -> BTreeMap<i64, Transaction> {
        let mut ended = BTreeMap::new();
        let mut open: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
        let mut next_offset = 0;
        for batch in self.batches.values() {
            // A marker may be in the gap, or compaction may have left a placeholder for it. The producer's next marker
            // would then be another transaction's.
            if batch.base_offset != next_offset || (self.is_compacted && batch.kind == Kind::WithoutProducer) {
                open.clear();
            }
            next_offset = batch.next_offset;

            match batch.kind {
                Kind::Transactional => open.entry(batch.producer_id).or_default().push(batch.base_offset),
                Kind::Commit | Kind::Abort => {
                    let offsets = open.remove(&batch.producer_id).unwrap_or_default();
                    let is_aborted = batch.kind == Kind::Abort;
                    ended.extend(offsets.iter().map(|it| (*it, Transaction { first_offset: offsets[0], is_aborted })));
                }
                Kind::WithoutProducer | Kind::Sequenced => {}
            }
        }
        ended
    }

    pub(super) fn aborted_offsets(&self) -> Vec<i64> {
        let aborted = self.transactions().into_iter().filter(|(_, transaction)| transaction.is_aborted);
        aborted.map(|(offset, _)| offset).collect()
    }

    /// The producer's first marker among these offsets.
    pub(super) fn marker_in(&self, producer_id: i64, offsets: std::ops::Range<i64>) -> Option<&ServedBatch> {
        let batches = self.batches.range(offsets.start..).map(|(_, batch)| batch);
        batches.take_while(|it| it.base_offset < offsets.end).find(|it| it.producer_id == producer_id && it.is_marker())
    }
}

impl ServedBatch {
    pub(super) fn of(batch: &Batch) -> ServedBatch {
        let header = batch.header();
        let kind = match Marker::of(batch) {
            Some(marker) if marker.is_commit => Kind::Commit,
            Some(_) => Kind::Abort,
            None if !header.has_producer_id() => Kind::WithoutProducer,
            None if header.attributes.is_transactional() && header.record_count > 0 => Kind::Transactional,
            None => Kind::Sequenced,
        };
        ServedBatch {
            base_offset: header.base_offset.get(),
            next_offset: header.next_offset().get(),
            leader_epoch: header.partition_leader_epoch.get(),
            producer_id: header.producer_id.get(),
            producer_epoch: header.producer_epoch.get(),
            last_sequence: header.last_sequence().get(),
            kind,
        }
    }

    pub(super) fn is_marker(&self) -> bool {
        matches!(self.kind, Kind::Commit | Kind::Abort)
    }
}
