//! Looks through partitions from their ends, the newest record first, until there are enough or the budget is spent.
//!
//! Logs are read forwards, so a range before the end is read first, and then the one before that. The partition that is looked at next is
//! the one whose records are the newest. Where a scan stops, the next one can go on: `low <= resume <= end` of each partition.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::batch::{Batch, BatchError, BatchHeader, HEADER_BYTES};
use stream_http::console::Wanted;
use stream_log::{LogReader, ReadBound, ReadError, SlicePart};
use stream_types::{Offset, limits};

use super::pick::{Kept, Picker, Place};

/// Read at a time (bytes).
const READ_BYTES: usize = 1024 * 1024;
/// Read for one range before it is made smaller (bytes).
const RANGE_BYTES_MAX: usize = 8 * READ_BYTES;
/// The same in time: a condition may be slow.
const RANGE_TIME_MAX: Duration = Duration::from_millis(250);
/// Read by one scan (bytes).
const SCAN_BYTES_MAX: usize = 64 * READ_BYTES;
const SCAN_TIME_MAX: Duration = Duration::from_secs(1);
/// What is found and kept at the same time (bytes).
const HELD_BYTES_MAX: usize = 16 * READ_BYTES;
/// Records between two looks at the clock.
const RECORDS_A_LOOK: u32 = 64;

struct Held {
    place: Place,
    bytes: usize,
    kept: Kept,
}

/// What is left to look at of one partition.
pub(super) struct Lane {
    partition: i32,
    reader: Arc<LogReader>,
    low: i64,
    end: i64,
    /// About that of the newest record before the end.
    time: i64,
    /// Offsets of the next range.
    step: i64,
    /// Found and not taken yet, the newest first.
    held: VecDeque<Held>,
    /// Why it cannot be read.
    pub(super) failure: Option<ReadError>,
}

/// One range that was read.
struct Range {
    held: VecDeque<Held>,
    held_bytes: usize,
    /// What is before was not looked at.
    end: i64,
    time: Option<i64>,
    read: usize,
}

/// A scan, with what it may still cost.
pub(super) struct Scan<'a> {
    pub(super) lanes: Vec<Lane>,
    pub(super) picker: Picker<'a>,
    /// Since the scan began.
    pub(super) elapsed: &'a dyn Fn() -> Duration,
}

impl Lane {
    /// Offsets from `low` on and before `end`.
    pub(super) fn new(partition: i32, reader: &Arc<LogReader>, (low, end): (i64, i64), wanted: &Wanted) -> Lane {
        let limit = i64::try_from(wanted.limit).unwrap_or(i64::MAX).max(1);
        let records = reader.log_end().get().saturating_sub(reader.log_start().get()).max(1);
        let record_bytes = i64::try_from(reader.size().bytes).unwrap_or(i64::MAX) / records;
        let step = (RANGE_BYTES_MAX as i64 / 2 / record_bytes.max(1)).max(1);
        // Every record is wanted where nothing is looked for.
        let step = if wanted.search.is_empty() { step.min(limit) } else { step };
        let newest = if end > low { header_at(reader, end - 1) } else { None };
        // Unknown times come first.
        let time = newest.map_or(i64::MAX, |header| header.max_timestamp);
        Lane { partition, reader: Arc::clone(reader), low, end, time, step, held: VecDeque::new(), failure: None }
    }

    /// The partition, and the offset before which the next scan goes on; none where nothing is left.
    pub(super) fn resume(&self) -> Option<(i32, i64)> {
        let offset = self.held.front().map_or(self.end, |held| held.place.offset.saturating_add(1));
        (offset > self.low).then_some((self.partition, offset))
    }

    /// Records that were not looked at.
    pub(super) fn left(&self) -> i64 {
        self.resume().map_or(0, |(_, offset)| offset - self.low)
    }

    /// About the time of the newest record that was not taken.
    pub(super) fn newest(&self) -> i64 {
        self.held.front().map_or(self.time, |held| held.place.timestamp)
    }

    fn take_range(&mut self, range: Range) {
        self.end = range.end;
        self.time = range.time.unwrap_or(self.time);
        self.held = range.held.into_iter().rev().collect();
    }

