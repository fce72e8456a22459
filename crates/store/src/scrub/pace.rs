//! The speed of the scrub, on the disks and in the store. Every pause follows from its one key.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The pause after a completed pass, so that a small broker does not read and download its data all the time.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// A rate above the default shortens that pause.
const DEFAULT_BYTES_PER_SECOND: u64 = 8 << 20;
/// No pause between two passes is shorter than the time for this many bytes.
const RETRY_PAUSE_BYTES: u64 = 4 << 30;
/// A broker that has just started has more urgent reads.
const FIRST_PAUSE_BYTES: u64 = 512 << 20;

/// `hanzo.scrub.bytes.per.second`.
#[derive(Clone, Copy, Debug)]
pub struct Pace(pub NonZeroU64);

impl Pace {
    /// How long these bytes take.
    pub fn time_of(self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.0.get() as f64)
    }

    /// Before the first pass: 64 seconds by default.
    pub fn first_pause(self) -> Duration {
        self.time_of(FIRST_PAUSE_BYTES)
    }

    /// After a completed pass: a day by default. Twice the rate makes it a quarter, so that a rate within a disk's speed can
    /// ask for a continuous scrub.
    pub fn pause(self) -> Duration {
        let ratio = (DEFAULT_BYTES_PER_SECOND as f64 / self.0.get() as f64).min(1.0);
        DAY.mul_f64(ratio * ratio).max(self.retry_pause())
    }

    /// After a pass that was interrupted, or had nothing to verify: eight and a half minutes by default.
    pub(super) fn retry_pause(self) -> Duration {
        self.time_of(RETRY_PAUSE_BYTES)
    }
}

/// What has been scrubbed of one kind of data since the start.
#[derive(Debug, Default)]
pub struct Progress {
    bytes: AtomicU64,
    passes: AtomicU64,
}

impl Progress {
    /// Counts verified content.
    pub fn add_bytes(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts a completed pass.
    pub fn add_pass(&self) {
        self.passes.fetch_add(1, Ordering::Relaxed);
    }

    /// The size of the verified content.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The completed passes.
    pub fn passes(&self) -> u64 {
        self.passes.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_is_a_day_unless_the_rate_is_above_the_default() {
        let minutes = |mebibytes: u64| Pace(NonZeroU64::new(mebibytes << 20).unwrap()).pause().as_secs() / 60;
        assert_eq!([1, 8, 16, 64].map(minutes), [1440, 1440, 360, 22]);
    }
}
