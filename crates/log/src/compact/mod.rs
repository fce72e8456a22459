//! Compaction: of each key, the last value stays (`cleanup.policy=compact`).
//!
//! Three steps, of which only the last is for the log's own thread: [`crate::Log::plan_compaction`] says which
//! closed segments take part, [`CompactionPlan::run`] reads them and writes what stays into new segments, and
//! [`crate::Log::apply_compaction`] puts those in their place.
//!
//! - Offsets stay. A batch that loses records keeps its offsets and sequence numbers; one that loses all goes,
//!   but for the last of its producer, and the last of a new segment: that one stays, empty if need be, so
//!   that a segment always reaches to the one after it.
//! - The first batch of a leader epoch stays in the same way. A replica that copies the log learns the epochs from the batches, and as
//!   leader it needs their exact starts to tell where a follower's log diverges.
//! - So does the empty batch that stands for an accepted loss, which tells that replica to drop the sequences before it.
//! - A tombstone stays until `delete.retention.ms` after it was first seen here; the batch remembers when
//!   that is (KIP-534). Removing it raises the log's tombstone horizon.
//! - Records without a key go. Records of committed transactions are like all others; those of aborted ones go and supersede nothing.
//!   Markers go last (`transactions.rs`). One that has to stay empty becomes a plain batch: a control batch always has its record.
//! - Only what is synced and below the last stable offset takes part.
//!
//! Files of a new segment are `.cleaned` while they are written, then synced and renamed to `.swap`. From the
//! moment that `.log.swap` is durable the old segments of its range are superfluous: they are removed, and
//! then the new ones get their names. Opening a log finishes whatever a crash has left of that.

mod apply;
mod filter;
mod horizon;
mod key_map;
mod origin;
mod plan;
mod run;
mod swap;
mod transactions;

pub use apply::Compacted;
pub use plan::CompactionPlan;
pub use run::{CompactionError, Replacement};
pub(crate) use swap::{Files, finish_swaps};
