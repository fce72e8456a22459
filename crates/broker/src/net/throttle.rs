//! Mutes a connection whose client has exceeded a quota (KIP-219): the response is sent at once, and no further request is read for the
//! throttle time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use stream_types::Monotonic;

/// The throttle of one connection. Clones share it, so a handler can mute the connection from any thread.
#[derive(Debug, Clone, Default)]
pub(crate) struct ChannelThrottle(Arc<State>);

#[derive(Debug, Default)]
struct State {
    /// When the throttle ends (nanoseconds); 0 without one.
    until: AtomicU64,
    /// Throttle time that is not counted in the client's statistics yet.
    unreported_ms: AtomicU64,
}

impl ChannelThrottle {
    /// Mutes the connection for `duration`. A throttle that ends later stays in force.
    pub(crate) fn mute(&self, now: Monotonic, duration: Duration) {
        let nanos = u64::try_from(now.plus(duration).0.as_nanos()).unwrap_or(u64::MAX);
        self.0.until.fetch_max(nanos, Ordering::Relaxed);
        self.0.unreported_ms.fetch_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// The throttle time since the last call.
    pub(crate) fn take_throttle_time(&self) -> Option<Duration> {
        if self.0.unreported_ms.load(Ordering::Relaxed) == 0 {
            return None;
        }
        Some(Duration::from_millis(self.0.unreported_ms.swap(0, Ordering::Relaxed)))
    }

    /// The remaining throttle time; `None` if the connection is not muted. Reads the clock only if it may be.
    pub(crate) fn remaining(&self, now: impl FnOnce() -> Monotonic) -> Option<Duration> {
        let until = self.0.until.load(Ordering::Relaxed);
        if until == 0 {
            return None;
        }
        let remaining = Monotonic(Duration::from_nanos(until)).since(now());
        if remaining.is_zero() {
            // Not a plain store, which would erase a throttle that a handler has set since the load.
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
    fn the_longest_throttle_applies_and_ends() {
        let throttle = ChannelThrottle::default();
        let remaining = |millis| throttle.remaining(|| Monotonic::from_millis(millis));
        assert_eq!(remaining(0), None);
        throttle.mute(Monotonic::from_millis(0), Duration::from_millis(50));
        throttle.mute(Monotonic::from_millis(5), Duration::from_millis(15));
        assert_eq!(remaining(10), Some(Duration::from_millis(40)));
        assert_eq!(remaining(50), None);
        assert_eq!(remaining(10), None, "a pause that ended does not come back");
        assert_eq!(
            [throttle.take_throttle_time(), throttle.take_throttle_time()],
            [Some(Duration::from_millis(65)), None]
        );
    }
}
