//! Moves the responses of completed requests to the output, and records them in the metrics and the request log.

use std::task::Poll;

use stream_wire::api::ApiKey;

use super::{Connection, OUTPUT_BYTES_MAX};
use crate::net::response_queue::{Received, ResponseAction};
use crate::net::service::Service;

impl<S: Service> Connection<S> {
    /// Takes every response that is ready, so that they leave in one write.
    pub(super) fn complete_ready(&mut self) -> Result<(), String> {
        // No wake-up is lost: `next_event` polls the queue again, with the real waker, before the task sleeps.
        let waker = std::task::Waker::noop();
        let mut context = std::task::Context::from_waker(waker);
        while self.output.len() < OUTPUT_BYTES_MAX {
            match self.queue.poll_front(&mut context) {
                Poll::Ready((action, received)) => self.complete(action, received)?,
                Poll::Pending => return Ok(()),
            }
        }
        Ok(())
    }

    /// Records a completed request, and queues its response for the socket.
    pub(super) fn complete(&mut self, action: ResponseAction, received: Received) -> Result<(), String> {
        self.memory.release_request_bytes(received.held_bytes);
        let now = self.service.clock().monotonic();
        let elapsed = now.since(received.at);
        if let Some(api) = received.api {
            self.service.metrics().answered(api, elapsed);
            self.count_completed(api, &action);
        }

        let produce_latency = (received.api == Some(ApiKey::Produce)).then_some(elapsed);
        self.transport.ack.completed(!matches!(action, ResponseAction::NoOp), produce_latency);
        self.log.completed(&self.session, received, &action, elapsed.as_micros());

        match action {
            ResponseAction::Send(response) => {
                if !self.has_unsent() {
                    self.last_write = now;
                }
                self.service.metrics().bytes_sent(response.len());
                self.output.push(response);
                Ok(())
            }
            ResponseAction::NoOp => Ok(()),
            ResponseAction::Close(reason) => Err(reason),
        }
    }

    /// Counts the request in the client's statistics. Handlers count the error codes in their responses.
    fn count_completed(&self, api: ApiKey, action: &ResponseAction) {
        let Some(client) = self.session.visit.client() else { return };
        client.answered(api);
        if matches!(action, ResponseAction::Close(_)) {
            client.failed(api);
        }
        if let Some(pause) = self.session.channel_throttle.take_throttle_time() {
            client.paused(pause);
        }
    }
}
