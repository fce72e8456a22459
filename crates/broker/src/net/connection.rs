//! One client's connection: frames in, answers out, in one task and one loop.
//!
//! Stage 1 of a request runs when its frame is whole and `request_order` allows it; its answer
//! may come later and leaves in the order of arrival. The loop stops reading while too many requests
//! or bytes are unanswered, so that a client feels back pressure instead of the broker memory.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use stream_config::ListenerSasl;
use stream_metadata::SecurityProtocol;
use stream_security::Principal;
use stream_types::{Monotonic, limits};
use stream_wire::api::ApiKey;
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::Sleep;

use super::admission::Admitted;
use super::authentication::Authentication;
use super::frame_reader::FrameReader;
use super::memory::Share;
use super::muter::Muter;
use super::output::Output;
use super::request_log::RequestLog;
use super::response_queue::{Answer, Received, ResponseQueue};
use super::service::Service;
use super::tls::{self, ListenerTls};
use super::transport::{self, Layer, Transport};
use crate::monitoring::clients::{Identity, Presence, Visit};

/// How often a connection looks whether it has been idle or stuck.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How often it looks whether its client has taken too long to say who it is.
const AUTHENTICATION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Answers that may wait in memory for a slow reader before no further one is taken (bytes).
const OUTPUT_BYTES_MAX: usize = 1024 * 1024;
/// The same while there is no memory left.
const OUTPUT_BYTES_SHORT_MAX: usize = 64 * 1024;
/// How long a reader may take nothing of an answer whose memory others wait for.
const HOARDING_READER_MAX: Duration = Duration::from_secs(5);
/// While unfinished large frames crowd the memory, each must receive this much between two checks.
const LARGE_FRAME_PROGRESS_BYTES_MIN: usize = 64 * 1024;

/// The listener that a connection came in by.
#[derive(Debug, Clone)]
pub(crate) struct ListenerInfo {
    /// Its name in the configuration, in capitals.
    pub(crate) name: String,
    /// What is spoken on it.
    pub(crate) protocol: SecurityProtocol,
    /// How clients log in, where they have to.
    pub(crate) sasl: Option<ListenerSasl>,
    /// Its certificates, where TLS is spoken.
    pub(crate) tls: Option<Arc<ListenerTls>>,
    /// Largest request frame (bytes).
    pub(crate) frame_bytes_max: usize,
    /// Whether this is a controller listener (9094): it answers the controller's APIs.
    pub(crate) is_controller: bool,
    /// Whether this is the inter-broker listener and clients have another one: broker-wide connection limits do not apply.
    pub(crate) is_inter_broker: bool,
}

/// The number of the next connection. Sessions of HTTP clients have 0.
static NEXT_NUMBER: AtomicU64 = AtomicU64::new(1);

/// What handlers may know of the connection that a request came by.
#[derive(Debug, Clone)]
pub(crate) struct Session {
    /// The listener.
    pub(crate) listener: Arc<ListenerInfo>,
    /// The client's address.
    pub(crate) peer: SocketAddr,
    /// A connection that was accepted later has a higher one.
    pub(crate) number: u64,
    /// When the connection was accepted.
    pub(crate) opened: Monotonic,
    /// Who the client is.
    pub(crate) principal: Principal,
    /// Whether the client logged in with a delegation token.
    pub(crate) by_token: bool,
    /// Ends the connection from elsewhere.
    pub(crate) closer: Closer,
    /// Lets the connection pause when its client is above a quota.
    pub(crate) muter: Muter,
    /// What the client is, and what it has done.
    pub(crate) visit: Visit,
}

impl Session {
    /// Whether the client came over HTTP, to this broker or to one that forwards its request.
    pub(crate) fn is_http(&self) -> bool {
        self.number == 0
    }
}

/// Ends one connection from wherever an answer can no longer be given (acks=0).
#[derive(Debug, Clone, Default)]
pub(crate) struct Closer(Arc<CloserState>);

