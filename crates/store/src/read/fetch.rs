//! Reads for Fetch: from the cache, without waiting, and with read-ahead for sequential readers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use stream_log::AbortedTransaction;
use stream_types::Offset;
use tokio::time::Instant;

use super::cache::{ChunkCache, Content, Key, Load, Purpose};
use super::chunk::Chunk;
use super::download::span;
use super::{RemoteReader, Source};
use crate::StoreError;

/// A download has what its reader passes in a second, within these sizes.
const CHUNK_BYTES_MIN: usize = 128 * 1024;
const CHUNK_BYTES_MAX: usize = 8 * 1024 * 1024;
/// For a new or slow reader it is as large as the Fetch, up to this size.
const SLOW_CHUNK_BYTES_MAX: usize = 1024 * 1024;
/// A chunk takes at most this part of the cache, and leaves room for three chunks of each partition in use.
const CHUNK_PART: usize = 8;
const CHUNKS_PER_PARTITION: usize = 3;
/// Read-ahead keeps so many seconds of a reader's speed in the cache, in at most so many chunks.
const READ_AHEAD_SECONDS: usize = 3;
const READ_AHEAD_CHUNKS: usize = 4;
/// And this much for the slowest.
const READ_AHEAD_BYTES_MIN: usize = 64 * 1024;
/// How often a waiting reader looks for room in the cache, or whether it may retry.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What to read.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    /// Below the local start.
    pub offset: Offset,
    /// The high watermark or the last stable offset.
    pub bound: Offset,
    /// The size limit.
    pub bytes_max: usize,
    /// Whether the first batch may exceed it.
    pub min_one: bool,
}

/// The result of a read.
#[derive(Debug)]
pub enum RemoteRead {
    /// Empty if the first batch is too large, or at the bound.
    Records(RemoteRecords),
    /// The store has no more batches: continue in the local log at this offset.
    Local(Offset),
}

/// Whole, verified batches.
#[derive(Debug, Default)]
pub struct RemoteRecords {
    /// In order; each has whole batches.
    pub parts: Vec<Bytes>,
    /// Their size.
    pub len: usize,
    /// The aborted transactions that overlap them, by first offset.
    pub aborted: Vec<AbortedTransaction>,
}

/// The records are not in memory; see [`RemoteReader::loaded`].
#[derive(Debug)]
pub struct Unavailable {
    /// Why the last attempt failed. It is reported already.
    pub error: Option<StoreError>,
    /// Whether an attempt is in progress or waits for room.
    pub is_loading: bool,
    /// For [`RemoteReader::loaded`].
    pub generation: u64,
}

impl RemoteReader {
    /// Reads what is cached. Never blocks.
    ///
    /// # Errors
    /// When the first batch is not cached. Its download is started or retried.
    pub fn read(&self, source: &Source, request: ReadRequest) -> Result<RemoteRead, Unavailable> {
        // Read before the cache, so that `loaded` notices a download that ends during this call.
        let generation = self.0.generation.load(Ordering::Acquire);

        if request.offset >= request.bound || (request.bytes_max == 0 && !request.min_one) {
            return Ok(RemoteRead::Records(RemoteRecords::default()));
        }
        if !(source.range.start..source.range.end).contains(&request.offset) {
            // The metadata and the log are updated one after the other.
            let error = StoreError::Other(format!("offset {} of {} is not tiered", request.offset, source.name));
            return Err(Unavailable { error: Some(error), is_loading: false, generation });
        }

        let end = request.bound.min(source.range.end).min(source.log.local_start());
        let now = Instant::now();
        let (speed, has_advanced) = self.0.state.lock().chunks.advance_to(key(source, request.offset), now);
        let size = speed.bytes.max(request.bytes_max.min(SLOW_CHUNK_BYTES_MAX));
        let load = |offset, purpose| Load { key: key(source, offset), size, purpose, speed };

        let cached = read_cached(&mut self.0.state.lock().chunks, source, request, end, now);
        if cached.records.len > 0 || cached.is_full {
            // A first read may be random access, and gets no read-ahead.
            let wanted = (READ_AHEAD_SECONDS * speed.bytes).max(if has_advanced { READ_AHEAD_BYTES_MIN } else { 0 });
            let ahead =
                self.0.state.lock().chunks.keep_ahead(key(source, request.offset), READ_AHEAD_CHUNKS, speed, now);

            // One download for each read: the next one begins where the index says that this one ends.
            if let Some((next, bytes)) = ahead
                && next < end
                && bytes < wanted
            {
                self.start_load(source, load(next, Purpose::ReadAhead), now);
            }
            return Ok(RemoteRead::Records(cached.records));
        }

        if cached.next >= request.bound {
            return Ok(RemoteRead::Records(cached.records));
        }
        if cached.next >= end {
            return Ok(RemoteRead::Local(cached.next));
        }

        let (error, is_loading, is_due) = match self.0.state.lock().chunks.find(key(source, cached.next)) {
            None => (None, true, true),
            Some(entry) => match &entry.content {
                Content::Failed(error) => (Some(error.clone()), entry.may_retry(now), entry.may_retry(now)),
                Content::Loading(error) => (error.clone(), true, false),
                // Since the read above.
                Content::Loaded(_) => (None, true, false),
            },
        };
        if is_due {
            self.start_load(source, load(cached.next, Purpose::Fetch), now);
        }
        Err(Unavailable { error, is_loading, generation })
    }

    /// Waits until it is worth reading again after [`Unavailable`].
    pub async fn loaded(&self, generation: u64) {
        // Created before the check. A download then either shows in the generation or wakes this future.
        let loaded = self.0.loaded.notified();
        if self.0.generation.load(Ordering::Acquire) == generation {
            let _ = tokio::time::timeout(POLL_INTERVAL, loaded).await;
        }
    }

