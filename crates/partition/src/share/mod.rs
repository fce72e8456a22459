//! One partition as one share group consumes it (KIP-932), on the partition's leader.
//!
//! ```text
//!  finished | unfinished ranges, and finished offsets between them | never delivered
//!           ^ start offset                                         ^ end
//!
//!  available -> acquired -> finished
//!      ^         |    `---> archiving -> finished
//!      `- waiting'
//! ```
//! - Only unfinished offsets are in memory, as ranges that ignore record batches. So a slow record holds up no other.
//! - A record at its delivery limit is archived only if there is a dead-letter topic, or the group drops it. Otherwise it is retried.
//! - A change takes effect at once, and is queued for the share coordinator. It is never rolled back: a failed write is repeated.
//! - An acknowledgement is confirmed, and a dead letter written, only once its [`Version`] is stored.
//! - Acquisitions and backoffs are not stored. A leader that resigns hands them over.

mod acknowledge;
mod acquire;
mod archive;
mod handover;
mod release;
mod store;
mod unfinished;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use stream_types::Offset;

pub use acknowledge::{AcknowledgeError, AcknowledgeType, Acknowledgement};
pub use acquire::{Acquired, Acquisition, Demand, LogBatch};
pub use archive::{Cause, DeadLetter};
pub use handover::Unavailable;
pub use release::Exhausted;
use store::Changes;
pub use store::Version;
pub use unfinished::Counts;
use unfinished::{State, Unfinished};

/// Unfinished offsets of one share partition, when a large batch takes it beyond its lock limit.
const UNFINISHED_MAX: u64 = 12_000;
/// The memory of one range or change, with the overhead of its collection (bytes).
const RANGE_BYTES: usize = 128;
/// The same for the longest reason of a rejection.
const REASON_BYTES: usize = 1100;

/// The holder of a lock: a member id.
pub type Owner = Arc<str>;

/// The group's configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareConfig {
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`
    pub delivery_count_limit: i16,
    /// `share.partition.max.record.locks`
    pub locks_max: u64,
    /// `share.renew.acknowledge.enable`
    pub allows_renewal: bool,
    /// `hanzo.share.retry.backoff.ms`
    pub backoff: Duration,
    /// `hanzo.share.retry.backoff.max.ms`
    pub backoff_max: Duration,
    /// Whether the group has a dead-letter topic.
    pub has_dead_letters: bool,
    /// `hanzo.share.drop.at.limit`
    pub drops_at_limit: bool,
}

/// How deliveries have ended, in offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Outcomes {
    /// By a member.
    pub accepted: u64,
    /// By a member, or with its session.
    pub released: u64,
    /// Their locks ran out.
    pub expired: u64,
    /// Given up without a dead letter.
    pub dropped: u64,
}

/// The delivery state of a partition's records.
#[derive(Debug)]
pub struct SharePartition {
    /// A new value applies from the next transition on.
    pub config: ShareConfig,
    unfinished: Unfinished,
    end: Offset,
    /// Covers every offset that more than one member may have received.
    contested: Range<Offset>,
    changes: Changes,
    outcomes: Outcomes,
    /// What workers have said about archiving offsets. Not stored.
    reasons: BTreeMap<Offset, Arc<str>>,
}

impl SharePartition {
    /// Every offset below it is finished.
    pub fn start_offset(&self) -> Offset {
        self.unfinished.iter().next().map_or(self.end, |span| span.offsets.start)
    }

    /// No offset from here on has been delivered.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The unfinished offsets by state.
    pub fn counts(&self) -> Counts {
        self.unfinished.counts()
    }

    /// Those since the last call.
    pub fn take_outcomes(&mut self) -> Outcomes {
        std::mem::take(&mut self.outcomes)
    }

    /// The lowest locked offset, and its holder.
    pub fn oldest_lock(&self) -> Option<(Offset, &Owner)> {
        self.unfinished.iter().find_map(|span| match &span.state {
            State::Acquired { owner, .. } => Some((span.offsets.start, owner)),
            _ => None,
        })
    }

    /// Whether loading it again would give the same state.
    pub fn is_idle(&self) -> bool {
        self.counts().total() == self.counts().available && self.is_stored(self.version())
    }

    /// Its approximate size.
    pub fn memory_bytes(&self) -> usize {
        (self.unfinished.len() + self.changes.len()) * RANGE_BYTES + self.reasons.len() * REASON_BYTES
    }
}

fn count(offsets: &Range<Offset>) -> u64 {
    u64::try_from(offsets.end.0 - offsets.start.0).unwrap_or(0)
}

fn intersection(left: &Range<Offset>, right: &Range<Offset>) -> Range<Offset> {
    left.start.max(right.start)..left.end.min(right.end)
}
