//! The oldest unread record of a group that is below the local start, for lag metrics.
//!
//! Results are cached by position and refreshed when the manifest changes, so a group that stands still on an idle partition costs no
//! request.

use std::collections::HashMap;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use stream_codec::batch::{Batch, BatchHeader, TimestampType};
use stream_store_logic::tier::{Manifest, PartitionKey};
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use stream_types::{ManifestId, Offset};
use tokio::time::Instant;

use super::lookup::{Scan, overlaps};
use super::{RemoteReader, Source};
use crate::StoreError;

const POSITIONS_MAX: usize = 10_000;
/// Lookups that wait for their turn or run, and those that run.
const LOOKUPS_MAX: usize = 512;
pub(super) const RUNNING_MAX: usize = 64;
const IDLE_MAX: Duration = Duration::from_secs(300);

/// What follows a position in the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemoteBacklog {
    /// A record.
    Record {
        /// The base offset of its batch.
        base_offset: Offset,
        /// Its timestamp, or that of the first record in its batch (milliseconds); `None` if it has none.
        timestamp: Option<i64>,
        /// `retention.ms` counts from this time.
        retention_timestamp: i64,
        /// The size of the tiered segments after its own.
        bytes_after: u64,
    },
    /// At most transaction markers and aborted records, up to this offset.
    EmptyUntil(Offset),
}

#[derive(Debug)]
struct Position {
    found: Option<(ManifestId, RemoteBacklog)>,
    is_loading: bool,
    used: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Positions {
    entries: HashMap<(PartitionKey, Offset), Position>,
    lookups: usize,
}

impl Positions {
    pub(super) fn expire(&mut self, now: Instant) {
        self.entries.retain(|_, position| position.is_loading || now < position.used + IDLE_MAX);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether the caller is to look the position up.
    fn begin(&mut self, source: &Source, offset: Offset, now: Instant) -> bool {
        let key = (source.key, offset);
        if self.entries.len() >= POSITIONS_MAX && !self.entries.contains_key(&key) {
            self.entries.retain(|_, position| position.is_loading);
        }
        let position = self.entries.entry(key).or_insert(Position { found: None, is_loading: false, used: now });
        position.used = now;
        let is_current = position.found.is_some_and(|(manifest, _)| manifest == source.range.manifest);
        if is_current || position.is_loading || self.lookups >= LOOKUPS_MAX {
            return false;
        }
        position.is_loading = true;
        self.lookups += 1;
        true
    }

    fn finish(&mut self, source: &Source, offset: Offset, found: Option<RemoteBacklog>) {
        self.lookups -= 1;
        if let Some(position) = self.entries.get_mut(&(source.key, offset)) {
            position.found = found.map(|found| (source.range.manifest, found)).or(position.found);
            position.is_loading = false;
        }
    }
}

impl RemoteReader {
    /// What follows each position; `None` where that is not known within `wait`. Blocks the thread. Lookups go on in the background.
    pub fn backlogs(&self, positions: &[(Source, Offset)], wait: Duration) -> Vec<Option<RemoteBacklog>> {
        let now = Instant::now();
        // Nothing is sent: the channel closes when the last lookup ends.
        let (running, ended) = mpsc::sync_channel::<()>(0);
        for (source, offset) in positions {
            if self.0.state.lock().positions.begin(source, *offset, now) {
                let (reader, source, offset, running) = (self.clone(), source.clone(), *offset, running.clone());
                self.0.store.spawn(async move {
                    let _permit = reader.0.backlog_lookups.acquire().await;
                    let found = reader.first_record(&source, offset).await.ok();
                    reader.0.state.lock().positions.finish(&source, offset, found);
                    drop(running);
                });
            }
        }
        self.start_expiry();
        drop(running);
        let _ = ended.recv_timeout(wait);
        let state = self.0.state.lock();
        let found = |(source, offset): &(Source, Offset)| state.positions.entries.get(&(source.key, *offset))?.found;
        positions.iter().map(|position| Some(found(position)?.1)).collect()
    }

    /// The manifest of each source; `None` where it was not read within `wait`. Blocks the thread.
    pub fn manifests(&self, sources: &[Source], wait: Duration) -> Vec<Option<Arc<Manifest>>> {
        let (sender, results) = mpsc::sync_channel(sources.len());
        for (index, source) in sources.iter().enumerate() {
            let (reader, source, sender) = (self.clone(), source.clone(), sender.clone());
            self.0.store.spawn(async move {
                let lookup = Box::pin(async {
                    let _permit = reader.0.backlog_lookups.acquire().await;
                    reader.manifest(&source).await
                });
                if let Ok(Ok(manifest)) = tokio::time::timeout(wait, lookup).await {
                    // The channel has room for all, and its receiver waits until the last lookup ends.
                    let _ = sender.send((index, manifest));
                }
            });
        }
        drop(sender);

        let mut manifests = vec![None; sources.len()];
        for (index, manifest) in results {
            manifests[index] = Some(manifest);
        }
        manifests
    }

    async fn first_record(&self, source: &Source, from: Offset) -> Result<RemoteBacklog, StoreError> {
        let offsets = from..source.range.end;
        let manifest = self.attempt(source, from, self.manifest(source)).await?;
        for segment in manifest.segments().filter(|segment| overlaps(segment, &offsets)) {
            let index = self.attempt(source, from, self.index(source.key, segment)).await?;
            let is_aborted = |header: &BatchHeader| index.aborted.iter().any(|aborted| aborted.contains(header));
            let mut scan = Scan::new(self, source, segment, &offsets);
            while let Some(mut batches) = scan.next().await? {
                let has_records = |header: &BatchHeader| {
                    !header.attributes.is_control() && header.record_count > 0 && !is_aborted(header)
                };
                let first = batches.find(|batch| has_records(batch.header()) && reaches(batch, from));
                let Some(header) = first.map(|batch| *batch.header()) else { continue };
                let timestamp = match header.attributes.timestamp_type() {
                    TimestampType::CreateTime => header.base_timestamp,
                    TimestampType::LogAppendTime => header.max_timestamp,
                };
                let later = manifest.segments().filter(|later| later.id.base >= segment.end);
                return Ok(RemoteBacklog::Record {
                    base_offset: header.base_offset,
                    timestamp: (timestamp >= 0).then_some(timestamp),
                    retention_timestamp: segment.retention_timestamp,
                    bytes_after: later.map(|later| later.size).sum(),
                });
            }
        }
        Ok(RemoteBacklog::EmptyUntil(offsets.end))
    }
}

/// False if the batch has only offsets without a record from `offset` on, as repeats and dead letters leave them.
fn reaches(batch: &Batch, offset: Offset) -> bool {
    let header = batch.header();
    header.base_offset >= offset
        || header.record_count > header.last_offset_delta
        || !matches!(batch.find(DECOMPRESSED_BATCH_BYTES_MAX, |record| record.offset >= offset), Ok(None))
}