    /// Gives up the oldest that was found: it will be found again.
    fn put_back(&mut self) {
        if let Some(oldest) = self.held.pop_back() {
            self.end = oldest.place.offset.saturating_add(1);
            self.time = oldest.place.timestamp;
        }
    }
}

impl fmt::Display for Lane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Partition {}", self.partition)
    }
}

/// Of the batch that holds an offset, or of the next one; the rest of it is not read.
fn header_at(reader: &LogReader, offset: i64) -> Option<BatchHeader> {
    let mut slice = reader.read(Offset(offset), 1, ReadBound::HighWatermark, true).ok()?;
    slice.parts.truncate(1);
    if let Some(SlicePart::File { len, .. }) = slice.parts.first_mut() {
        *len = (*len).min(HEADER_BYTES);
    }
    slice.len = HEADER_BYTES;
    BatchHeader::parse(&slice.to_bytes().ok()?).ok()
}

impl Scan<'_> {
    /// At most so many as are wanted, the newest first.
    pub(super) fn run(&mut self) -> Vec<Kept> {
        let limit = self.picker.wanted.limit;
        let (mut found, mut found_bytes, mut read, mut is_spent) = (Vec::new(), 0, 0, false);
        while found.len() < limit && found_bytes < HELD_BYTES_MAX {
            // Once the budget is spent, what was found is all that there is.
            let has_more = |lane: &Lane| !lane.held.is_empty() || (!is_spent && lane.end > lane.low);
            let newest = self.lanes.iter_mut().filter(|lane| has_more(lane)).max_by_key(|lane| lane.newest());
            let Some(lane) = newest else { break };
            if let Some(next) = lane.held.pop_front() {
                found_bytes += next.bytes;
                found.push(next.kept);
                continue;
            }
            let mut eye = Eye { picker: &mut self.picker, limit: limit - found.len(), elapsed: self.elapsed };
            read += eye.look_back(lane);
            is_spent = read >= SCAN_BYTES_MAX || (self.elapsed)() >= SCAN_TIME_MAX;
            self.put_back(limit - found.len());
        }
        found
    }

    /// Keeps no more than can still be taken.
    fn put_back(&mut self, limit: usize) {
        let held = || self.lanes.iter().flat_map(|lane| &lane.held);
        let (mut count, mut bytes) = (held().count(), held().map(|held| held.bytes).sum::<usize>());
        while count > limit.max(1) || (bytes > HELD_BYTES_MAX && count > 1) {
            let with_oldest = self.lanes.iter_mut().filter(|lane| !lane.held.is_empty());
            let Some(lane) = with_oldest.min_by_key(|lane| lane.held.back().map(|held| held.place.timestamp)) else {
                return;
            };
            bytes -= lane.held.back().map_or(0, |held| held.bytes);
            count -= 1;
            lane.put_back();
        }
    }
}

/// What looks at one range.
struct Eye<'a, 'b> {
    picker: &'a mut Picker<'b>,
    limit: usize,
    elapsed: &'a dyn Fn() -> Duration,
}

impl Eye<'_, '_> {
    /// Looks at the range before the end of a lane; returns the bytes that were read.
    fn look_back(&mut self, lane: &mut Lane) -> usize {
        let mut read = 0;
        loop {
            let from = lane.end.saturating_sub(lane.step).max(lane.low);
            let began = (self.elapsed)();
            match self.range(lane, from, began) {
                Ok(Ok(range)) => {
                    let is_small = range.read <= RANGE_BYTES_MAX / 2 && (self.elapsed)() - began <= RANGE_TIME_MAX / 2;
                    if is_small && range.end == from {
                        lane.step = lane.step.saturating_mul(2);
                    }
                    read += range.read;
                    lane.take_range(range);
                    return read;
                }
                // The newest are at its end, which is still far.
                Ok(Err(TooMuch { passed, read: in_vain })) => {
                    read += in_vain;
                    lane.step = (passed / 2).max(1);
                }
                Err(error) => {
                    lane.failure = Some(error);
                    lane.end = lane.low;
                    return read;
                }
            }
        }
    }

