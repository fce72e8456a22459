//! Paces all uploads of a broker to one byte rate.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How often a waiting upload looks for a changed rate.
const RECHECK: Duration = Duration::from_millis(500);

/// The bytes that were sent ahead of the rate, and when that was computed.
#[derive(Debug)]
pub(super) struct Throttle(Mutex<(f64, Instant)>);

impl Throttle {
    pub(super) fn new() -> Throttle {
        Throttle(Mutex::new((0.0, Instant::now())))
    }

    /// Waits until earlier bytes are paid for, and then charges these.
    pub(super) async fn acquire(&self, bytes: usize, bytes_per_second: impl Fn() -> u64) {
        while let Some(wait) = self.try_acquire(Instant::now(), bytes, bytes_per_second()) {
            tokio::time::sleep(wait).await;
        }
    }

    /// How long to wait before the next try; `None` if the bytes were charged.
    fn try_acquire(&self, now: Instant, bytes: usize, bytes_per_second: u64) -> Option<Duration> {
        let (debt, computed) = &mut *self.0.lock();
        let rate = bytes_per_second.max(1) as f64;
        *debt = (*debt - rate * now.saturating_duration_since(*computed).as_secs_f64()).max(0.0);
        *computed = now.max(*computed);
        // Timers are no finer than a millisecond.
        let seconds = *debt / rate;
        if seconds > 0.002 {
            return Some(Duration::from_secs_f64(seconds.min(RECHECK.as_secs_f64())));
        }
        *debt += bytes as f64;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_keep_to_the_rate_and_follow_a_change() {
        let (throttle, start) = (Throttle::new(), Instant::now());
        let mut now = start;
        for _ in 0..11 {
            while let Some(wait) = throttle.try_acquire(now, 1_000_000, 1_000_000) {
                now += wait;
            }
        }
        assert_eq!((now - start).as_secs_f64().round(), 10.0);
        assert_eq!(throttle.try_acquire(now, 1, 1), Some(RECHECK));
        assert_eq!(throttle.try_acquire(now, 1, u64::MAX), None);
    }
}
