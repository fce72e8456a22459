//! Which transfer begins next.
//!
//! Lanes that compete get bytes in proportion to their weights. A lane with nothing in flight does not wait for the
//! transfers of others to end, so one task's hung requests stop no other task.

use std::collections::VecDeque;

use super::IN_FLIGHT_BYTES_MAX;

/// Beside three other lanes, the tail keeps more than 80 % of the link.
const URGENT_WEIGHT: u64 = 16;

/// For all routine lanes together. Their bursts would otherwise set the peak memory of every broker on a fast link.
const ROUTINE_BYTES_MAX: usize = IN_FLIGHT_BYTES_MAX / 2;
/// A window up to this size means that the link is full.
const NARROW_WINDOW_MAX: usize = 4;

/// Whose transfer it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    /// The newest records of a continuous backup.
    Tail,
    /// Tiered records that a client waits for.
    Read,
    Checkpoint,
    Tier,
    Archive,
    Scrub,
    /// Restores, repairs, and whatever names no lane.
    Recovery,
}

impl Lane {
    const ALL: [Lane; 7] =
        [Lane::Tail, Lane::Read, Lane::Checkpoint, Lane::Tier, Lane::Archive, Lane::Scrub, Lane::Recovery];

    fn is_urgent(self) -> bool {
        matches!(self, Lane::Tail | Lane::Read)
    }

    /// Whether nobody waits for its transfers.
    fn is_routine(self) -> bool {
        matches!(self, Lane::Checkpoint | Lane::Tier | Lane::Archive | Lane::Scrub)
    }
}

#[derive(Debug)]
pub(super) struct Queue<W> {
    lanes: [LaneState<W>; Lane::ALL.len()],
    /// The turn of the last transfer that has begun.
    turn: u64,
    in_flight: usize,
    in_flight_bytes: usize,
    /// The part of those that routine lanes have.
    routine_bytes: usize,
    /// The tail competes also while it has no waiter, as between two rounds. Whatever began then would share a full
    /// link with it for a long time.
    pub(super) is_tail_behind: bool,
}

#[derive(Debug)]
struct LaneState<W> {
    /// Each with its size.
    waiters: VecDeque<(usize, W)>,
    in_flight: usize,
    /// The lowest goes first. It advances by the lane's bytes, divided by its weight.
    turn: u64,
}

impl<W> Queue<W> {
    pub(super) fn new() -> Queue<W> {
        let lanes = Lane::ALL.map(|_| LaneState { waiters: VecDeque::new(), in_flight: 0, turn: 0 });
        Queue { lanes, turn: 0, in_flight: 0, in_flight_bytes: 0, routine_bytes: 0, is_tail_behind: false }
    }

    pub(super) fn push(&mut self, lane: Lane, bytes: usize, waiter: W) {
        let state = &mut self.lanes[lane as usize];
        // A lane saves nothing up while it is idle.
        if state.waiters.is_empty() {
            state.turn = state.turn.max(self.turn);
        }
        state.waiters.push_back((bytes, waiter));
    }

    /// Forgets those at the front of each lane. The others get there in time.
    pub(super) fn drop_abandoned(&mut self, is_abandoned: impl Fn(&W) -> bool) {
        for state in &mut self.lanes {
            while state.waiters.front().is_some_and(|(_, waiter)| is_abandoned(waiter)) {
                state.waiters.pop_front();
            }
        }
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.waiting().next().is_some()
    }

    /// The next transfer that may begin, with its size.
    pub(super) fn pop(&mut self, window: usize, is_failing: bool) -> Option<(Lane, usize, W)> {
        let first = self.waiting().filter(|lane| self.fits_routine(*lane)).min_by_key(|lane| self.lane(*lane).turn);
        let lane = match first {
            Some(first) if self.in_flight < window && self.fits(first) && !self.yields(first, window, is_failing) => {
                first
            }
            _ => self.waiting().find(|lane| self.may_exceed(*lane, window, is_failing))?,
        };

        let state = &mut self.lanes[lane as usize];
        let (bytes, waiter) = state.waiters.pop_front()?;
        if first == Some(lane) {
            self.turn = self.turn.max(state.turn);
        }
        state.turn += bytes as u64 / if lane.is_urgent() { URGENT_WEIGHT } else { 1 };
        state.in_flight += 1;
        self.in_flight += 1;
        self.in_flight_bytes += bytes;
        if lane.is_routine() {
            self.routine_bytes += bytes;
        }
        Some((lane, bytes, waiter))
    }

    pub(super) fn release(&mut self, lane: Lane, bytes: usize) {
        assert!(self.lane(lane).in_flight > 0, "only a transfer that has begun ends");
        self.lanes[lane as usize].in_flight -= 1;
        self.in_flight -= 1;
        self.in_flight_bytes -= bytes;
        if lane.is_routine() {
            self.routine_bytes -= bytes;
        }
    }

