//! Paces all uploads of a broker to one byte rate.
//!
//! Segments tend to roll together. Uploading them at full speed would take the CPU from producers, so there is a rate even without a limit.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How often a waiting upload looks for a changed rate.
const RECHECK: Duration = Duration::from_millis(500);
/// The default of `remote.log.manager.copy.max.bytes.per.second`.
const NO_LIMIT: u64 = i64::MAX as u64;
const DEFAULT_BYTES_PER_SECOND_MIN: u64 = 64_000_000;
/// The default rate would upload the backlog in this time, so it rises until it matches any rate of ingest.
const BACKLOG_SECONDS: u64 = 60;

/// The bytes per second for uploads: the configured limit, or else a rate that follows the backlog.
pub(super) fn upload_rate(limit: u64, backlog_bytes: u64) -> u64 {
    if limit < NO_LIMIT { limit } else { DEFAULT_BYTES_PER_SECOND_MIN.max(backlog_bytes / BACKLOG_SECONDS) }
}

/// The bytes that were sent ahead of the rate, and when that was computed.
#[derive(Debug)]
pub(crate) struct Throttle(Mutex<(f64, Instant)>);

impl Throttle {
    pub(crate) fn new() -> Throttle {
        Throttle(Mutex::new((0.0, Instant::now())))
    }

    /// Waits until earlier bytes are paid for, and then charges these.
    pub(crate) async fn acquire(&self, bytes: usize, bytes_per_second: impl Fn() -> u64) {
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
    fn the_default_rate_follows_the_backlog_and_a_limit_replaces_it() {
        assert_eq!(upload_rate(NO_LIMIT, 1 << 30), 64_000_000);
        assert_eq!(upload_rate(NO_LIMIT, 30_000_000_000), 500_000_000);
        assert_eq!(upload_rate(1000, 30_000_000_000), 1000);
        assert_eq!(upload_rate(2_000_000_000, 0), 2_000_000_000);
    }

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
