//! Has the leaders download the next tiered records of several lanes at once.
//!
//! A scan reads one window after another, and each would wait for the object store. These reads are discarded: they
//! only fill the leaders' caches.

use std::cmp::Reverse;
use std::ops::Range;

use stream_console::Order;

use super::lane::Lane;
use super::source::{READERS_MAX, Source};

/// For one lane, so that those of all readers fit into a leader's cache.
const BYTES_MAX: usize = 2 * 1024 * 1024;
/// Windows double, so this covers the next two.
const STEPS: i64 = 3;
/// About what a page shows of one lane.
const PAGE_OFFSETS: i64 = 64;

/// How many of the lane's next offsets are prefetched, if any are.
pub(super) fn ready_offsets(lane: &Lane) -> Option<i64> {
    lane.prefetched.contains(&lane.next_offsets(1).start).then(|| match lane.order {
        Order::NewestFirst => lane.end - lane.prefetched.start,
        Order::OldestFirst => lane.prefetched.end - lane.start,
    })
}

/// Whether the lane's next window would wait for the store.
pub(super) fn is_due(lane: &Lane) -> bool {
    let next = lane.next_offsets(1);
    !next.is_empty() && next.start < lane.local_start && ready_offsets(lane).is_none()
}

/// Prefetches for the lanes that the scan will need first.
pub(super) fn run(lanes: &mut [Lane], source: &mut Source<'_>) {
    let mut due: Vec<&mut Lane> = lanes.iter_mut().rev().filter(|lane| is_due(lane)).collect();
    due.sort_by_key(|lane| Reverse(lane.rank()));
    due.truncate(READERS_MAX);

    let fitting = i64::try_from(BYTES_MAX / source.bytes_per_offset.max(1)).unwrap_or(i64::MAX).max(1);
    source.concurrently(due, async |reader, lane| {
        let too_late = lane.end.saturating_sub(lane.first_too_late);
        let wanted = if too_late > 0 { too_late + PAGE_OFFSETS } else { lane.step.saturating_mul(STEPS) };
        lane.prefetched = lane.next_offsets(wanted.clamp(1, fitting));

        // In the scan's direction. At rising offsets a leader reads ahead, and evicts what is behind.
        let Range { start, end } = lane.prefetched;
        let middle = if lane.order == Order::NewestFirst { start.max(end - fitting / 2) } else { start };
        let mut bytes = 0;
        for mut left in [middle..end, start..middle] {
            while !left.is_empty() && bytes < BYTES_MAX {
                // After a failure the scan tries once more, and reports it.
                let Ok(read) = reader.read(lane.partition, left.clone()).await else { return };
                left.start = read.next_offset;
                bytes += read.batches.iter().map(|read| read.batch.header().size()).sum::<usize>();
            }
        }
    });
}
