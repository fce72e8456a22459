//! Derives a log's state from its stored bytes. A start, a truncation, a repair and tiering all come here.
//!
//! ```text
//!  snapshot              hole     snapshot            end
//!  |== replayed =========|xxxxxx| |== replayed =======|     known: a snapshot follows the hole
//!  |== replayed =========|xxxxxx|==== replayed =======|     the sequences are unknown
//! ```
//! 1. A snapshot stands for all batches below its offset. None is written while sequences are unknown.
//! 2. Only verified bytes count. Damage at or above the log start is an error, until a repair has made it a hole.
//! 3. State is never stale, only absent: what may have changed in offsets that cannot be read is dropped.
//! 4. What a restore, a promotion, an accepted loss, expiry, eviction or compaction drops is forgotten, and not unknown.
//!
//! See docs/contributors/adr/2027-01-04-one-derivation.md.

mod epochs;
mod source;
mod unknown;
mod update;

use std::ops::Range;

use stream_codec::batch::{BatchHeader, Marker};
use stream_types::Offset;

use crate::error::{Context, LogError};
use crate::files::name;
use crate::integrity::intact_batches::{Limits, PlacedBatches};
use crate::integrity::torn_write::SegmentFile;
use crate::producer::{Producers, Snapshot};
use crate::repair::{Hole, LostTransaction, TransactionFate};
use crate::transaction::Transactions;

pub(crate) use epochs::{DerivedEpochs, EpochRuns, UnconfirmedEpoch};
pub(crate) use source::{Listing, Source};
pub use unknown::{PRODUCER_HOLD, Unknown};
pub(crate) use unknown::{ProducerHold, UnknownState};

/// The state that the batches below `end` leave behind.
#[derive(Debug)]
pub(crate) struct Derivation {
    pub(crate) source: Source,
    pub(crate) end: Offset,
    pub(crate) producers: Producers,
    /// Has only the aborts whose markers were replayed.
    pub(crate) transactions: Transactions,
    /// Of the batches that were replayed.
    pub(crate) epochs: EpochRuns,
    pub(crate) unknown: UnknownState,
    /// Records are in the tier, and no snapshot has said which of their transactions are open.
    lacks_tiered_transactions: bool,
}

impl Derivation {
    /// The state before the first offset that belongs on this disk.
    pub(crate) fn new(source: Source) -> Derivation {
        let end = source.start;
        let mut producers = Producers::new(source.producer_bytes_max);
        producers.expect_promotion(source.promotion_offset, end);

        // The producers of deleted batches are forgotten. Those of tiered ones count, unless a restore came since.
        let sequences = (source.log_start.max(source.listing.restored_at) < end).then_some(source.log_start..end);
        let unknown = UnknownState { sequences, ..UnknownState::default() };
        let (transactions, epochs) = Default::default();
        let lacks_tiered_transactions = source.log_start < end;
        Derivation { source, end, producers, transactions, epochs, unknown, lacks_tiered_transactions }
    }

    /// Derives the state at `end`. Reads as little as the snapshots allow, but looks at every hole.
    pub(crate) fn advance_to(&mut self, end: Offset) -> Result<(), LogError> {
        self.advance(end, Derivation::skip_to_newest_snapshot)
    }

    /// The same from every batch, so that the aborts and the leader epochs on the way are complete.
    pub(crate) fn replay_to(&mut self, end: Offset) -> Result<(), LogError> {
        self.advance(end, Derivation::replay_to_first_snapshot)
    }

    /// `use_snapshots` is called for each run of segments between two holes, with its end.
    fn advance(
        &mut self,
        end: Offset,
        use_snapshots: fn(&mut Derivation, Offset) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        loop {
            let hole = self.source.next_hole(self.end).filter(|hole| hole.offsets.start < end).cloned();
            let stop = hole.as_ref().map_or(end, |hole| hole.offsets.start).max(self.end);
            use_snapshots(self, stop)?;
            self.replay_segments(stop)?;

            let Some(hole) = hole else { return Ok(()) };
            self.cross(&hole)?;
        }
    }

    fn skip_to_newest_snapshot(&mut self, stop: Offset) -> Result<(), LogError> {
        for offset in self.source.snapshots_within(self.end, stop).into_iter().rev() {
            if self.load_snapshot(offset)? {
                break;
            }
        }
        Ok(())
    }

    /// Only a snapshot knows what happened before the first segment, or in a hole.
    fn replay_to_first_snapshot(&mut self, stop: Offset) -> Result<(), LogError> {
        for offset in self.source.snapshots_within(self.end, stop) {
            if offset > self.source.start && self.unknown.sequences.is_none() {
                break;
            }
            self.replay_segments(offset)?;
            self.load_snapshot(offset)?;
        }
        Ok(())
    }

    /// Continues from the snapshot at `offset`, if that is intact and still true. Returns whether it did.
    pub(crate) fn load_snapshot(&mut self, offset: Offset) -> Result<bool, LogError> {
        Ok(self.source.snapshot(offset)?.is_some_and(|snapshot| self.resume(snapshot, offset)))
    }

