//! How long an offset has had its value.
//!
//! This is soft state. Every commit renews the stored timestamp, also one that repeats the offset, and compaction
//! removes the record that changed it. So a shard knows the exact time only of changes since its load.

use std::time::Duration;

use stream_types::lag::Standstill;
use stream_types::{Monotonic, Now, WallMillis};

/// When an offset got its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum LastChange {
    /// After the load.
    At(Monotonic),
    /// Before the load, and no later than this timestamp of a record.
    NotAfter(WallMillis),
    /// Before the load.
    #[default]
    Unknown,
}

/// The time for replays, which get none themselves. A live record is replayed right after the step that proposed it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReplayClock {
    /// `None` during the load.
    loaded: Option<Now>,
    step: Monotonic,
}

impl ReplayClock {
    /// Call this at the end of the load, and before each later step.
    pub(crate) fn begin_step(&mut self, now: Now) {
        self.loaded.get_or_insert(now);
        self.step = now.monotonic;
    }

    /// The change that the record being replayed makes, with its timestamp if it has one.
    pub(crate) fn change(self, timestamp: Option<WallMillis>) -> LastChange {
        match timestamp {
            _ if self.loaded.is_some() => LastChange::At(self.step),
            Some(timestamp) if timestamp.0 > 0 => LastChange::NotAfter(timestamp),
            _ => LastChange::Unknown,
        }
    }

    /// The wall clock is read only at the load, so a later jump changes nothing.
    pub(crate) fn standstill(self, change: LastChange, now: Monotonic) -> Standstill {
        let loaded = self.loaded.unwrap_or(Now { monotonic: now, wall: WallMillis(0) });
        let since_load = now.since(loaded.monotonic);

        let duration = match change {
            LastChange::At(changed) => now.since(changed),
            LastChange::NotAfter(timestamp) => {
                let before_load = u64::try_from(loaded.wall.0.saturating_sub(timestamp.0)).unwrap_or(0);
                since_load + Duration::from_millis(before_load)
            }
            LastChange::Unknown => since_load,
        };
        let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Standstill { millis, is_lower_bound: !matches!(change, LastChange::At(_)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(monotonic: u64, wall: i64) -> Now {
        Now { monotonic: Monotonic::from_millis(monotonic), wall: WallMillis(wall) }
    }

    #[test]
    fn a_change_before_the_load_gives_a_lower_bound() {
        let mut clock = ReplayClock::default();
        let loaded = [Some(4_000), Some(99_000), Some(-1), None].map(|at| clock.change(at.map(WallMillis)));
        clock.begin_step(at(100, 10_000));

        // The wall clock jumps.
        clock.begin_step(at(300, 77_000));
        let live = clock.change(Some(WallMillis(1)));

        let standstill = |change| clock.standstill(change, Monotonic::from_millis(1_100));
        let at_least = |millis| Standstill { millis, is_lower_bound: true };
        assert_eq!(loaded.map(standstill), [7_000, 1_000, 1_000, 1_000].map(at_least));
        assert_eq!(standstill(live), Standstill { millis: 800, is_lower_bound: false });
    }
}
