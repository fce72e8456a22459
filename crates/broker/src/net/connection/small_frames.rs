//! Bounds the requests of up to 64 KiB, which usually wait for nothing.
//!
//! When thousands of connections send them at once, they fill the memory too. A connection then reads past the first few
//! KiB of a frame only with a slot, which it keeps until the request's memory is released. The others leave their bytes in
//! the socket. A client that stalls in such a frame is disconnected (`timeouts`).

use tokio::sync::OwnedSemaphorePermit;

use super::Connection;
use crate::net::service::Service;

/// A connection's turn to read a small frame.
#[derive(Debug, Default)]
pub(super) enum SmallSlot {
    #[default]
    None,
    /// Its frame is arriving.
    Receiving(OwnedSemaphorePermit),
    /// Its request has begun.
    InFlight { _permit: OwnedSemaphorePermit },
}

impl SmallSlot {
    pub(super) fn is_receiving(&self) -> bool {
        matches!(self, SmallSlot::Receiving(_))
    }

    /// A slot is for one frame. Otherwise a client that always has the next one ready would never give it up.
    pub(super) fn frame_completed(&mut self) {
        *self = match std::mem::take(self) {
            SmallSlot::Receiving(permit) => SmallSlot::InFlight { _permit: permit },
            other => other,
        };
    }
}

/// Whether a connection may go on with the frame that it has begun.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SmallFrameTurn {
    Read,
    /// Not before its earlier requests are complete.
    AwaitResponses,
    AwaitSlot,
}

impl<S: Service> Connection<S> {
    /// Whether the frame that is arriving is subject to these limits. The quorum's traffic never is.
    pub(super) fn is_small_frame_limited(&self) -> bool {
        self.input.is_receiving()
            && !self.input.is_large()
            && !self.session.listener.is_controller
            && self.service.memory().limits_small_frames()
    }

    /// Also releases the slot once it has served.
    pub(super) fn small_frame_turn(&mut self) -> SmallFrameTurn {
        let has_requests_in_flight = self.memory.request_bytes() > self.input.buffered();
        let is_limited = self.is_small_frame_limited();
        match self.small_slot {
            SmallSlot::Receiving(_) if is_limited => return SmallFrameTurn::Read,
            SmallSlot::Receiving(_) if self.input.has_frame() => {}
            SmallSlot::InFlight { .. } if has_requests_in_flight => {}
            _ => self.small_slot = SmallSlot::None,
        }

        // A large frame waits for a slot of its own kind, and would keep this one meanwhile.
        if !is_limited || self.input.announces_large() {
            SmallFrameTurn::Read
        } else if has_requests_in_flight {
            SmallFrameTurn::AwaitResponses
        } else {
            SmallFrameTurn::AwaitSlot
        }
    }
}