    /// The last records of a range that are wanted. A single offset is never too much.
    fn range(&mut self, lane: &Lane, from: i64, began: Duration) -> Result<Result<Range, TooMuch>, ReadError> {
        let mut range = Range { held: VecDeque::new(), held_bytes: 0, end: from, time: None, read: 0 };
        let mut next = Offset(from);
        while next.get() < lane.end {
            let batches = lane.reader.read_batches(next, READ_BYTES, ReadBound::HighWatermark)?;
            let Some(last) = batches.last() else { break };
            next = last.header().next_offset();
            for batch in batches.iter().take_while(|batch| batch.header().base_offset.get() < lane.end) {
                range.read += batch.bytes().len();
                range.time = range.time.or(Some(batch.header().base_timestamp));
                let mut stopped_at = None;
                if !batch.header().attributes.is_control() && self.picker.may_be_in(batch) {
                    // What cannot be opened is passed over: consumers are told of it.
                    let _ = self.open(lane, batch, from, began, &mut range, &mut stopped_at);
                }
                let reached = stopped_at.unwrap_or(batch.header().next_offset().get());
                let is_too_much = range.read > RANGE_BYTES_MAX || self.is_late(began);
                if reached < lane.end && lane.end - from > 1 && (is_too_much || stopped_at.is_some()) {
                    return Ok(Err(TooMuch { passed: reached - from, read: range.read }));
                }
            }
        }
        Ok(Ok(range))
    }

    fn is_late(&self, began: Duration) -> bool {
        (self.elapsed)() - began > RANGE_TIME_MAX
    }

    fn open(
        &mut self,
        lane: &Lane,
        batch: &Batch,
        from: i64,
        began: Duration,
        range: &mut Range,
        stopped_at: &mut Option<i64>,
    ) -> Result<(), BatchError> {
        let (mut records, mut transaction) = (0_u32, None);
        let looks_often = self.picker.conditions.are_slow();
        batch.opened(limits::DECOMPRESSED_BATCH_BYTES_MAX)?.each(|record| {
            let offset = batch.offset_of(&record).get();
            if offset >= lane.end {
                return Ok(false);
            }
            if offset < from {
                return Ok(true);
            }
            records += 1;
            if (looks_often || records.is_multiple_of(RECORDS_A_LOOK)) && self.is_late(began) {
                *stopped_at = Some(offset);
                return Ok(false);
            }
            let place = Place { partition: lane.partition, offset, timestamp: batch.timestamp_of(&record) };
            if let Some((mut kept, bytes)) = self.picker.pick(place, &record) {
                if let Kept::Message(message) = &mut kept {
                    message.transaction = *transaction.get_or_insert_with(|| transaction_state(&lane.reader, batch));
                }
                range.push(Held { place, bytes, kept }, self.limit);
            }
            Ok(true)
        })
    }
}

/// Why `read_committed` consumers do not get the records of a transactional batch, if so.
fn transaction_state(reader: &LogReader, batch: &Batch) -> Option<&'static str> {
    let header = batch.header();
    if !header.attributes.is_transactional() {
        return None;
    }
    // Read first: a transaction that is aborted in between must not look committed.
    let is_unstable = header.base_offset >= reader.last_stable_offset();
    let aborted = reader.aborted_between(header.base_offset, header.next_offset());
    if aborted.iter().any(|aborted| aborted.producer_id == header.producer_id) {
        return Some("aborted");
    }
    is_unstable.then_some("unstable")
}

/// A range has more than can be read at once.
struct TooMuch {
    /// Offsets that were passed until then.
    passed: i64,
    read: usize,
}

impl Range {
    /// Only the newest are kept; the range ends before them then.
    fn push(&mut self, held: Held, limit: usize) {
        self.held_bytes += held.bytes;
        self.held.push_back(held);
        while self.held.len() > limit.max(1) || (self.held_bytes > HELD_BYTES_MAX && self.held.len() > 1) {
            let Some(oldest) = self.held.pop_front() else { return };
            self.held_bytes -= oldest.bytes;
            self.end = oldest.place.offset.saturating_add(1);
            self.time = Some(oldest.place.timestamp);
        }
    }
}
