//! Produce over the v2 route of Confluent's REST Proxy: `POST /topics/{topic}`.
//!
//! - The caller is authenticated and authorized before its body is read.
//! - Records are written by a Kafka client in the caller's name, so ACLs, quotas and validation apply as to any producer.
//! - A 200 has the outcome of each record. Any other response means that none was sent, except the 503 of `hanzo.rest.fail.uncommitted`.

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
const STATUSES: [u16; 11] = [200, 400, 401, 403, 404, 405, 408, 413, 415, 422, 503];

/// What REST produce needs from a broker.
pub trait RestBackend: Send + Sync + 'static {
    /// An authenticated caller.
    type Session: Send + Sync;

    /// Authenticates the caller, checks that it may write to the topic, and finds the topic's id.
    fn admit(
        &self,
        caller: Caller,
        arrival: Arrival,
        topic: &str,
    ) -> impl Future<Output = Result<(Self::Session, Uuid), Refusal>> + Send;

    /// `hanzo.rest.fail.uncommitted`
    fn fails_uncommitted(&self) -> bool;

    /// The caller's principal.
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
    /// Records that got an error within a 200.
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
        let response = match self.produce(request, peer).await {
            Ok(outcomes) => {
                let committed = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
                self.counters.committed_records.fetch_add(committed as u64, Ordering::Relaxed);
                self.counters.failed_records.fetch_add((outcomes.len() - committed) as u64, Ordering::Relaxed);
                response::offsets(&outcomes)
            }
            Err(refusal) => refusal.response(),
        };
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
        let caller = Caller {
            peer: peer.address,
            encrypted: peer.encrypted,
            certificate: peer.certificate.clone(),
            credentials: stream_http::credentials(&head.headers),
        };
        let arrival = Arrival::of(&head.headers, peer.address.ip(), peer.local_ip);
        let (session, topic_id) = self.backend.admit(caller, arrival, topic).await?;
        let mut charge = self.memory.charge();
        let body = body.read(BODY_BYTES_MAX, &mut charge).await;
        let body = body.map_err(|error| Refusal::new(error.status().as_u16().into(), error.to_string()))?;
        let records = self.decode(format, body, &mut charge).await?;
        let (writer, charge) = (self.writer(&session, peer.address.ip(), topic_id), Arc::new(charge));
        let written = writer.write(topic, records, &charge, Instant::now() + Rest::COMMIT_WAIT_MAX).await;
        let outcomes = written.map_err(|error| Refusal::of_write(topic, &error))?;
        match Refusal::of_uncommitted(&outcomes) {
            Some(refusal) if self.backend.fails_uncommitted() => Err(refusal),
            _ => Ok(outcomes),
        }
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
        charge.grow(records.len() * RECORD_OVERHEAD_BYTES).map_err(no_memory)?;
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

fn topic_of<'a>(method: &Method, path: &'a str) -> Result<&'a str, Refusal> {
    let is_name = |name: &&str| {
        (1..=TOPIC_NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
    };
    let topic = path.strip_suffix('/').unwrap_or(path).strip_prefix("/topics/").filter(is_name);
    let topic = topic.ok_or_else(|| Refusal::new(404, "the only route is POST /topics/{topic}"))?;
    if method == Method::POST { Ok(topic) } else { Err(Refusal::new(405, "the only method is POST")) }
}

fn format_of(headers: &HeaderMap) -> Result<Format, Refusal> {
    // Browsers add it to every POST. A page must not use the visitor's network or password, not even by DNS rebinding.
    if headers.contains_key(header::ORIGIN) {
        return Err(Refusal::forbidden("web pages may not use this listener; send their events to capture"));
    }
    if headers.get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
        return Err(Refusal::new(415, "compressed bodies are not supported"));
    }
    Format::of(headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default())
}
