//! A replica's producers: their epochs, last sequences and open transactions.
//!
//! - After `topics restore` or a promotion, a replica must have forgotten the earlier sequences.
//! - After a restore or the refill of a sole replica, the earlier producers are not compared. `restored.rs` has their retries.
//! - A replica may lack what only deleted batches say, because it may have begun after them. It is never behind them.
//!
//! Compaction keeps each producer's last batch, and no run lasts until a producer expires, so these excuse nothing.

use std::collections::BTreeMap;

use stream_client::ActiveProducer;

use super::ReplicaState;
use super::history::{History, Kind, ServedBatch};
use crate::ledger::model::{Fate, PartitionModel};

const NO_SEQUENCE: i32 = -1;

/// What the history says of one producer.
#[derive(Clone, Copy, Debug)]
struct Expected {
    /// It may be a marker.
    last: ServedBatch,
    /// The last batch with sequences, if it has the epoch of `last`.
    last_sequenced: Option<ServedBatch>,
}

/// With `is_at_end`, the history has every batch of the replica's log.
pub(super) fn compare(
    history: &History,
    model: &PartitionModel,
    state: &ReplicaState,
    is_at_end: bool,
) -> Result<(), String> {
    let known_from = model.first_record_from(model.may_forget_producers_below);
    let expected = expected_producers(history, known_from..state.high_watermark);

    for (id, expected) in &expected {
        let Some(found) = state.producers.iter().find(|it| it.producer_id == *id) else {
            if expected.last.base_offset >= state.log_start {
                return Err(format!("a producer is forgotten: {expected:?}"));
            }
            continue;
        };
        compare_sequence(expected, found, state.log_start, is_at_end)?;
        compare_transaction(history, model, expected, found, state)?;
    }

    if is_at_end {
        // A snapshot remembers the producers of a segment that a fault has destroyed.
        let has_whole_past = known_from == 0 && state.log_start == 0 && model.destroyed_below == 0;
        for found in state.producers.iter().filter(|it| !expected.contains_key(&it.producer_id)) {
            if has_whole_past {
                return Err(format!("a producer has no batch: {found:?}"));
            }
            check_forgotten(history, model, found)?;
        }
    }
    Ok(())
}

fn expected_producers(history: &History, offsets: std::ops::Range<i64>) -> BTreeMap<i64, Expected> {
    let mut producers: BTreeMap<i64, Expected> = BTreeMap::new();
    for batch in history.batches.values() {
        if batch.kind == Kind::WithoutProducer || !offsets.contains(&batch.base_offset) {
            continue;
        }

        let earlier = producers.get(&batch.producer_id).and_then(|it| it.last_sequenced);
        let last_sequenced = if batch.is_marker() {
            earlier.filter(|it| it.producer_epoch == batch.producer_epoch)
        } else {
            Some(*batch)
        };
        producers.insert(batch.producer_id, Expected { last: *batch, last_sequenced });
    }
    producers
}

fn compare_sequence(
    expected: &Expected,
    found: &ActiveProducer,
    log_start: i64,
    is_at_end: bool,
) -> Result<(), String> {
    let Expected { last, last_sequenced } = expected;
    let differs = |how| Err(format!("a producer is {how}: {found:?} instead of {expected:?}"));
    // After a batch that is deleted, others may have been deleted before any consumer read them.
    let is_last = |batch: &ServedBatch| is_at_end && batch.base_offset >= log_start;

    if found.producer_epoch < last.producer_epoch {
        return differs("behind");
    }
    if found.producer_epoch > last.producer_epoch {
        return if is_last(last) { differs("ahead") } else { Ok(()) };
    }

    let Some(batch) = last_sequenced else { return Ok(()) };
    let knows_only_markers = found.last_sequence == NO_SEQUENCE && batch.base_offset < log_start;
    if found.last_sequence < batch.last_sequence && !knows_only_markers {
        return differs("behind");
    }
    if found.last_sequence > batch.last_sequence && is_last(batch) {
        return differs("ahead");
    }
    Ok(())
}

fn compare_transaction(
    history: &History,
    model: &PartitionModel,
    expected: &Expected,
    found: &ActiveProducer,
    state: &ReplicaState,
) -> Result<(), String> {
    if let Some(start) = found.transaction_start_offset
        && let Some(marker) = history.marker_in(found.producer_id, start..state.high_watermark)
    {
        return Err(format!("a transaction is still open after its marker: {found:?} and {marker:?}"));
    }

    // Until the producer asks to end it, only a timeout or a successor can. Both raise the epoch.
    let last = &expected.last;
    let is_open = model.records.get(&last.base_offset).is_some_and(|record| record.fate == Fate::Open)
        && found.producer_epoch == last.producer_epoch
        && last.base_offset >= state.log_start;
    if is_open && found.transaction_start_offset.is_none_or(|start| start > last.base_offset) {
        return Err(format!("an open transaction is forgotten: {found:?} after {last:?}"));
    }
    Ok(())
}

/// Running producers are further than a standby, so an old sequence would get them
/// OUT_OF_ORDER_SEQUENCE_NUMBER.
fn check_forgotten(history: &History, model: &PartitionModel, found: &ActiveProducer) -> Result<(), String> {
    let mut batches = history.batches.values().rev();
    let last = batches.find(|batch| batch.producer_id == found.producer_id && !batch.is_marker());
    match last {
        Some(batch) if batch.base_offset < model.promoted_below && found.last_sequence != NO_SEQUENCE => {
            Err(format!("a sequence from before a promotion is remembered: {found:?} of {batch:?}"))
        }
        _ => Ok(()),
    }
}
