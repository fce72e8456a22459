//! Stops the reading from one connection for a while (KIP-219).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use stream_types::Monotonic;

/// Mutes one connection from wherever its requests are answered.
#[derive(Debug, Clone, Default)]
pub(crate) struct Muter(Arc<State>);

#[derive(Debug, Default)]
struct State {
    /// When the pause ends (nanoseconds); 0 without one.
    until: AtomicU64,
    /// Pauses that nobody has taken note of (milliseconds).
    paused: AtomicU64,
}

impl Muter {
    /// Nothing is read for so long from now on; a longer pause stays.
    pub(crate) fn mute(&self, now: Monotonic, pause: Duration) {
        let nanos = u64::try_from(now.plus(pause).0.as_nanos()).unwrap_or(u64::MAX);
        self.0.until.fetch_max(nanos, Ordering::Relaxed);
        self.0.paused.fetch_add(u64::try_from(pause.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// How long the pauses were since this was asked last.
    pub(crate) fn take_paused(&self) -> Option<Duration> {
        if self.0.paused.load(Ordering::Relaxed) == 0 {
            return None;
        }
        Some(Duration::from_millis(self.0.paused.swap(0, Ordering::Relaxed)))
    }

    /// How long nothing is to be read; None if the connection is not muted. `now` is asked only where it may be.
    pub(crate) fn remaining(&self, now: impl FnOnce() -> Monotonic) -> Option<Duration> {
        let until = self.0.until.load(Ordering::Relaxed);
        if until == 0 {
            return None;
        }
        let remaining = Monotonic(Duration::from_nanos(until)).since(now());
        if remaining.is_zero() {
            // Over; a pause that was set meanwhile stays.
            let _ = self.0.until.compare_exchange(until, 0, Ordering::Relaxed, Ordering::Relaxed);
            return None;
        }
        Some(remaining)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_pause_counts_and_ends() {
        let muter = Muter::default();
        let remaining = |millis| muter.remaining(|| Monotonic::from_millis(millis));
        assert_eq!(remaining(0), None);
        muter.mute(Monotonic::from_millis(0), Duration::from_millis(50));
        muter.mute(Monotonic::from_millis(5), Duration::from_millis(15));
        assert_eq!(remaining(10), Some(Duration::from_millis(40)));
        assert_eq!(remaining(50), None);
        assert_eq!(remaining(10), None, "a pause that ended does not come back");
        assert_eq!([muter.take_paused(), muter.take_paused()], [Some(Duration::from_millis(65)), None]);
    }
}
