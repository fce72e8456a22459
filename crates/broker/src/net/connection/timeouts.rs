//! Closes a connection whose client is idle, has stalled, or does not authenticate in time, or has lost its credential.

use std::time::Duration;

use stream_types::Monotonic;
use stream_wire::api::ApiKey;

use super::{Connection, LARGE_FRAME_PROGRESS_BYTES_MIN, OUTPUT_BYTES_SHORT_MAX};
use crate::net::service::Service;

/// How often a connection checks whether it is idle or stalled.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How often it checks the authentication timeout, and how long it drains once a check has found its credential revoked.
const AUTHENTICATION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a client may read nothing of a response while other requests wait for its memory.
const STALLED_READER_MAX: Duration = Duration::from_secs(5);

impl<S: Service> Connection<S> {
    pub(super) fn check_interval(&self) -> Duration {
        if self.authentication.is_pending() || self.is_revoked { AUTHENTICATION_CHECK_INTERVAL } else { CHECK_INTERVAL }
    }

    /// The periodic check for an idle or stalled client. An error closes the connection, and has the reason if that
    /// should be logged.
    pub(super) fn check(&mut self) -> Result<(), Option<String>> {
        let now = self.service.clock().monotonic();
        if self.authentication.is_overdue(now) {
            return Err(Some("the client did not authenticate in time".into()));
        }

        // A revoked connection has had its time to drain. Its Fetch could wait for days.
        if self.is_revoked {
            return Err(None);
        }
        self.drain_if_revoked();

        // The socket is not read while a request is blocked, so a disconnect would go unnoticed, and the Fetch before
        // it can wait for days.
        if let Some(blocker) = self.blocker()
            && matches!(blocker.api, Some(ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup))
            && self.transport.is_closed_by_peer()
        {
            return Err(None);
        }

        if self.queue.is_empty() && !self.has_unsent() {
            if self.exceeds_idle_max(now.since(self.last_activity)) {
                return Err(None);
            }
            self.input.shrink_when_empty();
        }

        self.check_response_progress(now).map_err(Some)?;
        self.check_request_progress().map_err(Some)
    }

    fn exceeds_idle_max(&self, idle: Duration) -> bool {
        self.service.idle_max().is_some_and(|limit| idle >= limit)
    }

    /// Fails if the client has stopped reading its responses.
    fn check_response_progress(&self, now: Monotonic) -> Result<(), String> {
        let stalled = now.since(self.last_write);
        if self.has_unsent() && self.exceeds_idle_max(stalled) {
            let seconds = stalled.as_secs();
            return Err(format!("the client read nothing for {seconds} s while {} bytes waited", self.output.len()));
        }

        let holds_scarce_memory =
            self.output.memory_bytes() > OUTPUT_BYTES_SHORT_MAX && self.service.memory().has_waiters();
        if holds_scarce_memory && stalled >= STALLED_READER_MAX {
            return Err("the client did not read a response in time while memory was scarce".into());
        }
        Ok(())
    }

    /// Fails if a request holds scarce memory and has stopped arriving.
    fn check_request_progress(&mut self) -> Result<(), String> {
        let received = std::mem::take(&mut self.bytes_since_check);
        let was_paused = std::mem::take(&mut self.was_paused);

        // If the broker paused reading, the client is late only if the socket is empty.
        if was_paused && self.transport.has_unread() {
            return Ok(());
        }

        // A frame that began just before this check gets until the next one.
        let is_limited = self.is_small_frame_limited();
        if std::mem::replace(&mut self.is_small_frame_late, is_limited) && is_limited {
            return Err("a request did not arrive in time while memory was scarce".into());
        }

        let holds_scarce_memory = self.memory.partial_bytes() > 0 && self.service.memory().limits_partial_frames();
        let holds_scarce_slot = self.large_slot.is_some() && self.service.memory().limits_small_frames();
        if (holds_scarce_memory || holds_scarce_slot) && received < LARGE_FRAME_PROGRESS_BYTES_MIN {
            return Err("a large request did not arrive in time while memory was scarce".into());
        }
        Ok(())
    }
}
