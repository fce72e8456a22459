//! Paces the large transfers to and from one store. All tasks share the link, so they share this.
//!
//! - A large transfer needs a [`Slot`]. `queue` gives those to the lanes, and `window` fits their number to the link.
//! - A small request, such as a claim or a heartbeat, needs none and never waits.
//! - A request fails for silence, not for its duration. `progress` observes that, with the speed from `meter`.

mod meter;
mod progress;
mod queue;
mod window;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use self::meter::{Meter, Start};
pub(crate) use self::progress::{Progress, RECHECK};
pub(crate) use self::queue::Lane;
use self::queue::Queue;
use self::window::Window;
use crate::StoreError;

/// The most transfers in one direction.
pub(crate) const TRANSFERS_MAX: usize = 32;
/// The memory of those. A lane with nothing in flight may exceed it by one transfer.
pub(crate) const IN_FLIGHT_BYTES_MAX: usize = 128 << 20;
/// A request up to this size is small: it takes no slot, and says nothing about the link's speed.
pub(crate) const SMALL_BYTES_MAX: usize = 64 << 10;

/// Transfers in flight before anything is known about the link.
const FIRST_UPLOADS: usize = 4;
const FIRST_DOWNLOADS: usize = 8;

/// Both directions, which are independent.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) up: Pacer,
    pub(crate) down: Pacer,
}

/// One direction. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Pacer(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    queue: Queue<oneshot::Sender<Slot>>,
    window: Window,
    meter: Meter,
    /// The last transfer that ended has not succeeded.
    is_failing: bool,
}

/// The right to hold so many bytes in memory, and to transfer them.
#[derive(Debug)]
pub(crate) struct Slot {
    pacer: Pacer,
    lane: Lane,
    bytes: usize,
}

/// One attempt at a large request, until it ends or is cancelled.
struct Transfer<'a> {
    pacer: &'a Pacer,
    start: Start,
    /// If it has succeeded.
    transferred_bytes: Option<usize>,
}

impl Link {
    pub(crate) fn new() -> Link {
        Link { up: Pacer::new(FIRST_UPLOADS), down: Pacer::new(FIRST_DOWNLOADS) }
    }
}

impl Pacer {
    fn new(transfers: usize) -> Pacer {
        let state =
            State { queue: Queue::new(), window: Window::new(transfers), meter: Meter::default(), is_failing: false };
        Pacer(Arc::new(Mutex::new(state)))
    }

    /// Waits for the lane's turn.
    pub(crate) async fn slot(&self, lane: Lane, bytes: usize) -> Slot {
        let (waiter, slot) = oneshot::channel();
        self.update(|state| state.queue.push(lane, bytes, waiter));
        slot.await.expect("the queue keeps a waiter while it waits")
    }

    /// Measures one attempt at a large request. `bytes` says how much its result has transferred.
    pub(crate) async fn measure<T>(
        &self,
        attempt: Pin<Box<impl Future<Output = Result<T, StoreError>>>>,
        bytes: impl FnOnce(&T) -> usize,
    ) -> Result<T, StoreError> {
        let start = self.0.lock().meter.begin(Instant::now());
        let mut transfer = Transfer { pacer: self, start, transferred_bytes: None };

        let result = attempt.await;
        match &result {
            Ok(output) => transfer.transferred_bytes = Some(bytes(output)),
            Err(error) if error.is_congestion() => {
                self.0.lock().window.note_congestion(transfer.start.at, Instant::now());
            }
            Err(_) => {}
        }
        result
    }

    /// How long one request may need for so many bytes, beside those that are in flight now.
    pub(crate) fn time_for(&self, bytes: usize) -> Duration {
        self.0.lock().meter.time_for(bytes)
    }

    /// The recent speed of all transfers together.
    pub(crate) fn bytes_per_second(&self) -> Option<f64> {
        self.0.lock().meter.link_bytes_per_second()
    }

    /// The recent speed of one transfer.
    pub(crate) fn request_bytes_per_second(&self) -> Option<f64> {
        self.0.lock().meter.request_bytes_per_second()
    }

    /// A transfer is later than the measured speed explains. The link may have become slower for all of them.
    pub(crate) fn note_overdue(&self) {
        self.0.lock().meter.doubt();
    }

    /// While the tail is behind, the other lanes get only their share of a full link.
    pub(crate) fn set_tail_behind(&self, is_behind: bool) {
        self.update(|state| state.queue.is_tail_behind = is_behind);
    }

    /// Changes the state, and hands out the slots that are free then.
    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut granted = Vec::new();
        {
            let state = &mut *self.0.lock();
            change(state);
            state.queue.drop_abandoned(oneshot::Sender::is_closed);
            while let Some(next) = state.queue.pop(state.window.transfers(), state.is_failing) {
                granted.push(next);
            }
            if state.queue.has_waiters() {
                state.window.note_full();
            }
        }

        // Outside the lock: if the waiter has just gone, its slot is dropped here, which takes the lock.
        for (lane, bytes, waiter) in granted {
            let _ = waiter.send(Slot { pacer: self.clone(), lane, bytes });
        }
    }
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        self.pacer.update(|state| {
            let now = Instant::now();
            state.is_failing = self.transferred_bytes.is_none();
            if let Some(sample) = state.meter.end(self.start, self.transferred_bytes, now) {
                state.window.observe(sample, self.start.at, now);
            }
        });
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.pacer.update(|state| state.queue.release(self.lane, self.bytes));
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::Cause;

    #[tokio::test]
    async fn a_waiter_that_gives_up_leaves_no_slot_taken() {
        let pacer = Pacer::new(2);
        let held = [pacer.slot(Lane::Tier, 1).await, pacer.slot(Lane::Tier, 1).await];
        assert!(pacer.slot(Lane::Tier, 1).now_or_never().is_none());

        // This one is granted its slot, and never takes it.
        let mut granted = Box::pin(pacer.slot(Lane::Tier, 1));
        assert!((&mut granted).now_or_never().is_none());
        drop(held);
        drop(granted);

        let again = [(); 2].map(|()| pacer.slot(Lane::Tier, 1).now_or_never());
        assert!(again.iter().all(Option::is_some));
    }

    #[tokio::test]
    async fn four_failures_of_one_episode_halve_the_window_once() {
        let url = "s3://b".to_owned();
        let reason = "HTTP 503 SlowDown".to_owned();
        let slow_down = StoreError::Unavailable { url: url.clone(), reason, cause: Cause::Overloaded };

        for error in [slow_down, StoreError::Timeout { url, timeout: Duration::from_secs(30) }] {
            let pacer = Pacer::new(TRANSFERS_MAX);
            for _ in 0..4 {
                let attempt = Box::pin(std::future::ready(Err::<(), _>(error.clone())));
                assert!(pacer.measure(attempt, |()| 0).await.is_err());
            }
            assert_eq!(pacer.0.lock().window.transfers(), TRANSFERS_MAX / 2, "{error}");
        }
    }
}
