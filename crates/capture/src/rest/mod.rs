//! Produce over the v2 route of Confluent's REST Proxy: `POST /topics/{topic}`. And the routes of `queue`.
//!
//! - The caller is authenticated and authorized before its body is read.
//! - Records are written by a Kafka client in the caller's name, so ACLs, quotas and validation apply as to any producer.
//! - A 200 has the outcome of each record, and so has the 503 for a record that a retry may store. Any other response means that none
//!   was sent.

mod queue;
mod request;
mod response;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::{HeaderMap, Method, Request, Response, header};
use parking_lot::Mutex;
use stream_client::{Client, ProducerRecord};
use stream_http::{Arrival, Caller, Sockets, Tls};
use stream_types::Uuid;
use stream_types::panics::isolated_fn;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use crate::listener::{Handler, Listener, Peer, RequestBody};
use crate::memory::{Charge, HttpMemory, NoMemory};
use crate::writer::{Outcome, Writer};
pub use queue::{QueueAction, QueueName, QueueRequest, QueueResponse, ReceiptOutcome};
use request::Format;
pub use response::Refusal;

const BODY_BYTES_MAX: usize = 4 << 20;
/// A larger body is decoded on a blocking thread.
const INLINE_BYTES_MAX: usize = 64 << 10;
const DECODERS_MAX: usize = 2;
/// What a record and its entry in the response need besides key and value, about (bytes).
const RECORD_OVERHEAD_BYTES: usize = 512;
/// Pairs of a caller and a topic whose producers are kept. The least recent one is replaced.
const WRITERS_MAX: usize = 1024;
const TOPIC_NAME_BYTES_MAX: usize = 249;
/// Every status that is responded with.
const STATUSES: [u16; 13] = [200, 400, 401, 403, 404, 405, 408, 409, 413, 415, 422, 429, 503];

/// What REST produce needs from a broker.
pub trait RestBackend: Send + Sync + 'static {
    /// An authenticated caller.
    type Session: Send + Sync;

    /// Authenticates the caller.
    fn authenticate(
        &self,
        caller: Caller,
        arrival: Arrival,
    ) -> impl Future<Output = Result<Self::Session, Refusal>> + Send;

    /// Checks that the caller may write to the topic, and finds the topic's id.
    fn admit(&self, session: &Self::Session, topic: &str) -> Result<Uuid, Refusal>;

    /// `hanzo.rest.queues`
    fn serves_queues(&self) -> bool;

    /// Checks that the caller may consume the queue, and finds its topic's id.
    fn admit_queue(&self, session: &Self::Session, name: &QueueName) -> Result<Uuid, Refusal>;

    /// Serves a request that [`RestBackend::admit_queue`] has admitted.
    fn serve_queue(
        &self,
        session: &Self::Session,
        queue: (QueueName, Uuid),
        request: QueueRequest,
    ) -> impl Future<Output = Result<QueueResponse, Refusal>> + Send;

    /// The caller's principal, with all that its ACLs depend on. Callers with the same one share a producer.
    fn principal(&self, session: &Self::Session) -> String;

    /// A client in the caller's name that gives each operation [`Rest::COMMIT_WAIT_MAX`].
    fn client(&self, session: &Self::Session) -> Client;
}

/// A running REST listener.
#[derive(Debug)]
pub struct Rest {
    listener: Listener,
    counters: Arc<Counters>,
}

/// Counters since the start, and current values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestStats {
    /// Responses by status.
    pub responses: Vec<(u16, u64)>,
    /// Records that were acknowledged.
    pub committed_records: u64,
    /// Records that got an error of their own.
    pub failed_records: u64,
    /// Open connections.
    pub connections: usize,
}

#[derive(Debug, Default)]
struct Counters {
    /// As [`STATUSES`].
    responses: [AtomicU64; STATUSES.len()],
    committed_records: AtomicU64,
    failed_records: AtomicU64,
}

/// A principal, its address (ACLs can name a host), and a topic's id: what a writer knows of a deleted topic is wrong for
/// its successor.
type WriterKey = (String, IpAddr, Uuid);

struct Service<B> {
    backend: B,
    memory: Arc<HttpMemory>,
    decoders: Arc<Semaphore>,
    /// Each with the time of its last use.
    writers: Mutex<HashMap<WriterKey, (Writer, Instant)>>,
    counters: Arc<Counters>,
}

