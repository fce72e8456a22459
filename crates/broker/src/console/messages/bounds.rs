//! Finds the offsets that a query has to scan in each partition.

use std::ops::Range;
use std::time::Duration;

use stream_client::OffsetSpec;
use stream_http::console::{Cursor, CursorPosition, MessageQuery, Order};

use super::filter::Times;
use super::lane::Lane;
use super::source::Source;

/// Records that are this much out of order are still found (milliseconds).
const DISORDER_MILLIS: i64 = 60_000;
/// Offsets of one probe: a single producer with a fast clock must not hide the others.
const PROBE_OFFSETS: i64 = 64;
/// Probes that check whether timestamps rise.
const SAMPLES: i64 = 16;
/// Scanning this many offsets is cheaper than probing them.
const UNPROBED_OFFSETS_MAX: i64 = 1000;
/// After this time the remaining partitions are scanned to their end instead.
const PROBING_TIME_MAX: Duration = Duration::from_secs(2);

/// A lane for each partition that has something to scan. `after` gets the high watermarks.
pub(super) fn lanes(
    source: &mut Source<'_>,
    partitions: &[i32],
    query: &MessageQuery,
    times: Times,
    after: &mut Cursor,
) -> Vec<Lane> {
    let mut lanes = Vec::new();
    for (partition, end) in source.offsets(partitions, OffsetSpec::Latest) {
        after.positions.insert(partition, CursorPosition { offset: end.offset, ..CursorPosition::default() });
        lanes.extend(lane(partition, end.offset, query));
    }
    look_up(source, &mut lanes, OffsetSpec::Earliest, |lane, offset, _| lane.start = lane.start.max(offset));
    let is_first_piece = query.cursor.is_none();
    // Oldest first, a cursor is past `since` already.
    if let Some(since) = times.since.filter(|_| is_first_piece || query.order == Order::NewestFirst) {
        look_up(source, &mut lanes, OffsetSpec::At(since), |lane, offset, _| {
            lane.start = if offset < 0 { lane.end } else { lane.start.max(offset) };
        });
    }
    if !is_first_piece {
        return lanes;
    }
    if lanes.len() > 1 {
        let first = OffsetSpec::At(times.since.unwrap_or(0));
        let spec = if query.order == Order::NewestFirst { OffsetSpec::MaxTimestamp } else { first };
        look_up(source, &mut lanes, spec, |lane, _, time| lane.unread_time = Some(time).filter(|time| *time >= 0));
    }
    if let Some(until) = times.until {
        cut_at_time(source, &mut lanes, until.saturating_add(DISORDER_MILLIS));
    }
    lanes
}

/// The part of a partition that the query's offsets and cursors leave; none if it is done.
fn lane(partition: i32, high_watermark: i64, query: &MessageQuery) -> Option<Lane> {
    let followed = query.after.as_ref().and_then(|after| after.positions.get(&partition));
    let mut lane = Lane::new(partition, query.order, followed.map_or(0, |position| position.offset)..high_watermark);
    let position = match &query.cursor {
        Some(cursor) => Some(cursor.positions.get(&partition)?),
        None => None,
    };
    let resume = position.map(|position| position.offset);
    let (starts, ends) = match query.order {
        Order::NewestFirst => ([None, None], [query.from.map(|from| from.saturating_add(1)), resume]),
        Order::OldestFirst => ([query.from, resume], [position.and_then(|position| position.end), None]),
    };
    lane.start = starts.into_iter().flatten().fold(lane.start, i64::max);
    lane.end = ends.into_iter().flatten().fold(lane.end, i64::min);
    lane.unread_time = position.and_then(|position| position.time);
    (lane.start < lane.end).then_some(lane)
}

/// Applies the offset and timestamp of a ListOffsets to each lane, and drops the lanes that failed or are empty then.
fn look_up(
    source: &mut Source<'_>,
    lanes: &mut Vec<Lane>,
    spec: OffsetSpec,
    mut apply: impl FnMut(&mut Lane, i64, i64),
) {
    let partitions: Vec<i32> = lanes.iter().map(|lane| lane.partition).collect();
    let found = source.offsets(&partitions, spec);
    lanes.retain_mut(|lane| {
        let Some(found) = found.get(&lane.partition) else { return false };
        apply(lane, found.offset, found.timestamp);
        lane.start < lane.end
    });
}

/// Ends each lane where all records are later than `time`.
fn cut_at_time(source: &mut Source<'_>, lanes: &mut Vec<Lane>, time: i64) {
    let mut first_late = Vec::new();
    look_up(source, lanes, OffsetSpec::At(time.saturating_add(1)), |lane, offset, _| {
        first_late.push((lane.partition, offset));
    });
    let deadline = source.elapsed() + PROBING_TIME_MAX;
    for lane in lanes {
        let first = first_late.iter().find(|(partition, offset)| *partition == lane.partition && *offset >= 0);
        let Some(late) = first.map(|(_, offset)| lane.start.max(*offset)..lane.end) else { continue };
        // After a failure the scan reads on, and reports it if it persists.
        if late.end - late.start > UNPROBED_OFFSETS_MAX
            && source.elapsed() < deadline
            && let Ok(end) = end_of(source, lane.partition, time, late)
        {
            lane.end = end;
        }
    }
}

/// The offset from which all records are later than `time`, or the end if timestamps do not rise: old records may have been resent.
fn end_of(source: &mut Source<'_>, partition: i32, time: i64, offsets: Range<i64>) -> Result<i64, String> {
    let Range { start: mut early, end } = offsets;
    let mut is_later = |offset: i64| -> Result<bool, String> {
        let read = source.read(partition, offset..end.min(offset.saturating_add(PROBE_OFFSETS)))?;
        Ok(!read.batches.is_empty() && read.batches.iter().all(|read| read.batch.header().base_timestamp > time))
    };
    // Otherwise the first late record was an exception.
    let mut late = if is_later(early)? { early } else { end };
    while late - early > 1 {
        let middle = early + (late - early) / 2;
        if is_later(middle)? {
            late = middle;
        } else {
            early = middle;
        }
    }
    for sample in (1..SAMPLES).map(|sample| late + (end - late) / SAMPLES * sample).filter(|offset| *offset < end) {
        if !is_later(sample)? {
            return Ok(end);
        }
    }
    Ok(late)
}
