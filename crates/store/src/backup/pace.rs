//! Spreads a routine backup checkpoint over its interval.
//!
//! Such a checkpoint only uploads again what the tail has. At full speed it would take the CPU from producers for
//! several seconds of each minute.

use std::time::Duration;

use stream_store_logic::backup::Request;
use tokio::time::{Instant, sleep_until};

use super::BackupStatus;
use super::requests::data_bytes;

/// The uploads take at most this part of the interval, which leaves time for the manifest and for deletions.
const INTERVAL_SHARE: f64 = 0.8;
/// Also with a long interval, so that the age of the last checkpoint stays close to that.
const SPREAD_MAX: Duration = Duration::from_secs(120);
/// No producer notices this rate.
const BYTES_PER_SECOND_MIN: f64 = 8e6;
/// A tail that is so far behind the checkpoint's cut does not protect its records.
const TAIL_LAG_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Pace {
    spread_max: Duration,
    /// Shorter while compaction or retention changes logs before a checkpoint has read them.
    spread: Duration,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    began: Instant,
    bytes_per_second: f64,
    sent_bytes: usize,
    has_waited: bool,
}

impl Pace {
    pub(super) fn new(interval: Duration) -> Pace {
        let spread = interval.mul_f64(INTERVAL_SHARE).min(SPREAD_MAX);
        Pace { spread_max: spread, spread, running: None }
    }

    /// Paces the checkpoint that has just taken its cut. It has about as much to upload as the tail since the last one.
    /// Returns the longest time that it may be throttled.
    pub(super) fn begin(&mut self, began: Instant, tail_bytes: u64) -> Duration {
        let bytes_per_second = (tail_bytes as f64 / self.spread.as_secs_f64()).max(BYTES_PER_SECOND_MIN);
        self.running = Some(Running { began, bytes_per_second, sent_bytes: 0, has_waited: false });
        self.spread
    }

    /// Waits until the request is due, or until anything needs a checkpoint.
    pub(super) async fn admit(&mut self, request: &Request, status: &BackupStatus) {
        let Some((running, bytes)) = self.running.as_mut().zip(data_bytes(request)) else { return };

        // The size is an estimate, so the delay is capped: what exceeds the estimate is sent at full speed.
        let delay = Duration::from_secs_f64(running.sent_bytes as f64 / running.bytes_per_second);
        let due = running.began + delay.min(self.spread);
        running.sent_bytes += bytes;

        // Waiting is safe only while the tail has the records. Otherwise they depend on this checkpoint.
        let is_protected = status.covered().is_some_and(|covered| covered.until + TAIL_LAG_MAX >= running.began);
        if !is_protected || due <= Instant::now() {
            return;
        }

        running.has_waited = true;
        tokio::select! {
            () = sleep_until(due) => {}
            // The signal is put back: it ends the later waits too, and then begins the next checkpoint.
            () = status.1.notified() => status.begin_soon(),
        }
    }

    /// Returns whether the checkpoint was throttled.
    pub(super) fn end(&mut self, is_complete: bool) -> bool {
        let Some(Running { has_waited, .. }) = self.running.take() else { return false };

        if is_complete {
            self.spread = (self.spread + self.spread_max / 16).min(self.spread_max);
        } else if has_waited {
            self.spread /= 2;
        }
        has_waited
    }
}