impl Rest {
    /// How long a request waits for its commit.
    pub const COMMIT_WAIT_MAX: Duration = Duration::from_secs(8);

    /// Serves `sockets`.
    pub fn start(
        sockets: Sockets,
        tls: Option<Arc<dyn Tls>>,
        memory: &Arc<HttpMemory>,
        backend: impl RestBackend,
    ) -> Rest {
        let counters = Arc::new(Counters::default());
        let service = Service {
            backend,
            memory: Arc::clone(memory),
            decoders: Arc::new(Semaphore::new(DECODERS_MAX)),
            writers: Mutex::default(),
            counters: Arc::clone(&counters),
        };
        Rest { listener: Listener::start(sockets, tls, memory, Arc::new(service)), counters }
    }

    /// Closes the port, and waits for the responses to requests that have begun.
    pub async fn stop(&self) {
        self.listener.stop().await;
    }

    /// For metrics.
    pub fn stats(&self) -> RestStats {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        RestStats {
            responses: STATUSES.into_iter().zip(self.counters.responses.iter().map(load)).collect(),
            committed_records: load(&self.counters.committed_records),
            failed_records: load(&self.counters.failed_records),
            connections: self.listener.connections(),
        }
    }
}

impl<B: RestBackend> Handler for Service<B> {
    async fn handle(&self, request: Request<RequestBody>, peer: &Peer) -> Response<Bytes> {
        let result = match request.uri().path().starts_with(queue::PREFIX) {
            true => Box::pin(self.consume(request, peer)).await,
            false => self.produce(request, peer).await.map(|outcomes| self.count_and_respond(&outcomes)),
        };
        let response = result.unwrap_or_else(|refusal| refusal.response());
        if let Some(index) = STATUSES.iter().position(|status| *status == response.status().as_u16()) {
            self.counters.responses[index].fetch_add(1, Ordering::Relaxed);
        }
        response
    }
}

impl<B: RestBackend> Service<B> {
    async fn produce(&self, request: Request<RequestBody>, peer: &Peer) -> Result<Vec<Outcome>, Refusal> {
        let (head, body) = request.into_parts();
        let topic = topic_of(&head.method, head.uri.path())?;
        let format = format_of(&head.headers)?;
        let session = self.authenticate(&head.headers, peer).await?;
        self.backend.admit(&session, topic)?;
        let mut charge = self.memory.charge();
        let body = read(body, BODY_BYTES_MAX, &mut charge).await?;
        let records = self.decode(format, body, &mut charge).await?;
        // Again, because the body may have taken a minute, and the password may be revoked by now.
        let topic_id = self.backend.admit(&session, topic)?;
        let (writer, charge) = (self.writer(&session, peer.address.ip(), topic_id), Arc::new(charge));
        let written = writer.write(topic, records, &charge, Instant::now() + Rest::COMMIT_WAIT_MAX).await;
        written.map_err(|error| Refusal::of_write(topic, &error))
    }

    fn count_and_respond(&self, outcomes: &[Outcome]) -> Response<Bytes> {
        let committed = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
        self.counters.committed_records.fetch_add(committed as u64, Ordering::Relaxed);
        self.counters.failed_records.fetch_add((outcomes.len() - committed) as u64, Ordering::Relaxed);
        response::offsets(outcomes)
    }

    async fn consume(&self, request: Request<RequestBody>, peer: &Peer) -> Result<Response<Bytes>, Refusal> {
        if !self.backend.serves_queues() {
            return Err(Refusal::new(404, "queues are off on this listener; set hanzo.rest.queues=true"));
        }
        let (head, body) = request.into_parts();
        let (name, action) = queue::route(head.uri.path())?;
        check_method(&head.method)?;
        check_headers(&head.headers)?;
        let session = self.authenticate(&head.headers, peer).await?;
        let topic_id = self.backend.admit_queue(&session, &name)?;
        let mut charge = self.memory.charge();
        let request = QueueRequest::decode(action, &read(body, queue::BODY_BYTES_MAX, &mut charge).await?)?;
        if action.is_some() {
            return Ok(self.backend.serve_queue(&session, (name, topic_id), request).await?.encode());
        }
        // A long poll holds no memory. It is refused before it acquires: dropping its response would cost the records a delivery.
        drop(charge);
        let no_memory = |error: NoMemory| Refusal::new(503, error.to_string());
        self.memory.check_room().map_err(no_memory)?;
        let response = tokio::select! {
            biased;
            () = peer.closed() => return Err(Refusal::new(408, "the client has closed the connection")),
            response = self.backend.serve_queue(&session, (name, topic_id), request) => response?.encode(),
        };
        let mut charge = self.memory.charge();
        charge.grow_beyond_limits(response.body().len());
        Ok(response.map(|bytes| Bytes::from_owner(ChargedBody { bytes, _charge: charge })))
    }

