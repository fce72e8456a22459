//! One client's connection: it reads requests and writes responses, in one task and one loop.
//!
//! A request begins when its frame is complete and `request_order` allows it. Its response may be ready later, and is sent in request
//! order. The loop stops reading while too many requests or bytes are in flight, so a fast client meets TCP backpressure and cannot fill
//! the broker's memory.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use stream_security::Principal;
use stream_types::{Monotonic, limits};
use stream_wire::api::ApiKey;
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Sleep;

use super::authentication::Authentication;
use super::connection_quotas::ConnectionSlot;
use super::frame_reader::FrameReader;
use super::memory::MemoryAccount;
use super::output::Output;
use super::request_log::RequestLog;
use super::response_queue::{Received, ResponseAction, ResponseQueue};
use super::service::Service;
use super::session::Session;
use super::throttle::ChannelThrottle;
use super::tls;
use super::transport::{self, Layer, Transport};
use crate::telemetry::clients::{Identity, Presence, Visit};

/// How often a connection checks whether it is idle or stalled.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How often it checks the authentication timeout.
const AUTHENTICATION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Above this many unsent bytes, no further response is taken from the queue.
const OUTPUT_BYTES_MAX: usize = 1024 * 1024;
/// The same while memory is exhausted.
const OUTPUT_BYTES_SHORT_MAX: usize = 64 * 1024;
/// How long a client may read nothing of a response while other requests wait for its memory.
const STALLED_READER_MAX: Duration = Duration::from_secs(5);
/// While partial frames are limited, each must receive this much between two checks.
const LARGE_FRAME_PROGRESS_BYTES_MIN: usize = 64 * 1024;

/// The number of the next connection. Sessions of HTTP clients have 0.
static NEXT_NUMBER: AtomicU64 = AtomicU64::new(1);

/// Everything that can happen to a connection.
#[derive(Debug)]
enum Event {
    Read(std::io::Result<usize>),
    Writable,
    Completed(ResponseAction, Received),
    Begun,
    Check,
    LargeFrameSlot(OwnedSemaphorePermit),
    MemoryFreed,
    FrameReady,
    Unmuted,
    CloseRequested(String),
    ShuttingDown,
}

struct Connection<S> {
    transport: Transport,
    input: FrameReader,
    queue: ResponseQueue,
    output: Output,
    session: Session,
    authentication: Authentication,
    slot: ConnectionSlot,
    /// Its entry in the list of clients, once it is established.
    presence: Option<Presence>,
    log: RequestLog,
    service: Arc<S>,
    /// The memory that `input`, `queue` and `output` hold.
    memory: MemoryAccount,
    large_slot: Option<OwnedSemaphorePermit>,
    bytes_since_check: usize,
    /// Reading was paused at some time since the last check, so a lack of progress may not be the client's fault.
    was_paused: bool,
    last_activity: Monotonic,
    /// Since when the unsent bytes have waited without progress.
    last_write: Monotonic,
    draining: bool,
}

/// Serves one client until it disconnects, violates the protocol or is evicted, or until the broker stops.
pub(crate) async fn serve<S: Service>(stream: TcpStream, peer: SocketAddr, mut slot: ConnectionSlot, service: Arc<S>) {
    // Responses are written whole, so Nagle's algorithm would only add latency.
    let _ = stream.set_nodelay(true);

    let listener = Arc::clone(slot.listener());
    let (layer, principal) = match &listener.tls {
        None => (Layer::Plain, Principal::anonymous()),
        // Boxed, so that the tasks of plain connections are no larger for it.
        Some(tls) => match Box::pin(tls::accept(&stream, peer, tls, &*service, slot.closer())).await {
            Some(session) => {
                slot.begin_handshake();
                let principal = session.principal.clone();
                (Layer::Tls(session), principal)
            }
            None => return,
        },
    };

    let now = service.clock().monotonic();
    let authentication = Authentication::begin(&listener, &service.metrics().unauthenticated, now);
    let closer = slot.closer().clone();
    let session = Session {
        listener,
        peer,
        number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed),
        opened: now,
        principal,
        by_token: false,
        closer,
        channel_throttle: ChannelThrottle::default(),
        visit: Visit::default(),
    };

    let memory = MemoryAccount::new(service.memory());
    let mut connection = Connection {
        transport: Transport::new(stream, layer),
        input: FrameReader::default(),
        queue: ResponseQueue::default(),
        output: Output::default(),
        session,
        authentication,
        slot,
        presence: None,
        log: RequestLog::new(),
        service,
        memory,
        large_slot: None,
        bytes_since_check: 0,
        was_paused: false,
        last_activity: now,
        last_write: now,
        draining: false,
    };

    let reason = connection.run().await;
    connection.transport.close();
    if let Some(reason) = reason {
        connection.log.closed(&connection.session, &reason);
    }
}