    /// Reads at least one batch below the last stable offset, and waits for its download.
    ///
    /// # Errors
    /// When one attempt fails, which is reported already; or when the offset is not stable.
    pub async fn read_wait(&self, source: &Source, offset: Offset, bytes_max: usize) -> Result<RemoteRead, StoreError> {
        let request = ReadRequest { offset, bound: source.log.last_stable_offset(), bytes_max, min_one: true };
        loop {
            match self.read(source, request) {
                Ok(RemoteRead::Records(records)) if records.len == 0 && offset < request.bound => {
                    return Ok(RemoteRead::Local(request.bound));
                }
                Ok(RemoteRead::Records(records)) if records.len == 0 => {
                    return Err(StoreError::Other(format!("offset {offset} of {} is not stable yet", source.name)));
                }
                Ok(read) => return Ok(read),
                Err(Unavailable { error: Some(error), is_loading: false, .. }) => return Err(error),
                Err(unavailable) => self.loaded(unavailable.generation).await,
            }
        }
    }

    fn start_load(&self, source: &Source, load: Load, now: Instant) {
        let bytes_max = self.chunk_bytes_max();
        let per_second = self.0.rate.get().map_or(usize::MAX, |rate| usize::try_from(rate).unwrap_or(usize::MAX));
        let part = CHUNK_PART.max(CHUNKS_PER_PARTITION * self.0.state.lock().chunks.partitions_in_use());
        let size = load.size.min(bytes_max / part).min(per_second).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
        let key = load.key;

        let mut evicted = Vec::new();
        if !self.0.state.lock().chunks.begin_load(Load { size, ..load }, now, bytes_max, &mut evicted) {
            return;
        }
        self.start_expiry();

        let reader = self.clone();
        let source = source.clone();
        self.0.store.spawn(async move {
            // Freed here, outside the cache's lock and off the thread of the Fetch.
            drop(evicted);

            let result = reader.load(&source, key, size).await;
            match &result {
                Ok(chunk) => reader.report_success(&source, key.offset..chunk.end),
                Err(error) => reader.report_failure(&source, key.offset, error),
            }

            // The cache is updated first, so that a reader that wakes up finds the result.
            reader.0.state.lock().chunks.finish_load(key, result, Instant::now());
            reader.0.generation.fetch_add(1, Ordering::Release);
            reader.0.loaded.notify_waiters();
        });
    }

    async fn load(&self, source: &Source, key: Key, size: usize) -> Result<Chunk, StoreError> {
        let manifest = self.manifest(source).await?;
        let Some(segment) = manifest.segment_from(key.offset) else { return Ok(Chunk::empty(source.range.end)) };
        let index = self.index(source.key, segment).await?;

        // The download ends where the cache continues, at the first index entry that leaves no gap.
        let cached = self.0.state.lock().chunks.next_start(key).unwrap_or(segment.end);
        let stop = index.entries.get(index.entries.partition_point(|entry| entry.offset < cached));
        let uncached = stop.map_or(segment.size, |stop| stop.position).saturating_sub(index.position_of(key.offset));
        let span = span(source.key, segment, &index, key.offset, size.min(uncached as usize))?;

        let bytes = span.positions.end - span.positions.start;
        self.0.state.lock().chunks.plan_load(key, span.offsets.end, bytes as usize);
        self.0.rate.admit(bytes).await;
        let mut chunk = self.download(source.key, segment, &span, key.offset).await?;

        let overlapping = index.aborted.iter().filter(|aborted| overlaps(aborted, key.offset, chunk.end));
        chunk.aborted = overlapping.copied().collect();
        chunk.is_after_loss = key.offset < segment.id.base;
        Ok(chunk)
    }
}

struct Cached {
    records: RemoteRecords,
    next: Offset,
    is_full: bool,
}

/// Takes batches from consecutive chunks.
fn read_cached(chunks: &mut ChunkCache, source: &Source, request: ReadRequest, end: Offset, now: Instant) -> Cached {
    let mut cached = Cached { records: RemoteRecords::default(), next: request.offset, is_full: false };
    while cached.next < end
        && !cached.is_full
        && let Some(entry) = chunks.find(key(source, cached.next))
        && let Content::Loaded(chunk) = &entry.content
    {
        // Within one response, a consumer drops a producer's records until it meets the abort marker.
        if chunk.is_after_loss && !cached.records.aborted.is_empty() {
            break;
        }

        let chunk = Arc::clone(chunk);
        let records = &mut cached.records;
        let room = request.bytes_max.saturating_sub(records.len);
        let taken = chunk.take(cached.next..end, room, request.min_one && records.len == 0);
        let is_done = taken.next >= chunk.end.min(end);
        entry.note_read(now, is_done);

        if !taken.bytes.is_empty() {
            records.aborted.extend(chunk.aborted.iter().filter(|aborted| overlaps(aborted, cached.next, taken.next)));
            records.len += taken.bytes.len();
            records.parts.push(taken.bytes);
        }
        cached.next = taken.next;
        cached.is_full = taken.is_full;
    }

    // A transaction that spans several chunks is listed in each.
    cached.records.aborted.sort_by_key(|aborted| aborted.first_offset);
    cached.records.aborted.dedup_by_key(|aborted| aborted.first_offset);
    cached
}

fn overlaps(aborted: &AbortedTransaction, from: Offset, end: Offset) -> bool {
    aborted.last_offset >= from && aborted.first_offset < end
}

pub(super) fn key(source: &Source, offset: Offset) -> Key {
    Key { partition: source.key, leader_epoch: source.range.manifest.leader_epoch, offset }
}