    async fn authenticate(&self, headers: &HeaderMap, peer: &Peer) -> Result<B::Session, Refusal> {
        let caller = Caller {
            peer: peer.address,
            encrypted: peer.encrypted,
            certificate: peer.certificate.clone(),
            credentials: stream_http::credentials(headers),
        };
        self.backend.authenticate(caller, Arrival::of(headers, peer.address.ip(), peer.local_ip)).await
    }

    async fn decode(&self, format: Format, body: Vec<u8>, charge: &mut Charge) -> Result<Vec<ProducerRecord>, Refusal> {
        let no_memory = |error: NoMemory| Refusal::new(503, error.to_string());
        let size = body.len();
        charge.grow(size).map_err(no_memory)?;
        let records = if size <= INLINE_BYTES_MAX {
            format.decode(&body)?
        } else {
            let turn = Arc::clone(&self.decoders).acquire_owned().await;
            let decoded = spawn_blocking(isolated_fn(move || {
                let _turn = turn;
                format.decode(&body)
            }));
            decoded.await.map_err(|_| Refusal::new(503, "the body could not be decoded"))??
        };
        charge.shrink_to(size);
        let headers: usize = records.iter().map(|record| size_of_val(&record.headers[..])).sum();
        charge.grow(records.len() * RECORD_OVERHEAD_BYTES + headers).map_err(no_memory)?;
        Ok(records)
    }

    fn writer(&self, session: &B::Session, address: IpAddr, topic_id: Uuid) -> Writer {
        let (key, now) = ((self.backend.principal(session), address, topic_id), Instant::now());
        let mut writers = self.writers.lock();
        if writers.len() >= WRITERS_MAX
            && !writers.contains_key(&key)
            && let Some(oldest) = writers.iter().min_by_key(|(_, (_, used))| *used).map(|(key, _)| key.clone())
        {
            writers.remove(&oldest);
        }
        let new = || (Writer::new(self.backend.client(session), Duration::ZERO), now);
        let (writer, used) = writers.entry(key).or_insert_with(new);
        *used = now;
        writer.clone()
    }
}

/// A response that counts against the listener's memory until it is sent.
struct ChargedBody {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

async fn read(body: RequestBody, bytes_max: usize, charge: &mut Charge) -> Result<Vec<u8>, Refusal> {
    body.read(bytes_max, charge).await.map_err(|error| Refusal::new(error.status().as_u16().into(), error.to_string()))
}

fn topic_of<'a>(method: &Method, path: &'a str) -> Result<&'a str, Refusal> {
    let topic = path.strip_suffix('/').unwrap_or(path).strip_prefix("/topics/").filter(|name| is_topic_name(name));
    let topic = topic.ok_or_else(|| Refusal::new(404, "the route to produce is POST /topics/{topic}"))?;
    check_method(method).map(|()| topic)
}

fn is_topic_name(name: &str) -> bool {
    (1..=TOPIC_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

fn check_method(method: &Method) -> Result<(), Refusal> {
    if method == Method::POST { Ok(()) } else { Err(Refusal::new(405, "the only method is POST")) }
}

fn format_of(headers: &HeaderMap) -> Result<Format, Refusal> {
    check_headers(headers)?;
    Format::of(headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default())
}

fn check_headers(headers: &HeaderMap) -> Result<(), Refusal> {
    // Browsers add it to every POST. A page must not use the visitor's network or password, not even by DNS rebinding.
    if headers.contains_key(header::ORIGIN) {
        return Err(Refusal::forbidden("web pages may not use this listener; send their events to capture"));
    }
    if headers.get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
        return Err(Refusal::new(415, "compressed bodies are not supported"));
    }
    Ok(())
}
