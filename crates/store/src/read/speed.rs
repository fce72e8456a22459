//! How fast a reader moves through a partition, which decides how far ahead of it the cache reads.
//!
//! A Fetch does not say whose it is, so the speed is handed on from chunk to chunk. It counts how far the requests
//! advance, not what they return: a share group reads the same batches many times.

use tokio::time::Instant;

#[derive(Clone, Copy, Debug)]
pub(super) struct Speed {
    /// What the reader has passed in about the last second.
    pub(super) bytes: usize,
    /// When it last advanced, or stopped waiting for a download.
    pub(super) at: Instant,
}

impl Speed {
    pub(super) fn zero(now: Instant) -> Speed {
        Speed { bytes: 0, at: now }
    }

    /// The new bytes decay too, so a large step after a long pause is slow.
    pub(super) fn advance(&mut self, bytes: usize, now: Instant) {
        if bytes > 0 {
            let decay = (-now.saturating_duration_since(self.at).as_secs_f64()).exp();
            *self = Speed { bytes: ((self.bytes + bytes) as f64 * decay) as usize, at: now };
        }
    }
}
