//! Merges partitions by timestamp until it has enough records or its budget is spent. Within a partition the order is that of offsets.

use std::time::Duration;

use super::lane::Lane;
use super::select::{Selected, Selector};
use super::source::Source;
use super::{prefetch, window};

/// Read by one scan (bytes).
const SCAN_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Spent on filtering and decoding by one search.
const BUSY_TIME_MAX: Duration = Duration::from_secs(1);
/// Spent by one scan, including the time that it waits for leaders.
const SCAN_TIME_MAX: Duration = Duration::from_secs(4);
/// Memory of the records that are returned, and again of those that are held (bytes).
pub(super) const HELD_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Offsets of a partition's first window: in a search, and at least otherwise.
const SEARCH_STEP: usize = 1024;
const STEP_MIN: usize = 16;

/// At most the query's limit of records, in its order.
pub(super) fn run(lanes: &mut [Lane], source: &mut Source<'_>, selector: &mut Selector<'_>) -> Vec<Selected> {
    let (limit, is_search) = (selector.query.limit, !selector.query.search.is_empty());
    let step = if is_search { SEARCH_STEP } else { (2 * limit / lanes.len().max(1)).max(STEP_MIN).min(limit) };
    for lane in lanes.iter_mut() {
        lane.step = i64::try_from(step).unwrap_or(i64::MAX);
    }
    let deadline = source.elapsed() + SCAN_TIME_MAX;
    let (mut result, mut result_bytes, mut read_bytes, mut is_spent) = (Vec::new(), 0, 0, false);
    let mut drains = false;
    let is_merge = lanes.len() > 1;
    while result.len() < limit && result_bytes < HELD_BYTES_MAX {
        let candidates = lanes.iter_mut().filter(|lane| !lane.held.is_empty() || (!drains && lane.start < lane.end));
        let Some(lane) = candidates.max_by_key(|lane| (lane.rank(), !lane.held.is_empty())) else { break };
        if let Some(next) = lane.held.pop_front() {
            result_bytes += next.bytes;
            result.push(next.selected);
            continue;
        }
        if is_spent {
            break;
        }
        if is_merge && prefetch::is_due(lane) {
            prefetch::run(lanes, source);
            continue;
        }

        let room = limit - result.len();
        read_bytes += window::advance(lane, source, selector, room);
        is_spent = read_bytes >= SCAN_BYTES_MAX
            || source.elapsed() >= deadline
            || (is_search && source.busy() >= BUSY_TIME_MAX);
        // A page stops at the first unread lane, to keep its order. A download, or a page without records, returns all that is held
        // instead, or the next piece would read it again.
        drains = is_spent && (result.is_empty() || selector.query.file.is_some());
        release_surplus(lanes, room);
    }
    result
}

/// Holds no more records than can still be returned.
fn release_surplus(lanes: &mut [Lane], room: usize) {
    let held = || lanes.iter().flat_map(|lane| &lane.held);
    let (mut count, mut bytes) = (held().count(), held().map(|held| held.bytes).sum::<usize>());
    while count > room || (bytes > HELD_BYTES_MAX && count > 1) {
        let holding = lanes.iter_mut().filter(|lane| !lane.held.is_empty());
        let Some(lane) = holding.min_by_key(|lane| lane.last_rank()) else { return };
        bytes -= lane.release_last();
        count -= 1;
    }
}