#[derive(Debug, Default)]
struct CloserState {
    reason: OnceLock<String>,
    notify: Notify,
}

impl Closer {
    /// Asks the connection to close.
    pub(crate) fn close(&self, reason: String) {
        // The first reason is the one worth a log line.
        let _ = self.0.reason.set(reason);
        self.0.notify.notify_one();
    }

    /// Whether somebody did.
    #[cfg(test)]
    pub(crate) fn is_closed(&self) -> bool {
        self.0.reason.get().is_some()
    }

    /// Waits for that; gives the reason.
    pub(super) async fn closed(&self) -> String {
        loop {
            if let Some(reason) = self.0.reason.get() {
                return reason.clone();
            }
            self.0.notify.notified().await;
        }
    }
}

/// Everything that can happen to a connection.
#[derive(Debug)]
enum Event {
    Read(std::io::Result<usize>),
    Writable,
    Answered(Answer, Received),
    Begun,
    Check,
    LargeFrameSlot(OwnedSemaphorePermit),
    MemoryFreed,
    FrameWaits,
    Unmuted,
    Asked(String),
    ShuttingDown,
}

struct Connection<S> {
    transport: Transport,
    input: FrameReader,
    queue: ResponseQueue,
    output: Output,
    session: Session,
    authentication: Authentication,
    admitted: Admitted,
    /// Among the clients, once it is one.
    presence: Option<Presence>,
    log: RequestLog,
    service: Arc<S>,
    /// What `input`, `queue` and `output` have of the broker's memory.
    memory: Share,
    large_slot: Option<OwnedSemaphorePermit>,
    bytes_since_check: usize,
    /// The broker has not read all the time since the last check, although the client may have sent something.
    made_to_wait: bool,
    last_activity: Monotonic,
    last_write: Monotonic,
    draining: bool,
}

