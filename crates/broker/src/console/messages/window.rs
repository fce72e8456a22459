//! Reads the next window of a lane.
//!
//! Logs are read forwards. Oldest first, a window may therefore stop anywhere. Newest first, its last records are needed first, so a
//! window that turns out too large is discarded and read again smaller.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use stream_client::{ReadBatch, Uncommitted};
use stream_codec::batch::BatchError;
use stream_console::Order;
use stream_types::limits;

use super::lane::{Held, Lane};
use super::prefetch;
use super::scan::HELD_BYTES_MAX;
use super::select::{Location, Selector};
use super::source::Source;

/// Read for one window (bytes).
const WINDOW_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Spent on filtering one window.
const WINDOW_TIME_MAX: Duration = Duration::from_millis(250);
/// Records between two readings of the clock, unless the filter is slow.
const RECORDS_PER_CHECK: usize = 64;

struct Window {
    partition: i32,
    order: Order,
    offsets: Range<i64>,
    /// Matches that the scan can still return.
    room: usize,
    /// [`Source::busy`] at its start.
    began: Duration,
    /// By offset.
    held: VecDeque<Held>,
    held_bytes: usize,
    /// The offsets that were examined, and whose matches are all held.
    covered: Range<i64>,
    /// The timestamps at the two ends of `covered`.
    first_time: Option<i64>,
    last_time: Option<i64>,
    records: usize,
    read_bytes: usize,
}

/// Moves a lane without held records on by at least one offset. Returns the bytes that were read.
pub(super) fn advance(lane: &mut Lane, source: &mut Source<'_>, selector: &mut Selector<'_>, room: usize) -> usize {
    let mut read_bytes = 0;
    loop {
        let fitting = i64::try_from(WINDOW_BYTES_MAX / 2 / source.bytes_per_offset.max(1)).unwrap_or(i64::MAX);
        let step = prefetch::ready_offsets(lane).unwrap_or(fitting).min(fitting).min(lane.step).max(1);
        let mut window = Window::new(lane, step, room, source.busy());
        let result = window.read(source, selector);
        read_bytes += window.read_bytes;
        if let Err(reason) = result {
            source.fail(lane.partition, reason);
            lane.abandon();
            return read_bytes;
        }
        if window.covered.end < window.offsets.end && lane.order == Order::NewestFirst {
            lane.step = (window.covered.end - window.offsets.start) / 2;
            continue;
        }
        if window.covered == window.offsets && source.busy().saturating_sub(window.began) <= WINDOW_TIME_MAX / 2 {
            lane.step = step.saturating_mul(2);
        }
        window.hand_to(lane);
        return read_bytes;
    }
}

impl Window {
    fn new(lane: &Lane, step: i64, room: usize, began: Duration) -> Window {
        let offsets = lane.next_offsets(step);
        Window {
            partition: lane.partition,
            order: lane.order,
            covered: offsets.start..offsets.start,
            offsets,
            room,
            began,
            held: VecDeque::new(),
            held_bytes: 0,
            first_time: None,
            last_time: None,
            records: 0,
            read_bytes: 0,
        }
    }

    fn hand_to(self, lane: &mut Lane) {
        match self.order {
            Order::NewestFirst => {
                (lane.end, lane.unread_time) = (self.covered.start, self.first_time.or(lane.unread_time));
                lane.held = self.held.into_iter().rev().collect();
            }
            Order::OldestFirst => {
                (lane.start, lane.unread_time) = (self.covered.end, self.last_time.or(lane.unread_time));
                lane.held = self.held;
            }
        }
    }

    /// Covers at least one offset.
    fn read(&mut self, source: &mut Source<'_>, selector: &mut Selector<'_>) -> Result<(), String> {
        while self.covered.end < self.offsets.end {
            let read = source.read(self.partition, self.covered.end..self.offsets.end)?;
            for batch in &read.batches {
                let header = batch.batch.header();
                self.read_bytes += header.size();

                let hidden = batch.transaction.filter(|_| !selector.query.reads_uncommitted);
                if hidden == Some(Uncommitted::Unstable) {
                    // The lane ends at a last stable offset, so this batch was decided. To skip it might lose a committed one.
                    return Err("a new leader has not caught up with the transactions yet".to_owned());
                }

                if hidden.is_some() || !selector.filter.may_match(&batch.batch) {
                    self.note_time(header.max_timestamp, header.base_timestamp);
                } else {
                    match self.examine(batch, source, selector) {
                        Ok(true) => {}
                        Ok(false) => return Ok(()),
                        // The other batches of the partition are still worth showing.
                        Err(error) => {
                            let reason = format!("the batch at offset {} cannot be read: {error}", header.base_offset);
                            source.fail(self.partition, reason);
                        }
                    }
                }
                self.cover(header.next_offset().get());
                if self.is_full() || self.is_late(source) {
                    return Ok(());
                }
            }
            self.cover(read.next_offset);
            if self.read_bytes > WINDOW_BYTES_MAX {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether the window reached the end of the batch.
    fn examine(
        &mut self,
        read: &ReadBatch,
        source: &Source<'_>,
        selector: &mut Selector<'_>,
    ) -> Result<bool, BatchError> {
        let batch = &read.batch;
        let (is_slow, mut is_stopped) = (selector.filter.is_slow(), false);
        batch.opened(limits::DECOMPRESSED_BATCH_BYTES_MAX)?.each(|record| {
            let offset = batch.offset_of(&record).get();
            if offset < self.covered.end || offset >= self.offsets.end {
                return Ok(offset < self.offsets.end);
            }
            let location = Location { partition: self.partition, offset, timestamp: batch.timestamp_of(&record) };
            self.note_time(location.timestamp, location.timestamp);
            if let Some((selected, bytes)) = selector.select(location, &record, read.transaction) {
                self.hold(Held { location, bytes, selected });
            }
            self.cover(offset.saturating_add(1));
            self.records += 1;
            let checks_clock = is_slow || self.records.is_multiple_of(RECORDS_PER_CHECK);
            is_stopped = self.is_full() || (checks_clock && self.is_late(source));
            Ok(!is_stopped)
        })?;
        Ok(!is_stopped)
    }

    fn cover(&mut self, end: i64) {
        self.covered.end = end.clamp(self.covered.end, self.offsets.end);
    }

    fn note_time(&mut self, first: i64, last: i64) {
        (self.first_time, self.last_time) = (self.first_time.or(Some(first)), Some(last));
    }

    /// Newest first, a new match displaces the oldest.
    fn hold(&mut self, held: Held) {
        self.held_bytes += held.bytes;
        self.held.push_back(held);
        while self.order == Order::NewestFirst
            && (self.held.len() > self.room || (self.held_bytes > HELD_BYTES_MAX && self.held.len() > 1))
        {
            let Some(Held { location, bytes, .. }) = self.held.pop_front() else { return };
            self.held_bytes -= bytes;
            (self.covered.start, self.first_time) = (location.offset.saturating_add(1), Some(location.timestamp));
        }
    }

    fn is_full(&self) -> bool {
        self.order == Order::OldestFirst && (self.held.len() >= self.room || self.held_bytes >= HELD_BYTES_MAX)
    }

    fn is_late(&self, source: &Source<'_>) -> bool {
        source.busy().saturating_sub(self.began) > WINDOW_TIME_MAX
    }
}
