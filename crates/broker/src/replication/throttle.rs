//! How fast replicas are copied that are not in sync (KIP-73), so that partitions which move leave clients their share.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_types::Monotonic;

/// A limit that is kept on average: what is too much now is waited for afterwards.
#[derive(Debug)]
pub(crate) struct Throttle {
    bytes_per_second: AtomicI64,
    /// What was copied so far is paid for then.
    paid_at: Mutex<Monotonic>,
}

impl Default for Throttle {
    fn default() -> Throttle {
        Throttle { bytes_per_second: AtomicI64::new(i64::MAX), paid_at: Mutex::default() }
    }
}

impl Throttle {
    pub(crate) fn set_rate(&self, bytes_per_second: i64) {
        self.bytes_per_second.store(bytes_per_second.max(1), Ordering::Relaxed);
        *self.paid_at.lock() = Monotonic::default();
    }

    /// Whether more may be copied now.
    pub(crate) fn has_room(&self, now: Monotonic) -> bool {
        self.rate().is_none() || *self.paid_at.lock() <= now
    }

    /// After how long more may be copied.
    pub(crate) fn room_after(&self, now: Monotonic) -> Duration {
        self.paid_at.lock().since(now)
    }

    /// So many bytes were copied.
    pub(crate) fn copied(&self, now: Monotonic, bytes: usize) {
        if let Some(rate) = self.rate() {
            let mut paid_at = self.paid_at.lock();
            *paid_at = (*paid_at).max(now).plus(Duration::from_millis((bytes as u64).saturating_mul(1000) / rate));
        }
    }

    fn rate(&self) -> Option<u64> {
        let rate = self.bytes_per_second.load(Ordering::Relaxed);
        u64::try_from(rate).ok().filter(|_| rate < i64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_kept_on_average() {
        let at = |millis| Monotonic::from_millis(millis);
        let throttle = Throttle::default();
        throttle.copied(at(0), usize::MAX);
        assert!(throttle.has_room(at(0)));
        throttle.set_rate(1_000);
        throttle.copied(at(5_000), 3_000);
        assert!(!throttle.has_room(at(7_999)) && throttle.has_room(at(8_000)));
        assert_eq!(throttle.room_after(at(7_999)), Duration::from_millis(1));
        throttle.copied(at(9_000), 500);
        assert!(!throttle.has_room(at(9_499)) && throttle.has_room(at(9_500)));
        throttle.set_rate(i64::MAX);
        assert!(throttle.has_room(at(0)));
    }
}
