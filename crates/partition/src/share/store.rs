//! Loading the share coordinator's state, and the changes that it does not have yet.

use std::collections::VecDeque;

use stream_types::share::{DeliveryState, StateRange, StateWrite, StoredState};
use stream_types::{LeaderEpoch, Offset};

use super::unfinished::{Span, State, Unfinished};
use super::{Cause, ShareConfig, SharePartition, count};

/// Changes in one write. While as many are queued, nothing is acquired.
const WRITE_RANGES_MAX: usize = 8192;

/// Counts the changes since the load.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Version(usize);

#[derive(Debug, Default)]
pub(super) struct Changes {
    state_epoch: i32,
    leader_epoch: LeaderEpoch,
    stored: Version,
    queued: VecDeque<StateRange>,
    /// How many of `queued` are being written.
    in_flight: usize,
    has_failed: bool,
    /// The last write has failed because the share coordinator has no memory for more ranges.
    pub(super) is_refused: bool,
}

impl Changes {
    pub(super) fn len(&self) -> usize {
        self.queued.len()
    }

    /// Whether further deliveries could not be acknowledged soon.
    pub(super) fn is_backlogged(&self) -> bool {
        (self.has_failed && !self.is_refused) || self.queued.len() >= WRITE_RANGES_MAX
    }

    pub(super) fn push(&mut self, span: &Span, state: DeliveryState) {
        let (first, last) = (span.offsets.start, span.offsets.end.plus(-1));
        assert!(first <= last);
        self.queued.push_back(StateRange { first, last, state, delivery_count: span.delivery_count });
    }
}

impl SharePartition {
    /// `stored` has a start offset, and this leader's epoch. Earlier leaders may have delivered any offset below `delivered_end`.
    pub fn load(config: ShareConfig, stored: &StoredState, delivered_end: Offset) -> SharePartition {
        let (mut unfinished, mut end) = (Unfinished::default(), stored.start_offset);
        for range in &stored.ranges {
            let offsets = range.first.max(end)..Offset(range.last.0.saturating_add(1));
            if offsets.is_empty() {
                continue;
            }
            unfinished.insert(Span::undelivered(end..offsets.start));
            end = offsets.end;
            let StateRange { delivery_count, .. } = *range;
            let state = match range.state {
                DeliveryState::Acknowledged | DeliveryState::Archived => continue,
                DeliveryState::Available => State::Available,
                DeliveryState::Archiving => {
                    // The cause is not stored.
                    let is_exhausted = delivery_count >= config.delivery_count_limit;
                    let cause = if is_exhausted { Cause::DeliveryLimit } else { Cause::Rejected };
                    State::Archiving { cause, version: Version::default() }
                }
            };
            unfinished.insert(Span { delivery_size: count(&offsets), offsets, state, delivery_count });
        }
        let changes =
            Changes { state_epoch: stored.state_epoch, leader_epoch: stored.leader_epoch, ..Changes::default() };
        let (outcomes, reasons) = Default::default();
        SharePartition { config, unfinished, end, contested: Offset::ZERO..delivered_end, changes, outcomes, reasons }
    }

    /// Includes every change so far.
    pub fn version(&self) -> Version {
        Version(self.changes.stored.0 + self.changes.queued.len())
    }

    /// Whether the share coordinator has committed it.
    pub fn is_stored(&self, version: Version) -> bool {
        version <= self.changes.stored
    }

    /// Whether the last write has failed. No new record is acquired until one succeeds.
    pub fn has_failed_write(&self) -> bool {
        self.changes.has_failed
    }

    /// It changes when the group's offsets are reset.
    pub fn state_epoch(&self) -> i32 {
        self.changes.state_epoch
    }

    /// Whether a write is in flight.
    pub fn is_writing(&self) -> bool {
        self.changes.in_flight > 0
    }

    /// The next write, unless one is in flight or nothing has changed. [`SharePartition::end_write`] must follow.
    pub fn begin_write(&mut self) -> Option<StateWrite> {
        if self.is_writing() || self.changes.queued.is_empty() {
            return None;
        }
        let (start_offset, changes) = (self.start_offset(), &mut self.changes);
        changes.in_flight = changes.queued.len().min(WRITE_RANGES_MAX);
        let ranges = changes.queued.range(..changes.in_flight).filter(|range| range.last >= start_offset);
        let ranges = ranges.map(|range| StateRange { first: range.first.max(start_offset), ..*range }).collect();
        Some(StateWrite { state_epoch: changes.state_epoch, leader_epoch: changes.leader_epoch, start_offset, ranges })
    }

    /// After a failure, the next write repeats the changes.
    pub fn end_write(&mut self, is_committed: bool) {
        assert!(self.is_writing());
        let changes = &mut self.changes;
        let written = std::mem::take(&mut changes.in_flight);
        changes.has_failed = !is_committed;
        changes.is_refused = false;
        if is_committed {
            changes.queued.drain(..written);
            changes.queued.shrink_to(changes.queued.len() * 2 + 16);
            changes.stored.0 += written;
        }
    }

    /// Ends a write for which the share coordinator has no memory. Unfinished records are still delivered again, because only their
    /// acknowledgements shrink the state, so that a later write fits.
    pub fn end_refused_write(&mut self) {
        self.end_write(false);
        self.changes.is_refused = true;
    }
}
