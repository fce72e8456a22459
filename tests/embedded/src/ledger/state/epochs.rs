//! A leader's epochs. The end of an epoch lies after every batch of that epoch or an earlier one, and before every
//! other. Followers and consumers truncate by it (KIP-101, KIP-320).
//!
//! Batches do not count if they are deleted or compaction may have removed them, because a replica may have begun
//! without them. Nor do those from before a promotion or `topics restore`: all their epochs end at its offset.

use super::ReplicaState;
use super::history::{History, ServedBatch};
use crate::ledger::model::{Fate, PartitionModel};

/// A response to OffsetForLeaderEpoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct EpochEnd {
    pub(super) requested: i32,
    /// The largest that the leader knows, up to the requested one.
    pub(super) epoch: i32,
    pub(super) end_offset: i64,
}

pub(super) fn compare(history: &History, model: &PartitionModel, state: &ReplicaState) -> Result<(), String> {
    let offsets = model.first_record_from(model.promoted_below).max(state.log_start)..state.high_watermark;
    let survives_compaction = |batch: &ServedBatch| {
        let mut records = model.records.range(batch.base_offset..batch.next_offset);
        records.any(|(_, record)| record.fate == Fate::Committed && !record.is_compactable())
    };
    let mut batches: Vec<&ServedBatch> = history.batches.values().collect();
    batches.retain(|it| offsets.contains(&it.base_offset) && (!history.is_compacted || survives_compaction(it)));

    if let Some(pair) = batches.windows(2).find(|pair| pair[0].leader_epoch > pair[1].leader_epoch) {
        return Err(format!("leader epochs go back: {pair:?}"));
    }

    for found in &state.epoch_ends {
        let (earlier, later) = batches.split_at(batches.partition_point(|it| it.leader_epoch <= found.requested));
        if let Some(last) = earlier.last() {
            if found.end_offset < last.next_offset {
                return Err(format!("a leader epoch ends early: {found:?} before {last:?}"));
            }
            if !(last.leader_epoch..=found.requested).contains(&found.epoch) {
                return Err(format!("a leader epoch is forgotten: {found:?} with {last:?}"));
            }
        }
        if let Some(next) = later.first()
            && found.end_offset > next.base_offset
        {
            return Err(format!("a leader epoch ends late: {found:?} after {next:?}"));
        }
    }
    Ok(())
}
