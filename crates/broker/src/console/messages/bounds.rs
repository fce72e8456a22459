//! Finds the offsets that a query has to scan in each partition.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_admin::selection::TimeRange;
use stream_client::OffsetSpec;
use stream_console::{BlockedPartition, CursorPosition, MessageQuery, Messages, Order};

use super::lane::Lane;
use super::source::{Reader, Source};

/// Records that are this much out of order are still found (milliseconds).
const DISORDER_MILLIS: i64 = 60_000;
/// Offsets of one probe: a single producer with a fast clock must not hide the others.
const PROBE_OFFSETS: i64 = 64;
/// Probes that check whether timestamps rise.
const SAMPLES: i64 = 16;
/// Of tiered offsets, a page takes only one in so many of those probes: each costs two requests to the store.
const TIERED_SAMPLE_INTERVAL: i64 = 4;
/// Scanning this many offsets is cheaper than probing them.
const UNPROBED_OFFSETS_MAX: i64 = 1000;
/// After this time a page takes no more samples.
const SAMPLING_TIME_MAX: Duration = Duration::from_secs(2);

/// A lane for each partition that has something to scan. `result` gets the ends of the partitions.
pub(super) fn lanes(
    source: &mut Source<'_>,
    partitions: &[i32],
    query: &MessageQuery,
    times: TimeRange,
    is_tiered: bool,
    result: &mut Messages,
) -> Vec<Lane> {
    let mut lanes = Vec::new();
    for (partition, end) in log_ends(source, partitions, query, &mut result.open_transactions) {
        // Follow continues here, so it gets the records of an open transaction once that commits.
        result.after.positions.insert(partition, CursorPosition { offset: end, ..CursorPosition::default() });
        lanes.extend(lane(partition, end, query));
    }
    look_up(source, &mut lanes, OffsetSpec::Earliest, |lane, offset, _| lane.start = lane.start.max(offset));
    if is_tiered {
        look_up(source, &mut lanes, OffsetSpec::EarliestLocal, |lane, offset, _| lane.local_start = offset);
    }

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
    // Samples cannot rule out a late record. A page says so, and a download must be complete.
    if let Some(until) = times.until.filter(|_| query.file.is_none() && !query.scans_to_end) {
        cut_at_time(source, &mut lanes, until, query);
    }
    lanes
}

/// The high watermarks, or for committed records the last stable offsets. `blocked` gets those that cut the query short.
fn log_ends(
    source: &mut Source<'_>,
    partitions: &[i32],
    query: &MessageQuery,
    blocked: &mut Vec<BlockedPartition>,
) -> BTreeMap<i32, i64> {
    // The high watermarks come first, so that only an open transaction can leave a last stable offset below them.
    let high_watermarks = source.offsets(partitions, OffsetSpec::Latest);
    if query.reads_uncommitted {
        return high_watermarks.into_iter().map(|(partition, end)| (partition, end.offset)).collect();
    }

    let available: Vec<i32> = high_watermarks.keys().copied().collect();
    let mut ends = BTreeMap::new();
    for (partition, stable) in source.offsets(&available, OffsetSpec::LastStable) {
        let offset = stable.offset;
        let is_blocked = high_watermarks.get(&partition).is_some_and(|end| offset < end.offset);
        let wants_only_older = query.order == Order::NewestFirst && query.from.is_some_and(|from| from < offset);
        if is_blocked && !wants_only_older {
            blocked.push(BlockedPartition { partition, offset });
        }
        ends.insert(partition, offset);
    }
    ends
}

/// The part of a partition that the query's offsets and cursors leave; none if it is done.
fn lane(partition: i32, log_end: i64, query: &MessageQuery) -> Option<Lane> {
    let followed = query.after.as_ref().and_then(|after| after.positions.get(&partition));
    let mut lane = Lane::new(partition, query.order, followed.map_or(0, |position| position.offset)..log_end);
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

/// Ends each lane where its records are well past `until`.
fn cut_at_time(source: &mut Source<'_>, lanes: &mut Vec<Lane>, until: i64, query: &MessageQuery) {
    let time = until.saturating_add(DISORDER_MILLIS);
    let mut first_late = BTreeMap::new();
    look_up(source, lanes, OffsetSpec::At(time.saturating_add(1)), |lane, offset, _| {
        let first = lane.start.max(offset);
        if offset >= 0 && lane.end - first > UNPROBED_OFFSETS_MAX {
            first_late.insert(lane.partition, first);
        }
    });

    let is_over = source.timer(SAMPLING_TIME_MAX);
    let takes_sample =
        |number: i64, is_tiered: bool| !is_over() && (!is_tiered || number % TIERED_SAMPLE_INTERVAL == 0);
    let probed = lanes.iter_mut().filter_map(|lane| Some((*first_late.get(&lane.partition)?, lane))).collect();
    source.concurrently(probed, async |reader, (first, lane): (i64, &mut Lane)| {
        // After a failure the scan reads on, and reports it if it persists.
        if let Ok(end) = end_of(reader, lane, time, first, takes_sample).await {
            lane.is_cut_at_time = end < lane.end;
            lane.end = end;
        }
    });

    // The scan begins with a minute that has hardly any match. Its prefetch needs to know where that ends.
    if query.order == Order::NewestFirst && lanes.iter().any(|lane| lane.end <= lane.local_start) {
        look_up(source, lanes, OffsetSpec::At(until.saturating_add(1)), |lane, offset, _| {
            if (0..lane.local_start).contains(&offset) {
                lane.first_too_late = offset;
            }
        });
    }
}

/// The offset from which all records are later than `time`, or the end if timestamps do not rise: old records may have
/// been resent. `first` is the first such record.
async fn end_of(
    reader: &mut Reader<'_>,
    lane: &Lane,
    time: i64,
    first: i64,
    takes_sample: impl Fn(i64, bool) -> bool,
) -> Result<i64, String> {
    let end = lane.end;
    let mut is_later = async |offset: i64| -> Result<bool, String> {
        let read = reader.read(lane.partition, offset..end.min(offset.saturating_add(PROBE_OFFSETS))).await?;
        Ok(!read.batches.is_empty() && read.batches.iter().all(|read| read.batch.header().base_timestamp > time))
    };

    // The first late record may be an exception, or in the middle of its batch. Growing steps keep the search near it.
    let mut early = first;
    let mut late = first;
    while late < end && !is_later(late).await? {
        early = late;
        late = end.min(late.saturating_add((late - first).max(PROBE_OFFSETS)));
    }
    while late - early > PROBE_OFFSETS {
        let middle = early + (late - early) / 2;
        if is_later(middle).await? {
            late = middle;
        } else {
            early = middle;
        }
    }

    for number in 1..SAMPLES {
        let offset = late + (end - late) / SAMPLES * number;
        if offset < end && takes_sample(number, offset < lane.local_start) && !is_later(offset).await? {
            return Ok(end);
        }
    }
    Ok(late)
}
