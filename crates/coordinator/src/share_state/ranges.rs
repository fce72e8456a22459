//! Merges offset ranges. Which records are finished does not depend on the order of the writes, or on how often each arrives.

use std::collections::BTreeMap;

use stream_types::Offset;
use stream_types::share::{DeliveryState, StateRange, StoredState};

/// Beyond this many ranges, finished neighbours are joined whatever their outcome: behind one slow record there can be any number.
const EXACT_RANGES_MAX: usize = 64;

/// Applies a write, and moves the start offset past the finished records at the start.
pub fn apply(state: &mut StoredState, start_offset: Offset, changes: &[StateRange]) {
    state.start_offset = state.start_offset.max(start_offset);
    let mut ranges = std::mem::take(&mut state.ranges);
    let changes = changes.iter().copied().filter(|range| range.first <= range.last);
    if let Some((first, last)) = changes.clone().map(|it| it.first).min().zip(changes.clone().map(|it| it.last).max()) {
        // Usually a few of many.
        let touched =
            ranges.partition_point(|range| range.last < first)..ranges.partition_point(|range| range.first <= last);
        let merged = overlay(&ranges[touched.clone()].iter().copied().chain(changes).collect::<Vec<_>>());
        ranges.splice(touched, merged);
    }
    ranges.retain_mut(|range| {
        range.first = range.first.max(state.start_offset);
        range.first <= range.last
    });
    join(&mut ranges, |one, next| (one.state, one.delivery_count) == (next.state, next.delivery_count));
    if ranges.len() > EXACT_RANGES_MAX {
        join(&mut ranges, |one, next| one.state.is_finished() && next.state.is_finished());
    }
    ranges.retain(|range| {
        let is_passed = range.first == state.start_offset && range.state.is_finished();
        if is_passed {
            state.start_offset = end_of(range);
        }
        !is_passed
    });
    state.ranges = ranges;
}

/// Drops the state of the offsets from `end` on.
pub(super) fn truncate(state: &mut StoredState, end: Offset) {
    state.start_offset = state.start_offset.min(end);
    state.ranges.retain(|range| range.first < end);
    if let Some(range) = state.ranges.last_mut() {
        range.last = range.last.min(end.plus(-1));
    }
}

/// Sorted, disjoint ranges in which each offset has the most advanced of its states.
fn overlay(ranges: &[StateRange]) -> Vec<StateRange> {
    let edges = ranges.iter().enumerate().flat_map(|(index, range)| [(range.first, index), (end_of(range), index)]);
    let mut edges: Vec<(Offset, usize)> = edges.collect();
    edges.sort();
    let (mut result, mut open, mut position) = (Vec::new(), BTreeMap::new(), Offset::ZERO);
    for (offset, index) in edges {
        if let Some((_, best)) = open.last_key_value().filter(|_| position < offset) {
            result.push(StateRange { first: position, last: offset.plus(-1), ..*best });
        }
        position = offset;
        let key = (progress(&ranges[index]), index);
        if open.remove(&key).is_none() {
            open.insert(key, ranges[index]);
        }
    }
    result
}

fn progress(range: &StateRange) -> (u8, i16) {
    let stage = match range.state {
        DeliveryState::Available => 0,
        DeliveryState::Archiving => 1,
        DeliveryState::Archived => 2,
        DeliveryState::Acknowledged => 3,
    };
    (stage, range.delivery_count)
}

fn join(ranges: &mut Vec<StateRange>, are_alike: impl Fn(&StateRange, &StateRange) -> bool) {
    ranges.dedup_by(|next, one| {
        let is_joined = end_of(one) == next.first && are_alike(one, next);
        if is_joined {
            one.last = next.last;
        }
        is_joined
    });
}

fn end_of(range: &StateRange) -> Offset {
    Offset(range.last.get().saturating_add(1))
}
