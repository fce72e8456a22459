//! Open and aborted transactions of one log, and its last stable offset (KIP-98).
//!
//! ```text
//! first_unstable = the lowest first offset of a transaction that is open, or whose marker is not below the high watermark
//! last_stable    = first_unstable, clamped to log_start..=high_watermark
//! ```
//! The producer state knows which transactions are open, and turns a marker into an [`Ended`]. The leader, a follower and recovery all
//! pass that to [`Transactions::end`].
//!
//! A transaction is *abandoned* if an older release left it open in a cluster without transactions. It has no coordinator, so it
//! counts as aborted at once and holds back no reader. Its leader writes a real abort marker when transactions are enabled.

mod aborted;
mod index_file;
mod lookup;
mod read;
mod stored;
mod unload;

use std::collections::VecDeque;
use std::ops::Range;

use stream_types::{Offset, ProducerEpoch, ProducerId, WallMillis};

pub use aborted::AbortedTransaction;
pub(crate) use aborted::{AbortedIndex, IndexEntry};
pub(crate) use index_file::{ENTRY_BYTES, decode, encode, load_indexes, mark_unfinished, read_index, save_index};
pub(crate) use lookup::{AbortLookup, Overlapping};
pub(crate) use stored::{Block, StoredAborts};
pub(crate) use unload::ACTIVE_ENTRIES_MAX;

/// A transaction without a marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenTransaction {
    /// Its producer.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: ProducerEpoch,
    /// That of the producer's last marker, -1 if it has none.
    pub coordinator_epoch: i32,
    /// Its first record.
    pub first_offset: Offset,
    /// When this broker appended or recovered its first batch.
    pub started: WallMillis,
}

/// A transaction that a marker has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Ended {
    pub(crate) entry: IndexEntry,
    pub(crate) is_aborted: bool,
    pub(crate) was_abandoned: bool,
}

/// What readers need to know of transactions.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    first_open: Option<Offset>,
    abandoned: Vec<AbortedTransaction>,
    /// From the first record to the marker, of transactions whose markers may not be committed. Both ends ascend: a transaction that
    /// lies within a later one is left out.
    unreplicated: VecDeque<Range<Offset>>,
    /// The aborts that are resident in memory.
    pub(crate) aborted: AbortedIndex,
    /// The other aborts: see `unload.rs`.
    pub(crate) stored: StoredAborts,
}

impl Transactions {
    /// Records a marker that is in the log.
    pub(crate) fn end(&mut self, ended: Ended) {
        let AbortedTransaction { first_offset, last_offset, .. } = ended.entry.transaction;
        if ended.is_aborted {
            self.aborted.push(ended.entry);
        }
        if !ended.was_abandoned {
            self.hold_back(first_offset..last_offset);
        }
    }

    /// Keeps the last stable offset at the start of `range` until the high watermark has passed the marker at its end.
    pub(crate) fn hold_back(&mut self, range: Range<Offset>) {
        while self.unreplicated.back().is_some_and(|earlier| earlier.start >= range.start) {
            self.unreplicated.pop_back();
        }
        self.unreplicated.push_back(range);
    }

    /// Takes over which transactions are open.
    pub(crate) fn set_open(&mut self, open: OpenState) {
        (self.first_open, self.abandoned) = (open.first, open.abandoned);
    }

    /// Replaces the transactions whose markers may not be committed.
    pub(crate) fn set_unreplicated(&mut self, ranges: Vec<Range<Offset>>) {
        self.unreplicated.clear();
        for range in ranges {
            self.hold_back(range);
        }
    }

    pub(crate) fn advance_high_watermark(&mut self, high_watermark: Offset) {
        let committed = self.unreplicated.partition_point(|range| range.end < high_watermark);
        if committed > 0 {
            self.unreplicated.drain(..committed);
            // Recovery leaves as many as a segment has markers.
            self.unreplicated.shrink_to(UNREPLICATED_CAPACITY);
        }
    }

    pub(crate) fn first_unstable(&self) -> Option<Offset> {
        self.first_open.into_iter().chain(self.unreplicated.front().map(|range| range.start)).min()
    }

    pub(crate) fn unreplicated(&self) -> Vec<Range<Offset>> {
        self.unreplicated.iter().cloned().collect()
    }

    /// Forgets the aborts of the segments below `end`.
    pub(crate) fn remove_aborts_below(&mut self, end: Offset) {
        self.aborted.remove(Offset::ZERO..end);
        self.stored.remove(Offset::ZERO..end);
    }

    /// Changes whenever aborts are removed, or move between memory and their files.
    fn removals(&self) -> u64 {
        self.aborted.removals() + self.stored.removals()
    }
}

/// Room that the list of unreplicated transactions keeps.
const UNREPLICATED_CAPACITY: usize = 64;

/// The open transactions, as far as readers care.
#[derive(Debug, Default)]
pub(crate) struct OpenState {
    /// Of those that are not abandoned.
    pub(crate) first: Option<Offset>,
    pub(crate) abandoned: Vec<AbortedTransaction>,
}
