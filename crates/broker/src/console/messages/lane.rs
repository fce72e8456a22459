//! What is left to scan of one partition.
//!
//! ```text
//! newest first:  start ── unread ── end ── held ── returned
//! oldest first:  returned ── held ── start ── unread ── end
//! ```

use std::collections::VecDeque;
use std::ops::Range;

use stream_console::{CursorPosition, Order};

use super::select::{Location, Selected};

/// A matching record that has not been returned yet.
pub(super) struct Held {
    pub(super) location: Location,
    /// Its memory.
    pub(super) bytes: usize,
    pub(super) selected: Selected,
}

pub(super) struct Lane {
    pub(super) partition: i32,
    pub(super) order: Order,
    pub(super) start: i64,
    pub(super) end: i64,
    /// Approximate timestamp of the next unread record.
    pub(super) unread_time: Option<i64>,
    /// Offsets of the next window.
    pub(super) step: i64,
    /// Lower offsets are read from the object store.
    pub(super) local_start: i64,
    /// The last offsets that the leader was made to download.
    pub(super) prefetched: Range<i64>,
    /// The first record after the query's time, if it is tiered and was looked up.
    pub(super) first_too_late: i64,
    /// Its end was lowered to where the timestamps pass the query's, and what follows is not scanned.
    pub(super) is_cut_at_time: bool,
    /// In the order of the result.
    pub(super) held: VecDeque<Held>,
    /// Offsets that were given up after a failure.
    pub(super) abandoned: i64,
}

impl Lane {
    pub(super) fn new(partition: i32, order: Order, Range { start, end }: Range<i64>) -> Lane {
        Lane {
            partition,
            order,
            start,
            end,
            unread_time: None,
            step: 1,
            local_start: 0,
            prefetched: 0..0,
            first_too_late: i64::MAX,
            is_cut_at_time: false,
            held: VecDeque::new(),
            abandoned: 0,
        }
    }

    /// The number of offsets for the next piece.
    pub(super) fn left(&self) -> i64 {
        let left = self.offsets_left();
        (left.end - left.start).max(0)
    }

    /// The next unread offsets, at most `count` of them.
    pub(super) fn next_offsets(&self, count: i64) -> Range<i64> {
        match self.order {
            Order::NewestFirst => self.end.saturating_sub(count).max(self.start)..self.end,
            Order::OldestFirst => self.start..self.start.saturating_add(count).min(self.end),
        }
    }

    pub(super) fn has_left(&self, offset: i64) -> bool {
        self.offsets_left().contains(&offset)
    }

    /// Where the next piece continues; none if the lane is done.
    pub(super) fn position(&self) -> Option<CursorPosition> {
        let (left, time) = (self.offsets_left(), self.time());
        (!left.is_empty()).then_some(match self.order {
            Order::NewestFirst => CursorPosition { offset: left.end, time, end: None },
            Order::OldestFirst => CursorPosition { offset: left.start, time, end: Some(left.end) },
        })
    }

    /// Approximate timestamp of the next record.
    pub(super) fn time(&self) -> Option<i64> {
        self.held.front().map_or(self.unread_time, |held| Some(held.location.timestamp))
    }

    /// The lane with the highest rank is next. An unknown time comes first.
    pub(super) fn rank(&self) -> i64 {
        self.time().map_or(i64::MAX, |time| self.rank_of(time))
    }

    /// The rank of the last held record.
    pub(super) fn last_rank(&self) -> Option<i64> {
        self.held.back().map(|held| self.rank_of(held.location.timestamp))
    }

    /// Drops the last held record, which becomes unread again. Returns its memory.
    pub(super) fn release_last(&mut self) -> usize {
        let Some(Held { location, bytes, .. }) = self.held.pop_back() else { return 0 };
        match self.order {
            Order::NewestFirst => self.end = location.offset.saturating_add(1),
            Order::OldestFirst => self.start = location.offset,
        }
        self.unread_time = Some(location.timestamp);
        bytes
    }

    /// Gives up the unread offsets.
    pub(super) fn abandon(&mut self) {
        self.abandoned += (self.end - self.start).max(0);
        self.end = self.start;
    }

    fn rank_of(&self, time: i64) -> i64 {
        match self.order {
            Order::NewestFirst => time,
            Order::OldestFirst => time.saturating_neg(),
        }
    }

    fn offsets_left(&self) -> Range<i64> {
        match (self.held.front().map(|held| held.location.offset), self.order) {
            (None, _) => self.start..self.end,
            (Some(next), Order::NewestFirst) => self.start..next.saturating_add(1),
            (Some(next), Order::OldestFirst) => next..self.end,
        }
    }
}