/// Serves one client until it leaves, misbehaves, has to make room, or the broker stops.
pub(crate) async fn serve<S: Service>(stream: TcpStream, peer: SocketAddr, mut admitted: Admitted, service: Arc<S>) {
    // Answers are written whole: waiting to fill packets would only add latency.
    let _ = stream.set_nodelay(true);
    let listener = Arc::clone(admitted.listener());
    let (layer, principal) = match &listener.tls {
        None => (Layer::Plain, Principal::anonymous()),
        // Boxed, so that the tasks of plain connections are no larger for it.
        Some(tls) => match Box::pin(tls::accept(&stream, peer, tls, &*service, admitted.closer())).await {
            Some(session) => {
                admitted.has_spoken();
                let principal = session.principal.clone();
                (Layer::Tls(session), principal)
            }
            None => return,
        },
    };
    let now = service.clock().monotonic();
    let authentication = Authentication::begin(&listener, &service.metrics().unauthenticated, now);
    let closer = admitted.closer().clone();
    let session = Session {
        listener,
        peer,
        number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed),
        opened: now,
        principal,
        by_token: false,
        closer,
        muter: Muter::default(),
        visit: Visit::default(),
    };
    let memory = Share::new(service.memory());
    let mut connection = Connection {
        transport: Transport::new(stream, layer),
        input: FrameReader::default(),
        queue: ResponseQueue::default(),
        output: Output::default(),
        session,
        authentication,
        admitted,
        presence: None,
        log: RequestLog::new(),
        service,
        memory,
        large_slot: None,
        bytes_since_check: 0,
        made_to_wait: false,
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
    /// Runs to the end; the reason, where it is worth a line in the log.
    async fn run(&mut self) -> Option<String> {
        let check = tokio::time::sleep(self.check_interval());
        let closer = self.session.closer.clone();
        let stopping = self.service.stopping().clone();
        let (service, is_controller) = (Arc::clone(&self.service), self.session.listener.is_controller);
        // Made once: making them anew for every event would cost a registration each time.
        let end = async move {
            tokio::select! {
                reason = closer.closed() => Event::Asked(reason),
                () = service.disconnect().notified(), if !is_controller => Event::Asked("the broker is unavailable".into()),
                () = stopping.requested() => Event::ShuttingDown,
            }
        };
        tokio::pin!(check, end);
        loop {
            if let Err(reason) = self.advance() {
                return Some(reason);
            }
            if self.draining && self.queue.is_empty() && !self.has_unsent() {
                return None;
            }
            match self.next_event(check.as_mut(), end.as_mut()).await {
                Event::Read(Ok(0)) => return None,
                Event::Read(Ok(bytes)) => self.note_read(bytes),
                // A reset by the peer is how many clients leave.
                Event::Read(Err(_)) => return None,
                Event::Writable => {}
                Event::Answered(answer, received) => {
                    if let Err(reason) = self.take_answer(answer, received) {
                        return Some(reason);
                    }
                }
                Event::Check => {
                    if let Err(reason) = self.check() {
                        return reason;
                    }
                    check.as_mut().reset(self.service.clock().deadline(self.check_interval()));
                }
                Event::LargeFrameSlot(slot) => {
                    self.large_slot = Some(slot);
                    self.bytes_since_check = LARGE_FRAME_PROGRESS_BYTES_MIN;
                }
                Event::Begun | Event::MemoryFreed | Event::FrameWaits | Event::Unmuted => {}
                Event::Asked(reason) => return Some(reason),
                Event::ShuttingDown => self.draining = true,
            }
        }
    }

    /// Does all that can be done without waiting.
    fn advance(&mut self) -> Result<(), String> {
        if self.authentication.reattach(&mut self.session) {
            self.note_authentication();
        }
        self.dispatch_frames()?;
        self.note_unfinished();
        self.note_parked();
        self.take_ready_answers()?;
        if self.has_unsent() {
            let written = match self.transport.write_some(&mut self.output) {
                Ok(written) => written,
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Err(error.to_string()),
                Err(_) => return Err("the client disconnected before its response was sent".into()),
            };
            if written > 0 {
                self.last_write = self.service.clock().monotonic();
            }
        }
        self.memory.set_answers(self.output.memory_bytes() + self.queue.ready_memory_bytes());
        Ok(())
    }

    fn dispatch_frames(&mut self) -> Result<(), String> {
        let mut pipeline = None;
        while self.may_dispatch() {
            let mut frame_bytes_max = self.session.listener.frame_bytes_max;
            if self.authentication.is_closed() {
                frame_bytes_max = frame_bytes_max.min(self.service.login_bytes_max());
            }
            let frame = match self.input.next_frame(frame_bytes_max) {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(()),
                Err(error) => return Err(error.to_string()),
            };
            if self.input.has_frame() {
                pipeline.get_or_insert_with(|| self.service.pipeline());
            }
            self.large_slot = None;
            let now = self.service.clock().monotonic();
            let received = if self.authentication.takes_raw_tokens() {
                Received::without_header(&frame.bytes, now)
            } else {
                self.log.note(&frame.bytes);
                Received::of(&frame.bytes, now)
            };
            let pending = self.service.begin(&mut self.session, &mut self.authentication, frame);
            self.queue.push(pending, received);
            self.note_authentication();
        }
        Ok(())
    }

    fn note_authentication(&mut self) {
        if self.authentication.is_closed() {
            self.admitted.has_spoken();
        } else {
            self.admitted.is_client();
            self.enter();
        }
        // The refusal is the last answer.
        self.draining |= self.authentication.has_failed();
    }

    /// Puts the connection among the clients, once it is known whose it is. Other nodes of the quorum are none.
    fn enter(&mut self) {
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

    /// Keeps the broker's account of large frames that are half received.
    fn note_unfinished(&mut self) {
        let unfinished = if self.input.is_large() && !self.input.has_frame() { self.input.buffered() } else { 0 };
        self.memory.set_unfinished(unfinished);
    }

    /// Gives back what requests had that wait for long.
    fn note_parked(&mut self) {
        let bytes = self.queue.take_parked_bytes();
        if bytes > 0 {
            self.memory.answered(bytes);
            self.input.shrink_when_empty();
        }
    }

    fn take_ready_answers(&mut self) -> Result<(), String> {
        let waker = std::task::Waker::noop();
        let mut context = std::task::Context::from_waker(waker);
        while self.output.len() < OUTPUT_BYTES_MAX {
            match self.queue.poll_front(&mut context) {
                Poll::Ready((answer, received)) => self.take_answer(answer, received)?,
                Poll::Pending => return Ok(()),
            }
        }
        Ok(())
    }

    fn take_answer(&mut self, answer: Answer, received: Received) -> Result<(), String> {
        self.memory.answered(received.held_bytes);
        let elapsed = self.service.clock().monotonic().since(received.at);
        if let Some(api) = received.api {
            self.service.metrics().answered(api, elapsed);
            self.note_answer(api, &answer);
        }
        let produce_latency = (received.api == Some(ApiKey::Produce)).then_some(elapsed);
        self.transport.ack.completed(!matches!(answer, Answer::Silence), produce_latency);
        self.log.answered(&self.session, received, &answer, elapsed.as_micros());
        match answer {
            Answer::Respond(response) => {
                if !self.has_unsent() {
                    self.last_write = self.service.clock().monotonic();
                }
                self.service.metrics().bytes_sent(response.len());
                self.output.push(response);
                Ok(())
            }
            Answer::Silence => Ok(()),
            Answer::Close(reason) => Err(reason),
        }
    }

    /// Counts it for the client: errors in answers are counted where they are made.
    fn note_answer(&self, api: ApiKey, answer: &Answer) {
        let Some(client) = self.session.visit.client() else { return };
        client.answered(api);
        if matches!(answer, Answer::Close(_)) {
            client.failed(api);
        }
        if let Some(pause) = self.session.muter.take_paused() {
            client.paused(pause);
        }
    }

    fn note_read(&mut self, bytes: usize) {
        self.input.note_read(bytes);
        self.bytes_since_check += bytes;
        self.last_activity = self.service.clock().monotonic();
        self.memory.arrived(bytes);
        self.service.metrics().bytes_received(bytes);
    }

    fn check_interval(&self) -> Duration {
        if self.authentication.is_closed() { AUTHENTICATION_CHECK_INTERVAL } else { CHECK_INTERVAL }
    }

    fn check(&mut self) -> Result<(), Option<String>> {
        let now = self.service.clock().monotonic();
        if self.authentication.is_overdue(now) {
            return Err(Some("the client did not authenticate in time".into()));
        }
        // Nothing is read while a request waits for its turn, and a Fetch before it can wait for days.
        let waits_long = |earlier: &Received| {
            matches!(earlier.api, Some(ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup))
        };
        if self.blocker().is_some_and(waits_long) && self.transport.is_closed_by_peer() {
            return Err(None);
        }
        let idle_max = self.service.idle_max();
        let is_over = |last: Monotonic| idle_max.is_some_and(|limit| now.since(last) >= limit);
        if self.queue.is_empty() && !self.has_unsent() {
            if is_over(self.last_activity) {
                return Err(None);
            }
            self.input.shrink_when_empty();
        }
        if self.has_unsent() && is_over(self.last_write) {
            return Err(Some(format!(
                "the client read nothing for {} s while {} bytes waited",
                now.since(self.last_write).as_secs(),
                self.output.len()
            )));
        }
        let is_hoarding = self.output.memory_bytes() > OUTPUT_BYTES_SHORT_MAX && self.service.memory().is_awaited();
        if is_hoarding && now.since(self.last_write) >= HOARDING_READER_MAX {
            return Err(Some("the client did not read a response in time while memory was scarce".into()));
        }
        let progress = std::mem::take(&mut self.bytes_since_check);
        // Who is made to wait is late only if there is nothing to read.
        let waits = std::mem::take(&mut self.made_to_wait) && self.transport.has_unread();
        let crowded = self.service.memory().is_crowded();
        if self.memory.unfinished() > 0 && crowded && progress < LARGE_FRAME_PROGRESS_BYTES_MIN && !waits {
            return Err(Some("a large request did not arrive in time while memory was scarce".into()));
        }
        Ok(())
    }

    /// Whether bytes wait for the socket.
    fn has_unsent(&self) -> bool {
        !self.output.is_empty() || self.transport.has_unsent()
    }

    /// Whether another request may be started: one after another.
    fn may_dispatch(&self) -> bool {
        self.may_receive() && !self.queue.is_beginning() && self.blocker().is_none()
    }

    /// The request in progress for which the next one waits.
    fn blocker(&self) -> Option<&Received> {
        self.queue.blocker_of(self.input.peek_frame()?)
    }

    /// Whether another request may come: not while answers wait for a slow reader, because each may keep a piece of a log in
    /// memory.
    fn may_receive(&self) -> bool {
        let output_bytes_max = if self.service.memory().is_short() { OUTPUT_BYTES_SHORT_MAX } else { OUTPUT_BYTES_MAX };
        !self.draining
            && self.muted_for().is_none()
            && self.queue.len() < limits::IN_FLIGHT_REQUESTS_PER_CONNECTION_MAX
            && self.output.len() + self.queue.ready_bytes() < output_bytes_max
    }

    /// How long this connection has to pause because of a quota.
    fn muted_for(&self) -> Option<Duration> {
        self.session.muter.remaining(|| self.service.clock().monotonic())
    }

    async fn next_event(&mut self, check: Pin<&mut Sleep>, end: Pin<&mut impl Future<Output = Event>>) -> Event {
        let draining = self.draining;
        let may_dispatch = self.may_dispatch();
        // What has arrived comes first: reading on would gather a flood of small requests in memory.
        let frame_waits = self.input.has_frame();
        let may_read = self.may_receive() && !frame_waits;
        let wants_slot = may_read && self.memory.unfinished() > 0 && self.large_slot.is_none();
        let wants_slot = wants_slot && self.service.memory().is_crowded();
        if wants_slot {
            self.large_slot = self.service.memory().try_large_frame_slot();
        }
        let needs_slot = wants_slot && self.large_slot.is_none();
        // A small request never waits for memory, if it is the only one of its connection.
        let needs_memory = may_read && (!self.queue.is_empty() || self.input.announces_large());
        let memory_full = needs_memory && self.service.memory().is_full();
        let muted_for = self.muted_for().unwrap_or_default();
        self.made_to_wait |= needs_slot || memory_full || !may_read;
        let take_answers = !self.queue.is_empty() && self.output.len() < OUTPUT_BYTES_MAX;
        let waits_for_queue = take_answers || self.queue.is_beginning();
        let has_unsent = self.has_unsent();
        let memory = self.service.memory();
        let Transport { read, write, layer, ack } = &mut self.transport;
        tokio::select! {
            biased;
            next = self.queue.next(take_answers), if waits_for_queue => match next {
                Some((answer, received)) => Event::Answered(answer, received),
                None => Event::Begun,
            },
            _ = write.writable(), if has_unsent => Event::Writable,
            read = transport::read(read, layer, ack, self.input.buffer_for_read()), if may_read && !needs_slot && !memory_full => Event::Read(read),
            slot = memory.large_frame_slot(), if needs_slot => Event::LargeFrameSlot(slot),
            () = memory.freed(), if memory_full => Event::MemoryFreed,
            () = tokio::task::yield_now(), if frame_waits && may_dispatch => Event::FrameWaits,
            () = async { tokio::time::sleep(muted_for).await }, if !muted_for.is_zero() => Event::Unmuted,
            event = end, if !draining => event,
            () = check => Event::Check,
        }
    }
}
