//! Reads tiered segments: for Fetch (`fetch`), for ListOffsets (`lookup`), for consumer lag (`backlog`) and for the
//! repair of a log (`stored`).
//!
//! A Fetch never waits here. It takes what the cache has, starts a download of what is missing, and polls again later. Every batch is
//! verified once, after its download. All downloaded bytes are charged to the broker's memory until their last reference is dropped.
//!
//! Nothing is allocated and no task runs before the first read, or after the caches have expired.

mod backlog;
mod cache;
pub(crate) mod chunk;
pub(crate) mod download;
mod failures;
mod fetch;
mod indexes;
mod lookup;
mod rate;
mod speed;
mod stored;

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_log::LogReader;
use stream_store_logic::tier::PartitionKey;
use stream_types::TieredRange;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use self::backlog::Positions;
use self::cache::ChunkCache;
use self::failures::Failures;
use self::indexes::IndexCache;
use self::rate::Rate;
use crate::Store;
use crate::link::Lane;
use crate::scrub::Scrub;
use crate::tier::Manifests;

pub use backlog::RemoteBacklog;
pub use fetch::{ReadRequest, RemoteRead, RemoteRecords, Unavailable};
pub use stored::{Stored, StoredBatches, StoredIn};

/// The caches take this part of the broker's memory, up to [`CACHE_BYTES_MAX`].
const MEMORY_PART: usize = 4;
const CACHE_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The part of that for indexes.
const INDEX_PART: usize = 4;
/// While others wait for memory, chunks get this part of their usual share.
const SHORTAGE_PART: usize = 4;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// Memory that is given back on drop.
pub type Charge = Box<dyn Debug + Send + Sync>;

/// The broker's memory budget.
pub trait ReadMemory: Debug + Send + Sync {
    /// The whole budget.
    fn bytes_max(&self) -> usize;
    /// Charges `bytes` without waiting.
    fn charge(&self, bytes: usize) -> Charge;
    /// Whether the budget is exhausted, or a request waits for it.
    fn is_short(&self) -> bool;
    /// Waits for room to decompress one batch.
    fn room_to_decompress(&self) -> Pin<Box<dyn Future<Output = Charge> + Send>>;
}

/// A partition with tiered segments.
#[derive(Clone, Debug)]
pub struct Source {
    /// Where its objects are.
    pub key: PartitionKey,
    /// What the controller has committed.
    pub range: TieredRange,
    /// For messages: `audit_log-0`.
    pub name: String,
    /// The local replica.
    pub log: Arc<LogReader>,
}

/// What [`RemoteReader`] has done since the start.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct ReadStats {
    /// Successful requests for records and indexes.
    pub requests: u64,
    /// Their size.
    pub bytes: u64,
    /// Their total duration.
    pub seconds: f64,
    /// The size of the caches now.
    pub cached_bytes: usize,
}

/// One broker's reader of tiered segments. Clones share everything.
#[derive(Clone, Debug)]
pub struct RemoteReader(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    store: Store,
    manifests: Manifests,
    scrub: Scrub,
    memory: Arc<dyn ReadMemory>,
    state: Mutex<State>,
    rate: Rate,
    backlog_lookups: Semaphore,
    /// Counts finished loads; see [`RemoteReader::loaded`].
    generation: AtomicU64,
    loaded: Notify,
    requests: AtomicU64,
    bytes: AtomicU64,
    micros: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    chunks: ChunkCache,
    indexes: IndexCache,
    positions: Positions,
    failures: Failures,
    is_expiring: bool,
}

impl RemoteReader {
    /// Does no I/O and starts no task. `scrub` is told of the damaged indexes that readers find.
    pub fn new(store: Store, scrub: Scrub, memory: Arc<dyn ReadMemory>) -> RemoteReader {
        let store = store.in_lane(Lane::Read);
        let manifests = Manifests::new(store.clone());
        let (state, rate, generation, loaded, requests, bytes, micros) = Default::default();
        RemoteReader(Arc::new(Shared {
            store,
            manifests,
            scrub,
            memory,
            state,
            rate,
            backlog_lookups: Semaphore::new(backlog::RUNNING_MAX),
            generation,
            loaded,
            requests,
            bytes,
            micros,
        }))
    }

    /// Limits the downloads for Fetch; `None` for no limit.
    pub fn set_rate(&self, bytes_per_second: Option<u64>) {
        self.0.rate.set(bytes_per_second);
    }

    /// For metrics.
    pub fn stats(&self) -> ReadStats {
        let state = self.0.state.lock();
        ReadStats {
            requests: self.0.requests.load(Ordering::Relaxed),
            bytes: self.0.bytes.load(Ordering::Relaxed),
            seconds: self.0.micros.load(Ordering::Relaxed) as f64 / 1e6,
            cached_bytes: state.chunks.bytes() + state.indexes.bytes(),
        }
    }

    fn cache_bytes_max(&self) -> usize {
        (self.0.memory.bytes_max() / MEMORY_PART).min(CACHE_BYTES_MAX)
    }

    fn index_bytes_max(&self) -> usize {
        self.cache_bytes_max() / INDEX_PART
    }

    fn chunk_bytes_max(&self) -> usize {
        let bytes = self.cache_bytes_max() - self.index_bytes_max();
        if self.0.memory.is_short() { bytes / SHORTAGE_PART } else { bytes }
    }

    /// Called after every insertion. The task ends when nothing is left to expire.
    fn start_expiry(&self) {
        if std::mem::replace(&mut self.0.state.lock().is_expiring, true) {
            return;
        }
        let reader = self.clone();
        self.0.store.spawn(async move {
            loop {
                tokio::time::sleep(EXPIRY_INTERVAL).await;
                if !reader.expire(Instant::now()) {
                    return;
                }
            }
        });
    }

    /// Returns whether anything is left.
    fn expire(&self, now: Instant) -> bool {
        let bytes_max = self.chunk_bytes_max();
        let mut state = self.0.state.lock();
        let evicted = state.chunks.expire(now, bytes_max);
        state.indexes.expire(now);
        state.positions.expire(now);
        state.failures.expire(now);
        let is_empty = state.chunks.is_empty()
            && state.indexes.is_empty()
            && state.positions.is_empty()
            && state.failures.is_empty();
        state.is_expiring = !is_empty;
        drop(state);
        drop(evicted);
        !is_empty
    }
}
