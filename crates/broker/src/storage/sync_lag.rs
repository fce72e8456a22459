//! Whether the syncs that commits wait for stay seconds behind in one log directory.
//!
//! The disk watch ticks once a second. A tick is *late* if a sync has run since the one before it. A disk whose syncs take two seconds
//! makes every second tick late, and a stall makes all of them late.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use stream_disk::watched::InFlight;
use stream_replication::SyncSpeed;

/// The last eight ticks decide whether a directory becomes slow.
const RECENT_TICKS: u32 = (1 << 8) - 1;
const LATE_TICKS_MIN: u32 = 4;
/// It stays slow until none of the last thirty was late. Without that gap, its replicas would leave and join the ISR at every sync.
const REMEMBERED_TICKS: u32 = (1 << 30) - 1;

#[derive(Debug, Default)]
pub(super) struct SyncLag {
    in_flight: InFlight,
    /// A bit for each tick, the newest lowest.
    late_ticks: AtomicU32,
    is_slow: AtomicBool,
}

impl SyncLag {
    /// Runs a sync. One of a replica that catches up is large, and delays no commit. It counts only to show that a slow directory
    /// has not recovered, whose replicas have left the ISR.
    pub(super) fn watch<T>(&self, delays_commits: bool, sync: impl FnOnce() -> T) -> T {
        if delays_commits || self.speed() == SyncSpeed::Slow { self.in_flight.run(sync) } else { sync() }
    }

    /// Only one thread may call it.
    pub(super) fn tick(&self) {
        self.record_tick(self.in_flight.tick() > 0);
    }

    pub(super) fn speed(&self) -> SyncSpeed {
        if self.is_slow.load(Ordering::Relaxed) {
            SyncSpeed::Slow
        } else if self.late_ticks.load(Ordering::Relaxed) & RECENT_TICKS != 0 {
            SyncSpeed::Delayed
        } else {
            SyncSpeed::Fast
        }
    }

    fn record_tick(&self, is_late: bool) {
        let late_ticks = (self.late_ticks.load(Ordering::Relaxed) << 1 | u32::from(is_late)) & REMEMBERED_TICKS;
        self.late_ticks.store(late_ticks, Ordering::Relaxed);

        let stays_slow = self.speed() == SyncSpeed::Slow && late_ticks != 0;
        let becomes_slow = (late_ticks & RECENT_TICKS).count_ones() >= LATE_TICKS_MIN;
        self.is_slow.store(stays_slow || becomes_slow, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `x` is a late tick.
    fn speed_after(ticks: &str) -> SyncSpeed {
        let lag = SyncLag::default();
        for tick in ticks.chars() {
            lag.record_tick(tick == 'x');
        }
        lag.speed()
    }

    #[test]
    fn a_directory_is_slow_after_a_long_stall_or_repeated_long_syncs() {
        assert_eq!(speed_after("...."), SyncSpeed::Fast);
        assert_eq!(speed_after(".xxx"), SyncSpeed::Delayed);
        assert_eq!(speed_after(".xxxx"), SyncSpeed::Slow);
        assert_eq!(speed_after(".x.x.x.x"), SyncSpeed::Slow);
        assert_eq!(speed_after(&"x....".repeat(20)), SyncSpeed::Delayed);
        assert_eq!(speed_after("xxx........"), SyncSpeed::Fast);
    }

    #[test]
    fn it_recovers_after_thirty_seconds_without_a_long_sync() {
        let quiet = |seconds| ".".repeat(seconds);
        assert_eq!(speed_after(&format!("xxxx{}", quiet(29))), SyncSpeed::Slow);
        assert_eq!(speed_after(&format!("xxxx{}x{}", quiet(29), quiet(29))), SyncSpeed::Slow);
        assert_eq!(speed_after(&format!("xxxx{}", quiet(30))), SyncSpeed::Fast);
    }
}
