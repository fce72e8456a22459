//! A broker's repair, with the twin as the other copy.

use std::sync::Arc;

use stream_codec::batch::{Batch, BatchHeader};
use stream_log::{Hole, ReadBound, ReadError, RepairPlan, SetAsideReason, TransactionFate};

use crate::replica::{Failure, NOW, Replica};
use crate::support::TOPIC_ID;
use crate::twin::{Twin, concatenate};

/// Each survey splits every damaged segment, so a few are enough.
const SURVEYS_MAX: usize = 10;

impl Replica {
    /// For a log that does not open because of `damage`.
    pub fn isolate_unopened(&mut self, damage: &str) -> Result<(), Failure> {
        let plan = RepairPlan::of(Arc::clone(&self.disk), &self.dir, self.checkpoint)?;
        assert!(plan.changes_files(), "the log neither opens nor can be repaired: {damage}");
        self.checkpoint.clean = false;
        plan.isolate(TOPIC_ID, SetAsideReason::Damaged)?;
        Ok(())
    }

    /// Turns the damage that the start, the scrub or a read has found into holes. A broker surveys only for a reason.
    pub fn scrub(&mut self) -> Result<(), Failure> {
        let reader = self.reader();
        let found = self.log().segments_to_scrub().iter().find_map(|range| range.scrub(&reader, |_| true));

        // With a damaged index, a read also meets the damage below the log start that the scrub skips.
        let is_refused = matches!(reader.read_committed(reader.local_start(), 1, true), Err(ReadError::Corrupt { .. }));
        if found.is_none() && !is_refused && !reader.has_suspects() {
            return Ok(());
        }
        self.isolate()?;

        let left = self.log().segments_to_scrub().iter().find_map(|range| range.scrub(&reader, |_| true));
        assert!(left.is_none(), "the repair leaves damage: {left:?}");
        Ok(())
    }

    pub fn isolate(&mut self) -> Result<(), Failure> {
        let reader = self.reader();
        for _ in 0..SURVEYS_MAX {
            let mut plan = reader.survey_suspects()?;
            if plan.is_empty() {
                plan = reader.survey_all()?;
            }
            if plan.is_empty() {
                return Ok(());
            }
            assert!(plan.is_repairable(), "only a whole copy would help: {:?}", plan.wrong_epochs);
            self.log().isolate(&plan, NOW)?;
        }
        panic!("the damage is never isolated");
    }

    /// Fills the beginning of a hole with at most `count` batches.
    pub fn fill(&mut self, twin: &Twin, hole: &Hole, count: usize) -> Result<(), Failure> {
        let reader = self.reader();
        let start = hole.offsets.start.max(reader.log_start());

        // The twin is not compacted, so it replaces all of the compacted part or nothing of it.
        let compacted_end = self.checkpoint.first_dirty.max(reader.tombstone_horizon());
        if self.checkpoint.first_dirty > start || reader.tombstone_horizon() > hole.offsets.end {
            let end = self.log().boundary_from(compacted_end.max(hole.offsets.end), NOW)?;
            assert!(self.log().set_aside_below(end, 0)?, "the compacted part is not set aside");
            self.checkpoint.first_dirty = reader.log_start();
            self.record_checkpoint(&reader);
            return Ok(());
        }

        let mut batches = twin.read(start..hole.offsets.end);
        let records = concatenate(batches.by_ref().take(count));
        let end = batches.next().map_or(hole.offsets.end, |next| next.header().base_offset);
        let mut fill = self.log().begin_fill(start)?;
        fill.append_compacted(&records, end)?;
        assert!(self.log().install(&fill, NOW)?, "a fill is not installed: {hole:?}");
        Ok(())
    }

    /// Fills the hole with placeholders, which the twin gets too.
    pub fn accept_loss(&mut self, twin: &mut Twin, hole: &Hole) -> Result<(), Failure> {
        let lost = self.log().lost_transactions(hole)?;
        if lost.iter().any(|lost| lost.fate == TransactionFate::LeftOpen) {
            // The operator is refused.
            return Ok(());
        }

        // The twin is not compacted. It would keep the records of a transaction that needs no marker in this log.
        let is_replaced = |id| lost.iter().any(|lost| lost.transaction.producer_id == id);
        let is_lost_marker = |header: &BatchHeader| header.attributes.is_control() && !is_replaced(header.producer_id);
        if self.compactions > 0 && twin.read(hole.offsets.clone()).map(Batch::header).any(is_lost_marker) {
            return Ok(());
        }
        self.record_checkpoint(&self.reader());
        if !self.log().accept_loss(hole, &lost, NOW)? {
            assert!(self.reader().lacks_tiered_producers(), "a loss is not accepted: {hole:?}");
            return Ok(());
        }

        let reader = self.reader();
        let offsets = hole.offsets.start.max(reader.log_start())..hole.offsets.end;
        let placeholders = reader.read_batches(offsets.start, usize::MAX, ReadBound::LogEnd)?;
        twin.accept_loss(&offsets, placeholders);
        Ok(())
    }

    /// Gives the log the first tiered state that its local segments continue, if it asks for that.
    pub fn restore_tiered_state(&mut self) -> Result<(), Failure> {
        let reader = self.reader();
        let start = reader.missing_offsets().map_or(reader.local_start(), |hole| hole.start.min(reader.local_start()));
        let state = self.tier.iter().find(|state| state.offset >= start).cloned();
        if let Some(state) = state.filter(|_| reader.lacks_tiered_state()) {
            assert!(self.log().restore_tiered_state(&state, NOW)?, "the tier's state is refused: {state:?}");
        }
        Ok(())
    }
}
