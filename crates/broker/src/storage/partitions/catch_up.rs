//! Whoever asks where a log ends hears of every record that was acknowledged before.
//!
//! With acks=1 a record is acknowledged before its sync, and nobody may read it until then: so the question waits for the sync, which
//! is on its way.

use std::sync::Arc;
use std::time::Duration;

use stream_types::{ErrorCode, Offset};
use tokio::time::Instant;

use super::fetch_waiter::{FetchWaiter, FetchWaiters};
use super::partition::Partition;
use crate::clock::Clock;

/// On a disk that is slower, the question is refused before the client gives up, which is mostly after 30 seconds.
pub(crate) const SYNC_WAIT_MAX: Duration = Duration::from_secs(20);

impl Partition {
    /// Waits until what is acknowledged now may be read, or never will be.
    ///
    /// # Errors
    /// REQUEST_TIMED_OUT when the disk takes too long.
    pub(crate) async fn catch_up(&self, clock: Clock) -> Result<(), ErrorCode> {
        let Some(reader) = self.reader() else { return Ok(()) };
        let acknowledged = self.acknowledged();
        let deadline = clock.deadline(SYNC_WAIT_MAX);
        let waiter = Arc::new(FetchWaiter::default());
        loop {
            let _registered = Registered::new(&self.fetch_waiters, &waiter);
            // Looked at after registering: news before that would wake nobody.
            if reader.high_watermark() >= acknowledged || self.is_deleted() || self.is_offline() {
                return Ok(());
            }
            if tokio::time::timeout_at(deadline, waiter.woken()).await.is_err() {
                return Err(ErrorCode::RequestTimedOut);
            }
        }
    }

    /// Waits until the followers have stored the log start `start`.
    ///
    /// # Errors
    /// REQUEST_TIMED_OUT at the deadline, NOT_LEADER_OR_FOLLOWER when leadership moves.
    pub(crate) async fn deletion_replicated(&self, start: Offset, deadline: Instant) -> Result<(), ErrorCode> {
        let waiter = Arc::new(FetchWaiter::default());
        loop {
            let _registered = Registered::new(&self.fetch_waiters, &waiter);
            if self.is_deletion_replicated(start)? {
                return Ok(());
            }
            tokio::time::timeout_at(deadline, waiter.woken()).await.map_err(|_| ErrorCode::RequestTimedOut)?;
        }
    }
}

/// One who waits, until he is answered or gone.
struct Registered<'a> {
    waiters: &'a FetchWaiters,
    waiter: &'a Arc<FetchWaiter>,
}

impl<'a> Registered<'a> {
    fn new(waiters: &'a FetchWaiters, waiter: &'a Arc<FetchWaiter>) -> Registered<'a> {
        waiters.add(waiter);
        Registered { waiters, waiter }
    }
}

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        self.waiters.remove(self.waiter);
    }
}