    /// Whether the lane's next transfer begins although the window is full, or it is not its turn.
    fn may_exceed(&self, lane: Lane, window: usize, is_failing: bool) -> bool {
        let state = self.lane(lane);
        if lane.is_urgent() {
            return state.in_flight == 0 || (state.in_flight < window / 2 && self.fits(lane));
        }

        state.in_flight == 0 && !self.yields(lane, window, is_failing)
    }

    /// Whether the lane has had its share beside an urgent one. Never while transfers fail: that may never get on.
    fn yields(&self, lane: Lane, window: usize, is_failing: bool) -> bool {
        let behind = (self.is_tail_behind && window <= NARROW_WINDOW_MAX).then_some(Lane::Tail);
        let mut urgent = self.waiting().filter(|other| other.is_urgent()).chain(behind);
        !is_failing && urgent.any(|other| self.lane(other).turn < self.lane(lane).turn)
    }

    fn fits(&self, lane: Lane) -> bool {
        self.lane(lane).waiters.front().is_some_and(|(bytes, _)| self.in_flight_bytes + bytes <= IN_FLIGHT_BYTES_MAX)
    }

    fn fits_routine(&self, lane: Lane) -> bool {
        let next = self.lane(lane).waiters.front();
        !lane.is_routine() || next.is_some_and(|(bytes, _)| self.routine_bytes + bytes <= ROUTINE_BYTES_MAX)
    }

    fn waiting(&self) -> impl Iterator<Item = Lane> {
        Lane::ALL.into_iter().filter(|lane| !self.lane(*lane).waiters.is_empty())
    }

    fn lane(&self, lane: Lane) -> &LaneState<W> {
        &self.lanes[lane as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PART_BYTES;

    fn with_waiters(lanes: &[Lane]) -> Queue<()> {
        let mut queue = Queue::new();
        for lane in lanes {
            for _ in 0..1000 {
                queue.push(*lane, PART_BYTES, ());
            }
        }
        queue
    }

    fn begin(queue: &mut Queue<()>, window: usize, is_failing: bool) -> Vec<Lane> {
        std::iter::from_fn(|| queue.pop(window, is_failing)).map(|(lane, ..)| lane).collect()
    }

    #[test]
    fn the_tail_goes_first_and_every_other_lane_keeps_a_share() {
        let lanes = [Lane::Tail, Lane::Checkpoint, Lane::Tier, Lane::Archive];
        let mut queue = with_waiters(&lanes);
        let mut begun = Vec::new();
        for oldest in 0..380 {
            begun.extend(begin(&mut queue, 2, false));
            queue.release(begun[oldest], PART_BYTES);
        }

        let counts = lanes.map(|lane| begun[..380].iter().filter(|other| **other == lane).count());
        assert_eq!(counts, [320, 20, 20, 20]);
    }

    #[test]
    fn transfers_that_never_end_stop_no_other_lane() {
        let mut queue = with_waiters(&[Lane::Checkpoint]);
        assert_eq!(begin(&mut queue, 4, false), [Lane::Checkpoint; 4]);

        for lane in [Lane::Tier, Lane::Tail] {
            (0..3).for_each(|_| queue.push(lane, PART_BYTES, ()));
        }
        assert_eq!(begin(&mut queue, 4, false), [Lane::Tail, Lane::Tail, Lane::Tier]);

        queue.release(Lane::Tier, PART_BYTES);
        assert_eq!(begin(&mut queue, 4, false), []);
        assert_eq!(begin(&mut queue, 4, true), [Lane::Tier]);
    }

    #[test]
    fn a_tail_that_is_behind_keeps_a_full_link_between_its_rounds() {
        let mut queue = with_waiters(&[Lane::Checkpoint]);
        queue.is_tail_behind = true;
        assert_eq!(begin(&mut queue, 3, false), [Lane::Checkpoint]);

        queue.release(Lane::Checkpoint, PART_BYTES);
        assert_eq!(begin(&mut queue, 3, false), []);
        assert_eq!(begin(&mut queue, 8, false), [Lane::Checkpoint; 8]);
    }

    #[test]
    fn memory_bounds_a_wide_window() {
        let begun = begin(&mut with_waiters(&[Lane::Tail]), 1000, false);
        assert_eq!(begun.len() * PART_BYTES, IN_FLIGHT_BYTES_MAX);

        let routine = begin(&mut with_waiters(&[Lane::Checkpoint, Lane::Tier]), 1000, false);
        assert_eq!(routine.len() * PART_BYTES, ROUTINE_BYTES_MAX);
    }
}
