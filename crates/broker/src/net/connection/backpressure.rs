//! Decides whether a connection may read or begin another request, and waits for its next event accordingly.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use stream_types::limits;
use tokio::time::Sleep;

use super::{Connection, Event, OUTPUT_BYTES_MAX, OUTPUT_BYTES_SHORT_MAX};
use crate::net::response_queue::Received;
use crate::net::service::Service;
use crate::net::transport::{self, Transport};

impl<S: Service> Connection<S> {
    /// Whether the next request may begin.
    pub(super) fn may_dispatch(&self) -> bool {
        self.may_receive() && !self.queue.is_beginning() && self.blocker().is_none()
    }

    /// The request in progress for which the next one waits.
    pub(super) fn blocker(&self) -> Option<&Received> {
        self.queue.blocker_of(self.input.peek_frame()?)
    }

    /// Whether another request may be read. Not while responses wait for a slow reader, because each may hold a piece
    /// of a log in memory.
    fn may_receive(&self) -> bool {
        let output_bytes_max =
            if self.service.memory().is_exhausted() { OUTPUT_BYTES_SHORT_MAX } else { OUTPUT_BYTES_MAX };
        !self.draining
            && self.muted_for().is_none()
            && self.queue.len() < limits::IN_FLIGHT_REQUESTS_PER_CONNECTION_MAX
            && self.output.len() + self.queue.ready_bytes() < output_bytes_max
    }

    /// The remaining throttle time.
    fn muted_for(&self) -> Option<Duration> {
        self.session.channel_throttle.remaining(|| self.service.clock().monotonic())
    }

    /// Waits for the next event. Leaving the socket unread here is what applies backpressure.
    pub(super) async fn next_event(
        &mut self,
        check: Pin<&mut Sleep>,
        end: &mut FuturesUnordered<impl Future<Output = Event>>,
    ) -> Event {
        let draining = self.draining;

        // A complete frame is dispatched before more is read. Otherwise a flood of small requests would pile up in
        // memory.
        let has_frame = self.input.has_frame();
        let may_dispatch = has_frame && self.may_dispatch();
        let may_read = self.may_receive() && !has_frame;

        // While memory is scarce, only a few connections may continue a large frame. Otherwise all could hold a part,
        // and none finish.
        let lacks_slot = may_read && self.memory.partial_bytes() > 0 && self.large_slot.is_none();
        let mut needs_slot = false;
        if lacks_slot && self.service.memory().limits_partial_frames() {
            self.large_slot = self.service.memory().try_large_frame_slot();
            needs_slot = self.large_slot.is_none();
        }

        // A small request never waits for memory, if it is the only one of its connection.
        let needs_memory = may_read && (!self.queue.is_empty() || self.input.announces_large());
        let memory_full = needs_memory && self.service.memory().is_full();
        let muted_for = self.muted_for().unwrap_or_default();
        self.was_paused |= needs_slot || memory_full || !may_read;

        let takes_responses = !self.queue.is_empty() && self.output.len() < OUTPUT_BYTES_MAX;
        let waits_for_queue = takes_responses || self.queue.is_beginning();
        let has_unsent = self.has_unsent();

        let memory = self.service.memory();
        let Transport { read, write, layer, ack } = &mut self.transport;
        tokio::select! {
            // Responses and writes come first, because they free memory. Every branch is cancel-safe: partial reads
            // stay in `input`, and the futures of requests stay in `queue`.
            biased;
            next = self.queue.next(takes_responses), if waits_for_queue => match next {
                Some((action, received)) => Event::Completed(action, received),
                None => Event::Begun,
            },
            _ = write.writable(), if has_unsent => Event::Writable,
            read = transport::read(read, layer, ack, self.input.buffer_for_read()),
                if may_read && !needs_slot && !memory_full => Event::Read(read),
            // These waits are rare and their futures large. Boxed on first poll, they are not copied for every event.
            slot = async { Box::pin(memory.large_frame_slot()).await }, if needs_slot => Event::LargeFrameSlot(slot),
            () = async { Box::pin(memory.freed()).await }, if memory_full => Event::MemoryFreed,
            () = tokio::task::yield_now(), if may_dispatch => Event::FrameReady,
            () = async { Box::pin(tokio::time::sleep(muted_for)).await }, if !muted_for.is_zero() => Event::Unmuted,
            Some(event) = end.next(), if !draining => event,
            () = check => Event::Check,
        }
    }
}