impl<S: Service> Connection<S> {
    /// Runs until the connection closes. Returns the reason, if it should be logged.
    async fn run(&mut self) -> Option<String> {
        let check = tokio::time::sleep(self.check_interval());
        let closer = self.session.closer.clone();
        let stopping = self.service.stopping().clone();
        let service = Arc::clone(&self.service);
        let is_controller = self.session.listener.is_controller;

        // Created once: a new future for each event would register its wakers again.
        let end = async move {
            tokio::select! {
                reason = closer.closed() => Event::CloseRequested(reason),
                () = service.disconnect().notified(), if !is_controller => Event::CloseRequested("the broker is unavailable".into()),
                () = stopping.requested() => Event::ShuttingDown,
            }
        };
        // This set polls its future only after a wake-up. Polling it for every request would take locks that all connections share.
        let mut end = FuturesUnordered::from_iter([end]);
        tokio::pin!(check);

        loop {
            if let Err(reason) = self.advance() {
                return Some(reason);
            }

            // A draining connection begins no request, but sends the responses of those in flight: their effects may be committed.
            if self.draining && self.queue.is_empty() && !self.has_unsent() {
                return None;
            }

            match self.next_event(check.as_mut(), &mut end).await {
                Event::Read(Ok(0)) => return None,
                Event::Read(Ok(bytes)) => self.note_read(bytes),
                // Many clients disconnect with a reset.
                Event::Read(Err(_)) => return None,
                Event::Writable => {}
                Event::Completed(action, received) => {
                    if let Err(reason) = self.complete(action, received) {
                        return Some(reason);
                    }
                }
                Event::Check => {
                    if let Err(reason) = self.check() {
                        return reason;
                    }
                    check.as_mut().reset(self.service.clock().deadline(self.check_interval()));
                }
                Event::LargeFrameSlot(permit) => {
                    self.large_slot = Some(permit);
                    self.bytes_since_check = LARGE_FRAME_PROGRESS_BYTES_MIN;
                }
                Event::Begun | Event::MemoryFreed | Event::FrameReady | Event::Unmuted => {}
                Event::CloseRequested(reason) => return Some(reason),
                Event::ShuttingDown => self.draining = true,
            }
        }
    }

    /// Does all that can be done without waiting.
    fn advance(&mut self) -> Result<(), String> {
        // Before any dispatch: the next request must run as the principal that a detached SASL step has established.
        if self.authentication.reattach(&mut self.session) {
            self.note_authentication();
        }

        self.dispatch_frames()?;
        self.account_partial_frame();

        // Before responses are completed, which releases what their requests still hold. Each byte is released once.
        self.release_parked();
        self.complete_ready()?;

        if self.has_unsent() {
            let written = match self.transport.write_some(&mut self.output) {
                Ok(written) => written,
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Err(error.to_string()),
                Err(_) => return Err("the client disconnected before its response was sent".into()),
            };
            if written > 0 && self.has_unsent() {
                self.last_write = self.service.clock().monotonic();
            }
        }

        // After the write, so that a response that leaves at once is never charged.
        self.memory.set_response_bytes(self.output.memory_bytes() + self.queue.ready_memory_bytes());
        Ok(())
    }

