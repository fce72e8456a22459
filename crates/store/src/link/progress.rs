//! When an attempt at a request has last moved a byte.
//!
//! The library lies between the attempt and the HTTP client, and passes nothing through. So the task carries this.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::Pacer;

/// How often a silent attempt is looked at again: the time that it gets changes with the other transfers.
pub(crate) const RECHECK: Duration = Duration::from_millis(250);
/// So much of an upload may still be on its way after it was handed over. Linux buffers up to 4 MiB for a socket, and
/// a proxy has its own buffers.
const BUFFERED_BYTES_MAX: usize = 8 << 20;
/// Requests get unequal shares of a link.
const BUFFERED_MARGIN: f64 = 1.5;
const BUFFERED_TIME_MAX: Duration = Duration::from_secs(60);

tokio::task_local! {
    static CURRENT: Progress;
}

/// Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Progress(Arc<Mutex<State>>);

#[derive(Clone, Copy, Debug)]
struct State {
    moved_at: Instant,
    /// What was handed to the connection, until the response begins.
    unconfirmed_bytes: usize,
    /// In both directions.
    bytes: usize,
}

impl Progress {
    pub(crate) fn new() -> Progress {
        Progress(Arc::new(Mutex::new(State { moved_at: Instant::now(), unconfirmed_bytes: 0, bytes: 0 })))
    }

    /// That of the [`Progress::track`] around the caller, or else a new one.
    pub(crate) fn current() -> Progress {
        CURRENT.try_with(Progress::clone).unwrap_or_else(|_| Progress::new())
    }

    /// Has the requests of `attempt` report here.
    pub(crate) fn track<F: Future>(&self, attempt: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), attempt)
    }

    pub(crate) fn note_sent(&self, bytes: usize) {
        let mut state = self.0.lock();
        state.moved_at = Instant::now();
        state.unconfirmed_bytes += bytes;
        state.bytes += bytes;
    }

    /// The head of a response counts with no bytes.
    pub(crate) fn note_received(&self, bytes: usize) {
        let mut state = self.0.lock();
        state.moved_at = Instant::now();
        state.unconfirmed_bytes = 0;
        state.bytes += bytes;
    }

    pub(crate) fn moved_at(&self) -> Instant {
        self.0.lock().moved_at
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.lock().bytes
    }

    pub(crate) fn unconfirmed_bytes(&self) -> usize {
        self.0.lock().unconfirmed_bytes
    }

    /// For how long nothing has moved, without the time that the buffers need to drain into `uplink`.
    pub(crate) fn silent_for(&self, uplink: &Pacer) -> Duration {
        let State { moved_at, unconfirmed_bytes, .. } = *self.0.lock();
        moved_at.elapsed().saturating_sub(drain_time(uplink, unconfirmed_bytes))
    }

    /// Waits until the attempt has been silent for `duration`.
    pub(crate) async fn silence(&self, uplink: &Pacer, duration: Duration) {
        let mut left = duration;
        while !left.is_zero() {
            sleep(left).await;
            left = duration.saturating_sub(self.silent_for(uplink));
            if self.unconfirmed_bytes() > 0 {
                left = left.min(RECHECK);
            }
        }
    }
}

fn drain_time(uplink: &Pacer, unconfirmed_bytes: usize) -> Duration {
    uplink.time_for(unconfirmed_bytes.min(BUFFERED_BYTES_MAX)).mul_f64(BUFFERED_MARGIN).min(BUFFERED_TIME_MAX)
}

#[cfg(test)]
impl Progress {
    /// The time after the last byte of an upload at which its silence begins, on a link of unknown speed.
    pub(crate) fn first_drain_time(bytes: usize) -> Duration {
        drain_time(&super::Link::new().up, bytes)
    }
}
