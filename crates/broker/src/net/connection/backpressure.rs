//! Decides whether a connection may read or begin another request, and waits for its next event accordingly.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use stream_types::limits;
use tokio::time::Sleep;

use super::small_frames::SmallFrameTurn;
use super::{Connection, Event, OUTPUT_BYTES_MAX, OUTPUT_BYTES_SHORT_MAX};
use crate::net::response_queue::Received;
use crate::net::service::Service;
use crate::net::transport::{self, Transport};

/// When a connection reads from its socket again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reading {
    Now,
    /// After its own requests or responses have advanced.
    Paused,
    AfterLargeSlot,
    AfterSmallSlot,
    AfterMemory,
}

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

    /// Decides when to read, and sizes the buffer for it.
    fn prepare_read(&mut self, may_read: bool) -> Reading {
        let turn = self.small_frame_turn();
        let reading = match turn {
            _ if !may_read => Reading::Paused,
            SmallFrameTurn::AwaitResponses => Reading::Paused,
            SmallFrameTurn::AwaitSlot => Reading::AfterSmallSlot,
            SmallFrameTurn::Read => self.await_memory(),
        };
        self.was_paused |= reading != Reading::Now;

        if self.service.memory().limits_read_buffers() {
            self.input.economize();
        }
        if reading == Reading::Now {
            self.input.buffer_for_read();
        }
        self.memory.set_read_buffer_bytes(self.input.unused_bytes());
        reading
    }

    fn await_memory(&mut self) -> Reading {
        let memory = self.service.memory();

        // While memory is scarce, only a few connections may continue a large frame. Otherwise all could hold a part,
        // and none finish.
        let is_limited = (self.memory.partial_bytes() > 0 && memory.limits_partial_frames())
            || (self.input.announces_large() && self.is_small_frame_limited());
        if is_limited && self.large_slot.is_none() {
            self.large_slot = memory.try_large_frame_slot();
            if self.large_slot.is_none() {
                return Reading::AfterLargeSlot;
            }
        }

        // A small request never waits for memory, if it is the only one of its connection or has a slot.
        let needs_memory = (!self.queue.is_empty() || self.input.announces_large()) && !self.small_slot.is_receiving();
        if needs_memory && memory.is_full() { Reading::AfterMemory } else { Reading::Now }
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
        let reading = self.prepare_read(self.may_receive() && !has_frame);
        let muted_for = self.muted_for().unwrap_or_default();

        let takes_responses = !self.queue.is_empty() && self.output.len() < OUTPUT_BYTES_MAX;
        let waits_for_queue = takes_responses || self.queue.is_beginning();
        let has_unsent = self.has_unsent();

        let memory = self.service.memory();
        let small_slots = memory.small_frame_slots(self.input.announces_produce());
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
            read = transport::read(read, layer, ack, self.input.buffer()), if reading == Reading::Now => Event::Read(read),
            // These waits are rare and their futures large. Boxed on first poll, they are not copied for every event.
            slot = async { Box::pin(memory.large_frame_slot()).await },
                if reading == Reading::AfterLargeSlot => Event::LargeFrameSlot(slot),
            Ok(slot) = async { Box::pin(Arc::clone(small_slots).acquire_owned()).await },
                if reading == Reading::AfterSmallSlot => Event::SmallFrameSlot(slot),
            () = async { Box::pin(memory.freed()).await }, if reading == Reading::AfterMemory => Event::MemoryFreed,
            () = tokio::task::yield_now(), if may_dispatch => Event::FrameReady,
            () = async { Box::pin(tokio::time::sleep(muted_for)).await }, if !muted_for.is_zero() => Event::Unmuted,
            Some(event) = end.next(), if !draining => event,
            () = check => Event::Check,
        }
    }
}
