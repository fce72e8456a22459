//! The speed of the scrub, on the disks and in the store. Every pause follows from its one key.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The pause between two passes is the time for this many bytes, so that a small broker does not read its data all the time.
const PAUSE_BYTES: u64 = 4 << 30;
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

    /// Between two passes: eight and a half minutes by default.
    pub fn pause(self) -> Duration {
        self.time_of(PAUSE_BYTES)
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
