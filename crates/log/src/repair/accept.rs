//! Gives up the records of a hole: it is filled with abort markers and empty batches, so consumers and followers pass it like any others.
//!
//! A transaction that was open before the hole may have lost its marker. Its producer's next marker would then decide it, so it has to
//! end within the hole. `derive/source.rs` decides which transactions those are.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{BatchBuilder, BatchHeader, HEADER_BYTES, Marker};
use stream_types::{LeaderEpoch, Offset, Uuid, WallMillis};

use super::survey::RepairPlan;
use super::{FillError, Hole};
use crate::config::LogConfig;
use crate::error::{DiskError, LogError};
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::files::offset_file::OffsetFile;
use crate::log::{Log, Recovery};
use crate::producer::LOST_SEQUENCE;
use crate::set_aside::{SetAside, SetAsideReason};
use crate::transaction::OpenTransaction;

/// A transaction whose marker was, or may have been, in a hole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LostTransaction {
    /// As it was before the hole.
    pub transaction: OpenTransaction,
    /// What accepting the loss does with it.
    pub fate: TransactionFate,
}

/// What becomes of a [`LostTransaction`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TransactionFate {
    /// The index says that it was aborted, and it stays so.
    StaysAborted,
    /// Nothing says how it ended. It is aborted, although it may have been committed.
    Aborted,
    /// The same, but the hole has no offset left for its marker. Its producer's next marker decides it.
    LeftOpen,
}

impl std::fmt::Display for LostTransaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let OpenTransaction { producer_id, first_offset, .. } = self.transaction;
        let fate = match self.fate {
            TransactionFate::StaysAborted => "was aborted, and stays so",
            TransactionFate::Aborted => "may have lost its marker, and is aborted although it may have been committed",
            TransactionFate::LeftOpen => {
                "may have lost its marker, and the gap has no room for another: the producer's next marker decides it"
            }
        };
        write!(f, "the transaction of producer {producer_id} from offset {first_offset} {fate}")
    }
}

impl Log {
    /// What [`Log::accept_loss`] would do to transactions. Reads from the last snapshot before the hole on.
    pub fn lost_transactions(&self, hole: &Hole) -> Result<Vec<LostTransaction>, LogError> {
        let mut derivation = self.reader.derive(self.reader.source(WallMillis(0))?, hole.offsets.start)?;

        // The placeholders begin at the log start. The snapshot of a segment that began there may have more transactions.
        let log_start = derivation.source.log_start;
        if hole.offsets.start < log_start {
            derivation.load_snapshot(log_start)?;
        }
        derivation.cross(hole)
    }

