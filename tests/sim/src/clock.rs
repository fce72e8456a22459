//! The clocks of a machine. The monotonic one begins anew with every process and is a little fast or slow; the wall clock is wrong by
//! hours, and is put right or wrong at once, forwards or backwards, as NTP and people do.

use std::time::Duration;

use stream_types::{Monotonic, Now, WallMillis};

use crate::random::Random;

/// A wall clock is fast by less than this (milliseconds), and so no jump is longer: what is kept for a day has to stay.
const WRONG_MAX: u64 = 12 * 3600 * 1000;
/// How fast or slow a monotonic clock is (nanoseconds in a millisecond).
const DRIFT_MAX: u64 = 1_000;
const NANOS: u64 = 1_000_000;

#[derive(Clone, Debug)]
pub(crate) struct Clock {
    /// When the process started, in the time of the simulation, as all of its milliseconds.
    started: u64,
    /// What it counts in a millisecond (nanoseconds).
    rate: u64,
    fast_by: u64,
    /// On top of that, and never corrected (milliseconds).
    pub(crate) ahead_by: u64,
}

impl Clock {
    pub(crate) fn new(random: &mut Random) -> Clock {
        let rate = random.between(NANOS - DRIFT_MAX, NANOS + DRIFT_MAX);
        Clock { started: 0, rate, fast_by: random.below(WRONG_MAX), ahead_by: 0 }
    }

    /// A process starts.
    pub(crate) fn restart(&mut self, millis: u64) {
        self.started = millis;
    }

    /// Somebody sets the wall clock: by seconds, or by anything.
    pub(crate) fn set(&mut self, random: &mut Random) {
        let near = (self.fast_by + random.below(4_000)).saturating_sub(2_000).min(WRONG_MAX);
        self.fast_by = if random.chance(500) { near } else { random.below(WRONG_MAX) };
    }

    pub(crate) fn now(&self, millis: u64) -> Now {
        let monotonic = Monotonic(Duration::from_nanos((millis - self.started) * self.rate));
        Now { monotonic, wall: WallMillis((millis + self.fast_by + self.ahead_by) as i64) }
    }

    /// When the monotonic clock will have come so far.
    pub(crate) fn when(&self, monotonic: Monotonic) -> u64 {
        self.started + (monotonic.0.as_nanos() as u64).div_ceil(self.rate)
    }
}