    /// The same for a snapshot from elsewhere.
    pub(crate) fn resume(&mut self, snapshot: Snapshot, offset: Offset) -> bool {
        // Compaction may have removed the markers of the transactions that are open in it.
        if offset < self.source.tombstone_horizon && snapshot.producers.open_offsets().next().is_some() {
            return false;
        }

        // The last epoch before the batches that are skipped has no successor to compare it with.
        if offset > self.end {
            self.epochs = EpochRuns::default();
        }
        self.end = offset;
        self.producers = snapshot.producers;
        self.producers.expect_promotion(self.source.promotion_offset, offset);
        self.transactions.set_unreplicated(snapshot.unreplicated);
        self.unknown.sequences = None;
        self.lacks_tiered_transactions = false;
        true
    }

    fn replay_segments(&mut self, stop: Offset) -> Result<(), LogError> {
        for (segment, limits) in self.source.segments_within(self.end..stop) {
            self.skip_gap(segment.base_offset);
            let file = segment.file().context("open", &segment.log_path())?;
            let file = SegmentFile { file, base_offset: segment.base_offset, size: segment.size() };
            self.replay(&file, limits, stop)?;

            // A log may have more segments than this process may open files.
            if limits.next_segment.is_some() {
                segment.close_files();
            }
        }
        self.skip_gap(stop);
        Ok(())
    }

    /// Applies the batches of one file that begin below `stop`.
    pub(crate) fn replay(&mut self, file: &SegmentFile, limits: Limits, stop: Offset) -> Result<(), LogError> {
        let path = name::path(&self.source.dir, file.base_offset, name::LOG);
        let mut batches = PlacedBatches::new(file, file.base_offset, limits);
        while self.end < stop {
            let (damage, batch) = batches.next().read_context(&path)?;
            if let Some(damage) = damage.filter(|damage| damage.offsets.end > self.end) {
                // No consumer reads below the log start, and no replica could replace those batches.
                if damage.offsets.end.min(stop) > self.source.log_start {
                    let (position, offset) = (damage.bytes.start, damage.offsets.start);
                    let reason = "it was found while the log's state was derived".to_owned();
                    return Err(LogError::Corrupt { segment: path, position, offset, reason });
                }
                self.skip_gap(damage.offsets.end.min(stop));
            }

            let Some(batch) = batch.filter(|batch| batch.header.base_offset < stop) else { break };
            if batch.header.base_offset >= self.end {
                self.apply(&batch.header, batch.marker);
            }
        }
        Ok(())
    }

    /// Applies the next batch, which the caller has verified.
    pub(crate) fn apply(&mut self, header: &BatchHeader, marker: Option<Marker>) {
        assert!(header.base_offset >= self.end, "batches are applied in the order of their offsets");
        self.skip_gap(header.base_offset);
        if let Some(ended) = self.producers.apply(header, marker, self.source.now) {
            self.transactions.end(ended);
        }
        self.end = header.next_offset();
        if self.end > self.source.log_start {
            self.epochs.add(header);
        }
    }

    /// Moves on to `offset`, which no batch and no hole leads up to.
    fn skip_gap(&mut self, offset: Offset) {
        // Above the log start such a gap is compaction's. Below, nobody looks for lost segments.
        if self.end < offset.min(self.source.log_start) {
            self.producers = Producers::new(self.source.producer_bytes_max);
            self.producers.expect_promotion(self.source.promotion_offset, offset);
        }
        self.end = self.end.max(offset);
    }

    /// Moves past a hole that begins here. Returns the transactions that may have ended in it.
    pub(crate) fn cross(&mut self, hole: &Hole) -> Result<Vec<LostTransaction>, LogError> {
        let Range { start, end } = hole.offsets;
        let lost = self.source.lost_transactions(hole, &self.producers)?;

        // Otherwise their producers' next markers would decide them.
        for lost in &lost {
            self.producers.forget_transaction(lost.transaction.producer_id);
        }
        let undecided = lost.iter().filter(|lost| lost.fate != TransactionFate::StaysAborted);
        let first_undecided = undecided.map(|lost| lost.transaction.first_offset).min();
        self.unknown.outcomes.extend(first_undecided.map(|first| first..end));

        // A transaction that began in the tier may have ended there too.
        self.unknown.lacks_earlier_state |= self.lacks_tiered_transactions;

        // Any producer may have written there.
        self.producers.forget_sequences();
        self.unknown.sequences = Some(self.unknown.sequences.as_ref().map_or(start, |earlier| earlier.start)..end);
        self.end = self.end.max(end);
        Ok(lost)
    }

    /// Whether every sequence is known, or forgotten on purpose.
    pub(crate) fn is_complete(&self) -> bool {
        self.unknown.sequences.as_ref().is_none_or(|unknown| unknown.end <= self.source.log_start)
    }

    /// The content of a snapshot file; `None` if that would save unknown state as known.
    pub(crate) fn to_snapshot(&self) -> Option<Vec<u8>> {
        self.is_complete().then(|| self.producers.to_snapshot(&self.transactions.unreplicated()))
    }

    /// Drops what a promotion has forgotten, and marks what an older release has abandoned.
    pub(crate) fn finish(&mut self) {
        self.producers.forget_if_promoted(self.end);
        self.producers.abandon_before(self.source.abandoned_end);
    }
}
