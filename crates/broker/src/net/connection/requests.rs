//! Begins the requests that a connection has read, and accounts for their memory.

use super::Connection;
use crate::net::response_queue::Received;
use crate::net::service::Service;
use crate::net::session::Session;
use crate::telemetry::clients::Identity;

impl<S: Service> Connection<S> {
    pub(super) fn note_read(&mut self, bytes: usize) {
        self.input.note_read(bytes);
        self.bytes_since_check += bytes;
        self.last_activity = self.service.clock().monotonic();
        self.memory.add_request_bytes(bytes);
        self.service.metrics().bytes_received(bytes);
    }

    /// Begins the requests whose frames are complete, in their order.
    pub(super) fn dispatch_frames(&mut self) -> Result<(), String> {
        let mut pipeline = None;
        while self.input.buffered() > 0 && self.may_dispatch() {
            if self.drain_if_revoked() {
                return Ok(());
            }

            // Decided for each frame, because the previous one may have completed the authentication.
            let mut frame_bytes_max = self.session.listener.frame_bytes_max;
            if self.authentication.is_pending() {
                frame_bytes_max = frame_bytes_max.min(self.service.sasl_frame_bytes_max());
            }
            let frame = match self.input.next_frame(frame_bytes_max) {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(()),
                Err(error) => return Err(error.to_string()),
            };

            // More requests have arrived. The guard lives until they have begun, so that one fsync can cover them all.
            if pipeline.is_none() && self.input.has_frame() {
                pipeline = Some(self.service.pipeline());
            }

            self.large_slot = None;
            self.small_slot.frame_completed();
            self.is_small_frame_late = false;

            let now = self.service.clock().monotonic();
            // Before `begin`, which may end the exchange. A raw SASL token has no header, and its bytes must never
            // reach the log.
            let received = if self.authentication.takes_raw_tokens() {
                Received::without_header(&frame.bytes, now)
            } else {
                self.log.record_client_id(&frame.bytes);
                Received::of(&frame.bytes, now)
            };

            let pending = self.service.begin(&mut self.session, &mut self.authentication, frame, now);
            self.queue.push(pending, received);
            self.note_authentication();
        }
        Ok(())
    }

    pub(super) fn note_authentication(&mut self) {
        if self.authentication.is_pending() {
            self.slot.begin_handshake();
        } else {
            self.slot.establish();
            self.register_client();
        }

        // Draining, not closing, so that the client gets the error response first.
        self.draining |= self.authentication.has_failed();
    }

    /// Adds the connection to the list of clients, once its principal is known. Connections to a controller listener
    /// are left out.
    fn register_client(&mut self) {
        let Session { listener, peer, principal, visit, .. } = &self.session;
        if self.presence.is_some() || listener.is_controller {
            return;
        }

        let presence = self.service.clients().enter(Identity {
            client_id: self.log.client_id().to_owned(),
            software: visit.software().cloned(),
            ip: peer.ip().to_canonical(),
            user: principal.to_string(),
            listener: listener.name.clone(),
        });
        visit.is_of(&presence);
        self.presence = Some(presence);
    }

    /// Counts a large frame that has partly arrived.
    pub(super) fn account_partial_frame(&mut self) {
        let partial_bytes = if self.input.is_large() && !self.input.has_frame() { self.input.buffered() } else { 0 };
        self.memory.set_partial_bytes(partial_bytes);
    }

    /// Releases the memory of parked requests, which may wait for a long time.
    pub(super) fn release_parked(&mut self) {
        let bytes = self.queue.take_parked_bytes();
        if bytes > 0 {
            self.memory.release_request_bytes(bytes);
            self.input.shrink_when_empty();
        }
    }
}
