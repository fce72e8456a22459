//! A request for a log's end offset sees every record that was acknowledged before it.
//!
//! With acks=1 a record is acknowledged before its sync, and is not readable until then. So the request waits for the sync, which has been
//! started.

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
            // Checked after registering, because an earlier commit would wake no waiter.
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

/// Registers a waiting request, until it completes or is dropped.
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