    /// Begins the requests whose frames are complete, in their order.
    fn dispatch_frames(&mut self) -> Result<(), String> {
        let mut pipeline = None;
        while self.input.buffered() > 0 && self.may_dispatch() {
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

            let now = self.service.clock().monotonic();
            // Before `begin`, which may end the exchange. A raw SASL token has no header, and its bytes must never reach the log.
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

    fn note_authentication(&mut self) {
        if self.authentication.is_pending() {
            self.slot.begin_handshake();
        } else {
            self.slot.establish();
            self.register_client();
        }

        // Draining, not closing, so that the client gets the error response first.
        self.draining |= self.authentication.has_failed();
    }

    /// Adds the connection to the list of clients, once its principal is known. Connections to a controller listener are left out.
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
    fn account_partial_frame(&mut self) {
        let partial_bytes = if self.input.is_large() && !self.input.has_frame() { self.input.buffered() } else { 0 };
        self.memory.set_partial_bytes(partial_bytes);
    }

    /// Releases the memory of parked requests, which may wait for a long time.
    fn release_parked(&mut self) {
        let bytes = self.queue.take_parked_bytes();
        if bytes > 0 {
            self.memory.release_request_bytes(bytes);
            self.input.shrink_when_empty();
        }
    }

    /// Takes every response that is ready, so that they leave in one write.
    fn complete_ready(&mut self) -> Result<(), String> {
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
    fn complete(&mut self, action: ResponseAction, received: Received) -> Result<(), String> {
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

    fn note_read(&mut self, bytes: usize) {
        self.input.note_read(bytes);
        self.bytes_since_check += bytes;
        self.last_activity = self.service.clock().monotonic();
        self.memory.add_request_bytes(bytes);
        self.service.metrics().bytes_received(bytes);
    }

    fn check_interval(&self) -> Duration {
        if self.authentication.is_pending() { AUTHENTICATION_CHECK_INTERVAL } else { CHECK_INTERVAL }
    }

    /// The periodic check for an idle or stalled client. An error closes the connection, and has the reason if that should be logged.
    fn check(&mut self) -> Result<(), Option<String>> {
        let now = self.service.clock().monotonic();
        if self.authentication.is_overdue(now) {
            return Err(Some("the client did not authenticate in time".into()));
        }

        // The socket is not read while a request is blocked, so a disconnect would go unnoticed, and the Fetch before it can wait for
        // days.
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

    /// Fails if a large request holds scarce memory and has stopped arriving.
    fn check_request_progress(&mut self) -> Result<(), String> {
        let received = std::mem::take(&mut self.bytes_since_check);
        let was_paused = std::mem::take(&mut self.was_paused);

        // If the broker paused reading, the client is late only if the socket is empty.
        if was_paused && self.transport.has_unread() {
            return Ok(());
        }

        let holds_scarce_memory = self.memory.partial_bytes() > 0 && self.service.memory().limits_partial_frames();
        if holds_scarce_memory && received < LARGE_FRAME_PROGRESS_BYTES_MIN {
            return Err("a large request did not arrive in time while memory was scarce".into());
        }
        Ok(())
    }

    /// Whether bytes wait for the socket.
    fn has_unsent(&self) -> bool {
        !self.output.is_empty() || self.transport.has_unsent()
    }

    /// Whether the next request may begin.
    fn may_dispatch(&self) -> bool {
        self.may_receive() && !self.queue.is_beginning() && self.blocker().is_none()
    }

    /// The request in progress for which the next one waits.
    fn blocker(&self) -> Option<&Received> {
        self.queue.blocker_of(self.input.peek_frame()?)
    }

    /// Whether another request may be read. Not while responses wait for a slow reader, because each may hold a piece of a log in memory.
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
    async fn next_event(
        &mut self,
        check: Pin<&mut Sleep>,
        end: &mut FuturesUnordered<impl Future<Output = Event>>,
    ) -> Event {
        let draining = self.draining;

        // A complete frame is dispatched before more is read. Otherwise a flood of small requests would pile up in memory.
        let has_frame = self.input.has_frame();
        let may_dispatch = has_frame && self.may_dispatch();
        let may_read = self.may_receive() && !has_frame;

        // While memory is scarce, only a few connections may continue a large frame. Otherwise all could hold a part, and none finish.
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
            // Responses and writes come first, because they free memory. Every branch is cancel-safe: partial reads stay in `input`, and
            // the futures of requests stay in `queue`.
            biased;
            next = self.queue.next(takes_responses), if waits_for_queue => match next {
                Some((action, received)) => Event::Completed(action, received),
                None => Event::Begun,
            },
            _ = write.writable(), if has_unsent => Event::Writable,
            read = transport::read(read, layer, ack, self.input.buffer_for_read()), if may_read && !needs_slot && !memory_full => Event::Read(read),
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
