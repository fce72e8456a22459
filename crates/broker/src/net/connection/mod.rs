//! One client's connection: it reads requests and writes responses, in one task and one loop.
//!
//! A request begins when its frame is complete and `request_order` allows it. Its response may be ready later, and is
//! sent in request order. The loop stops reading while too many requests or bytes are in flight, so a fast client meets
//! TCP backpressure and cannot fill the broker's memory.

mod backpressure;
mod requests;
mod responses;
mod revocation;
mod small_frames;
mod timeouts;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::stream::FuturesUnordered;
use stream_security::Principal;
use stream_types::Monotonic;
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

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
use super::transport::{Layer, Transport};
use crate::telemetry::clients::{Presence, Visit};
use small_frames::SmallSlot;

/// Above this many unsent bytes, no further response is taken from the queue.
const OUTPUT_BYTES_MAX: usize = 1024 * 1024;
/// The same while memory is exhausted.
const OUTPUT_BYTES_SHORT_MAX: usize = 64 * 1024;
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
    SmallFrameSlot(OwnedSemaphorePermit),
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
    small_slot: SmallSlot,
    /// The frame that is arriving was limited as a small one at the last check too.
    is_small_frame_late: bool,
    bytes_since_check: usize,
    /// Reading was paused at some time since the last check, so a lack of progress may not be the client's fault.
    was_paused: bool,
    last_activity: Monotonic,
    /// Since when the unsent bytes have waited without progress.
    last_write: Monotonic,
    draining: bool,
    /// It drains because its credential is revoked.
    is_revoked: bool,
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
        is_from_own_host: is_from_own_host(&stream, peer),
        is_denied: false,
        number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed),
        opened: now,
        principal,
        credential: None,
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
        small_slot: SmallSlot::None,
        is_small_frame_late: false,
        bytes_since_check: 0,
        was_paused: false,
        last_activity: now,
        last_write: now,
        draining: false,
        is_revoked: false,
    };

    let reason = connection.run().await;
    connection.transport.close();
    if let Some(reason) = reason {
        connection.log.closed(&connection.session, &reason);
    }
}

/// A client that connects to an address of its own host gets that address as its source.
fn is_from_own_host(stream: &TcpStream, peer: SocketAddr) -> bool {
    peer.ip().to_canonical().is_loopback() || stream.local_addr().is_ok_and(|local| local.ip() == peer.ip())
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
                () = service.disconnect().notified(), if !is_controller => {
                    Event::CloseRequested("the broker is unavailable".into())
                }
                () = stopping.requested() => Event::ShuttingDown,
            }
        };
        // This set polls its future only after a wake-up. Polling it for every request would take locks that all
        // connections share.
        let mut end = FuturesUnordered::from_iter([end]);
        tokio::pin!(check);

        loop {
            if let Err(reason) = self.advance() {
                return Some(reason);
            }

            // A draining connection begins no request, but sends the responses of those in flight: their effects may be
            // committed.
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
                Event::SmallFrameSlot(permit) => {
                    self.small_slot = SmallSlot::Receiving(permit);
                    self.is_small_frame_late = false;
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
            let is_memory_short = self.service.memory().is_exhausted();
            let written = match self.transport.write_some(&mut self.output, is_memory_short) {
                Ok(written) => written,
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Err(error.to_string()),
                Err(_) => return Err("the client disconnected before its response was sent".into()),
            };
            if written > 0 && self.has_unsent() {
                self.last_write = self.service.clock().monotonic();
            }
        }

        // After the write, so that a response that leaves at once is never charged.
        let unsent_bytes = self.output.memory_bytes() + self.transport.unsent_bytes();
        self.memory.set_response_bytes(unsent_bytes + self.queue.ready_memory_bytes());
        Ok(())
    }

    /// Whether bytes wait for the socket.
    fn has_unsent(&self) -> bool {
        !self.output.is_empty() || self.transport.has_unsent()
    }
}