    /// Fills the hole with a marker for each of `lost` that is aborted, and with empty batches. `false` as for
    /// [`Log::install`], and while the log lacks the producers of its tiered records.
    ///
    /// The caller has saved an [`Extent`](crate::Extent) that knows the hole. An older one would confirm `.txnindex` files
    /// that have lost the new aborts.
    pub fn accept_loss(&mut self, hole: &Hole, lost: &[LostTransaction], now: WallMillis) -> Result<bool, LogError> {
        // They may have an open transaction that `lost` lacks. No marker would ever end it.
        if self.reader.lacks_tiered_producers() {
            return Ok(false);
        }

        // The records that did not fit are no longer wanted.
        self.reader.unfit_repair.lock().take();
        let mut aborted = lost.iter().filter(|lost| lost.fate != TransactionFate::LeftOpen);
        let (epochs, neighbour) = {
            let view = self.reader.view.read();
            (view.epochs.clone(), Arc::clone(&view.segments[view.segment_index(hole.offsets.start.plus(-1))]))
        };
        // With the present time, retention would keep this segment, and so all behind it, for a whole period from now.
        let timestamp = neighbour.known_timestamp().ok().flatten().unwrap_or(0);
        let mut offset = hole.offsets.start.max(self.reader.log_start());
        while offset < hole.offsets.end {
            let mut fill = self.begin_fill(offset)?;
            let end = hole.offsets.end.min(offset.plus(i32::MAX.into()));
            while offset < end {
                // Each epoch keeps its first offset, because a replica that copies the log learns it from the batches.
                let (epoch, epoch_end) = epochs.span_of(offset);
                let batch = match aborted.next() {
                    Some(lost) => abort_marker(&lost.transaction, timestamp),
                    None => empty_batch(offset..end.min(epoch_end), timestamp),
                };
                fill.append(&placed(&as_placeholder(&batch), offset, epoch)).map_err(|error| match error {
                    FillError::Disk(error) => error,
                    FillError::Mismatch(reason) => DiskError::new("fill", self.dir(), std::io::Error::other(reason)),
                })?;
                assert!(fill.offsets().end > offset, "each staged batch fills at least one offset");
                offset = fill.offsets().end;
            }
            if !self.install(&fill, now)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn abort_marker(transaction: &OpenTransaction, timestamp: i64) -> Bytes {
    let OpenTransaction { producer_id, producer_epoch, coordinator_epoch, .. } = *transaction;
    let marker = Marker { producer_id, producer_epoch, is_commit: false, coordinator_epoch: coordinator_epoch.max(0) };
    marker.to_batch(WallMillis(timestamp))
}

/// Every replica that reads such a batch drops the sequences from before it, which the lost batches may have continued.
fn as_placeholder(batch: &Bytes) -> Bytes {
    let mut header =
        BatchHeader { base_sequence: LOST_SEQUENCE, ..BatchHeader::parse(batch).expect("it was just built") };
    header.seal(&batch[HEADER_BYTES..]);
    [&header.to_bytes()[..], &batch[HEADER_BYTES..]].concat().into()
}

pub(super) fn empty_batch(offsets: Range<Offset>, timestamp: i64) -> Bytes {
    let builder = BatchBuilder::new().last_offset_delta((offsets.end.0 - offsets.start.0 - 1) as i32);
    builder.max_timestamp(timestamp).build().expect("an empty batch is not too large")
}

pub(super) fn placed(batch: &Bytes, base_offset: Offset, epoch: Option<LeaderEpoch>) -> Bytes {
    let header = BatchHeader::parse(batch).expect("it was just built");
    let header = BatchHeader { base_offset, partition_leader_epoch: epoch.unwrap_or(LeaderEpoch::NONE), ..header };
    [&header.to_bytes()[..], &batch[HEADER_BYTES..]].concat().into()
}

/// What [`RepairPlan::run`] has done.
#[derive(Debug, Default)]
pub struct Repaired {
    /// The damaged bytes.
    pub set_aside: Vec<SetAside>,
    /// The losses that only a broker can accept, because the log lacks the producers of its tiered records.
    pub awaiting_tier: Vec<Range<Offset>>,
}

impl RepairPlan {
    /// The missing offsets before the first segment.
    pub fn lost_beginning(&self) -> Option<Range<Offset>> {
        let first =
            self.losses.first().filter(|loss| Some(&loss.offsets.end) == self.segments.first() && !loss.is_tail);
        first.map(|loss| loss.offsets.clone())
    }

    /// Repairs a log that is not open, and whose directory must not count as shut down cleanly: its losses are accepted, except those
    /// that overlap `kept` or have no room for their markers, which stay holes.
    ///
    /// # Errors
    /// As [`RepairPlan::isolate`].
    pub fn run(mut self, topic_id: Uuid, kept: &Range<Offset>) -> Result<Repaired, LogError> {
        if self.is_empty() {
            return Ok(Repaired::default());
        }
        if let Some(beginning) = self.lost_beginning().filter(|_| !self.losses[0].overlaps(kept)) {
            // The next start accepts the gap, and so the log starts behind it.
            let accepted_end = OffsetFile::new(name::COMPACTED_END);
            accepted_end.load(&*self.disk, &self.dir)?;
            accepted_end.raise_to(&HeldDir::open(&*self.disk, &self.dir)?, beginning.end)?;
            self.losses.retain(|loss| loss.segment.is_some() || Some(&loss.offsets.end) != self.segments.first());
        }
        let set_aside = self.isolate(topic_id, SetAsideReason::Unreadable)?;
        // The survey has checked the offsets, so recovery need not doubt a gap.
        let config = LogConfig { compact: true, ..LogConfig::OFFLINE };
        let recovery = Recovery { clean: false, ..self.recovery };
        let mut log = Log::open(Arc::clone(&self.disk), &self.dir, topic_id, config, recovery, WallMillis(0))?;
        log.sync_now()?;

        let mut awaiting_tier = Vec::new();
        for hole in log.reader.holes().iter().filter(|hole| !hole.overlaps(kept)) {
            // The survey has seen evidence that the recovery has removed since.
            let lost = match self.losses.iter().find(|loss| loss.offsets == hole.offsets) {
                Some(loss) => loss.transactions.clone(),
                None => log.lost_transactions(hole)?,
            };
            let has_room = lost.iter().all(|lost| lost.fate != TransactionFate::LeftOpen);
            if has_room && !log.accept_loss(hole, &lost, WallMillis(0))? {
                awaiting_tier.push(hole.offsets.clone());
            }
        }
        log.sync_now()?;
        Ok(Repaired { set_aside, awaiting_tier })
    }
}
