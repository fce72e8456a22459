//! The capture service: PostHog's routes (`routes`), and what happens to the events that arrive on them (`ingest`).

mod dead_letter;
mod ingest;
mod rejections;
mod routes;
mod static_files;
mod unacknowledged;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hyper::StatusCode;
use parking_lot::{Mutex, RwLock};
use stream_client::Client;
use stream_http::{Sockets, Tls};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::listener::Listener;
use crate::memory::HttpMemory;
use crate::tokens::Tokens;
use crate::writer::Writer;
use rejections::Rejections;
pub use rejections::{RejectionCount, RejectionReason};
pub use static_files::StaticSource;
use unacknowledged::Unacknowledged;

/// The user as which capture writes inside a broker.
pub const USER: &str = "insights-capture";
/// Every status that capture responds with.
const STATUSES: [u16; 9] = [200, 302, 304, 400, 401, 404, 408, 413, 503];
/// A failure is reported for this long, unless it ends earlier.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(60);

/// `hanzo.capture.*`, without the listener and the tokens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CaptureConfig {
    /// Where events go.
    pub topic: String,
    /// Where invalid events go.
    pub dead_letter_topic: String,
    /// Its `retention.ms`, if capture has to create it.
    pub dead_letter_retention_ms: i64,
    /// How long events wait for those of other requests.
    pub linger: Duration,
    /// How many entries of `X-Forwarded-For`, from the right, were written by trusted proxies.
    pub trusted_proxies: usize,
    /// Where the scripts of the browser SDK are.
    pub static_source: Option<StaticSource>,
}

/// A running capture service.
#[derive(Debug)]
pub struct Capture {
    service: Arc<Service>,
    listener: Listener,
}

/// Counters since the start, and current values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stats {
    /// Responses by status.
    pub responses: Vec<(u16, u64)>,
    /// Requests whose events were committed.
    pub accepted_requests: u64,
    /// One entry for every reason.
    pub rejections: Vec<RejectionCount>,
    /// Stored events whose timestamp was unreadable or implausible.
    pub replaced_timestamps: u64,
    /// Events committed to the topic.
    pub stored_events: u64,
    /// Events and bodies committed as dead letters.
    pub dead_letters: u64,
    /// Open connections.
    pub connections: usize,
    /// How many may be open.
    pub connections_max: usize,
    /// Connections that were closed to admit new ones.
    pub evicted_connections: u64,
    /// Of connections and requests.
    pub memory_bytes: usize,
    /// Why the cluster refuses valid events now.
    pub write_failure: Option<String>,
    /// Current causes of 503 that clients can provoke, with load or with invalid events.
    pub other_failures: Vec<String>,
}

#[derive(Debug)]
struct Service {
    config: CaptureConfig,
    /// For the header of dead letters.
    principal: String,
    tokens: RwLock<Arc<Tokens>>,
    writer: Writer,
    memory: Arc<HttpMemory>,
    /// Limits concurrent decoding of large bodies to one per CPU.
    decoders: Arc<Semaphore>,
    file_readers: Arc<Semaphore>,
    /// As [`STATUSES`].
    responses: [AtomicU64; STATUSES.len()],
    accepted_requests: AtomicU64,
    rejections: Rejections,
    replaced_timestamps: AtomicU64,
    overload: LastFailure,
    events: Progress,
    dead_letters: Progress,
    unacknowledged: Unacknowledged,
}

/// How writing to one topic goes.
#[derive(Debug, Default)]
struct Progress {
    committed: AtomicU64,
    /// A commit clears it.
    failure: LastFailure,
}

#[derive(Debug, Default)]
struct LastFailure(Mutex<Option<(Instant, String)>>);

impl Capture {
    /// How long a request waits for its commit. The SDKs time out after 10 seconds or more.
    pub const COMMIT_WAIT_MAX: Duration = Duration::from_secs(8);

    /// Serves `sockets`. `client` should give each operation [`Capture::COMMIT_WAIT_MAX`].
    pub fn start(
        (sockets, tls): (Sockets, Option<Arc<dyn Tls>>),
        config: CaptureConfig,
        tokens: Tokens,
        client: Client,
        memory: Arc<HttpMemory>,
    ) -> Capture {
        let scheme = if tls.is_some() { "https" } else { "http" };
        for address in sockets.addresses() {
            tracing::info!("capture on {scheme}://{address}, into topic {}", config.topic);
        }
        let service = Arc::new(Service {
            principal: format!("User:{}", client.username().as_deref().unwrap_or(USER)),
            tokens: RwLock::new(Arc::new(tokens)),
            writer: Writer::new(client, config.linger),
            config,
            memory,
            decoders: Arc::new(Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from))),
            file_readers: Arc::new(Semaphore::new(static_files::READERS_MAX)),
            responses: Default::default(),
            accepted_requests: AtomicU64::new(0),
            rejections: Rejections::new(),
            replaced_timestamps: AtomicU64::new(0),
            overload: LastFailure::default(),
            events: Progress::default(),
            dead_letters: Progress::default(),
            unacknowledged: Unacknowledged::default(),
        });
        let listener = Listener::start(sockets, tls, &service.memory, Arc::clone(&service));
        Capture { service, listener }
    }

    /// Replaces the tokens. `current` runs under a lock, so of concurrent calls the one that reads last wins.
    pub fn update_tokens(&self, current: impl FnOnce() -> Tokens) {
        let mut tokens = self.service.tokens.write();
        *tokens = Arc::new(current());
    }

    /// Whether any token is configured.
    pub fn has_tokens(&self) -> bool {
        !self.service.tokens.read().is_empty()
    }

    /// Reads memory only.
    pub fn stats(&self) -> Stats {
        let Service { responses, events, dead_letters, memory, .. } = &*self.service;
        Stats {
            responses: STATUSES.into_iter().zip(responses.iter().map(|count| count.load(Ordering::Relaxed))).collect(),
            accepted_requests: self.service.accepted_requests.load(Ordering::Relaxed),
            rejections: self.service.rejections.counts(),
            replaced_timestamps: self.service.replaced_timestamps.load(Ordering::Relaxed),
            stored_events: events.committed.load(Ordering::Relaxed),
            dead_letters: dead_letters.committed.load(Ordering::Relaxed),
            connections: self.listener.connections(),
            connections_max: self.listener.connections_max(),
            evicted_connections: self.listener.evicted(),
            memory_bytes: memory.used_bytes(),
            write_failure: events.failure.current(),
            other_failures: [&self.service.overload, &dead_letters.failure]
                .into_iter()
                .filter_map(LastFailure::current)
                .collect(),
        }
    }

    /// Closes the port, and waits for the responses to requests that have begun.
    pub async fn stop(&self) {
        self.listener.stop().await;
    }
}

impl Service {
    fn count_response(&self, status: StatusCode) {
        if let Some(index) = STATUSES.iter().position(|known| *known == status.as_u16()) {
            self.responses[index].fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Progress {
    fn commit(&self, count: usize) {
        if count > 0 {
            self.committed.fetch_add(count as u64, Ordering::Relaxed);
            *self.failure.0.lock() = None;
        }
    }
}

impl LastFailure {
    /// Logs the first of a series of failures.
    fn report(&self, reason: String) {
        if self.current().is_none() {
            tracing::warn!("capture responds with 503: {reason}");
        }
        *self.0.lock() = Some((Instant::now(), reason));
    }

    fn current(&self) -> Option<String> {
        let failure = self.0.lock();
        failure.as_ref().filter(|(at, _)| at.elapsed() < FAILURE_AGE_MAX).map(|(_, reason)| reason.clone())
    }
}
