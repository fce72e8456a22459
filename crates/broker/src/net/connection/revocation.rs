//! Closes a connection whose password or delegation token was revoked.
//!
//! It begins no further request. Those in flight have until the next check for their responses, so that a client which has changed
//! its own password learns the result.

use super::Connection;
use crate::net::service::Service;

impl<S: Service> Connection<S> {
    /// Starts to drain the connection if its credential is revoked, and returns whether it is.
    pub(super) fn drain_if_revoked(&mut self) -> bool {
        if !self.is_revoked && self.service.must_close(&self.session, self.log.client_id()) {
            self.log.closed(&self.session, "its password or delegation token is no longer valid");
            self.is_revoked = true;
            self.draining = true;
        }
        self.is_revoked
    }
}
