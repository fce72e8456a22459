//! ListOffsets by time, between the log start and the local start.
//!
//! The summary in the metadata decides whether the store is needed at all. Responses on a connection are sent in order, so a lookup
//! gives up after [`STALL_MAX`] without progress, long before the store's own timeout.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use stream_codec::batch::Batch;
use stream_log::TimestampOffset;
use stream_store_logic::tier::RemoteSegment;
use stream_types::Offset;
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use stream_types::panics::isolated_fn;

use super::cache::Content;
use super::download::span;
use super::fetch::key;
use super::{RemoteReader, Source};
use crate::StoreError;
use crate::runtime::Scoped;

const STALL_MAX: Duration = Duration::from_secs(5);
/// The first request of a search reads one index interval. Each further one doubles, up to this size.
const SCAN_BYTES_MAX: usize = 1024 * 1024;

type Found = Result<Option<TimestampOffset>, StoreError>;

/// Reads a segment from front to back.
pub(super) struct Scan<'a> {
    reader: &'a RemoteReader,
    source: &'a Source,
    segment: &'a RemoteSegment,
    offsets: Range<Offset>,
    size: usize,
}

impl<'a> Scan<'a> {
    pub(super) fn new(
        reader: &'a RemoteReader,
        source: &'a Source,
        segment: &'a RemoteSegment,
        offsets: &Range<Offset>,
    ) -> Scan<'a> {
        let offsets = offsets.start.max(segment.id.base)..offsets.end.min(segment.end);
        Scan { reader, source, segment, offsets, size: 1 }
    }

    /// The next batches.
    pub(super) async fn next(&mut self) -> Result<Option<impl Iterator<Item = Batch> + use<>>, StoreError> {
        if self.offsets.is_empty() {
            return Ok(None);
        }
        let (reader, source, segment, from, size) =
            (self.reader, self.source, self.segment, self.offsets.start, self.size);

        // Otherwise the lag of a slow group would download more than the group reads.
        let cached = reader.0.state.lock().chunks.find(key(source, from)).map(|entry| entry.content.clone());
        if let Some(Content::Loaded(chunk)) = cached {
            self.offsets.start = chunk.end;
            return Ok(Some(chunk.batches_from(from)));
        }

        let chunk = reader.attempt(source, from, async {
            let index = reader.index(source.key, segment).await?;
            let span = span(source.key, segment, &index, from, size)?;
            Ok((reader.download(source.key, segment, &span, from).await?, span.positions.end - span.positions.start))
        });
        let (chunk, bytes) = chunk.await?;
        reader.report_success(source, from..chunk.end);
        (self.offsets.start, self.size) = (chunk.end, (2 * bytes as usize).min(SCAN_BYTES_MAX));
        Ok(Some(chunk.batches_from(from)))
    }

    /// Skips the index intervals whose timestamps are all below `timestamp`.
    async fn seek(&mut self, timestamp: i64) -> Result<(), StoreError> {
        let index = self.reader.index(self.source.key, self.segment);
        let index = self.reader.attempt(self.source, self.offsets.start, index).await?;
        let earlier = &index.entries[..index.entries.partition_point(|entry| entry.max_timestamp_before < timestamp)];
        self.offsets.start = earlier.last().map_or(self.offsets.start, |entry| entry.offset.max(self.offsets.start));
        Ok(())
    }
}

impl RemoteReader {
    /// The first record within `offsets` whose timestamp is at least `timestamp`.
    ///
    /// # Errors
    /// When the store fails or stalls, or an object is damaged. That is reported already.
    pub async fn offset_for_time(
        &self,
        source: &Source,
        offsets: Range<Offset>,
        timestamp: i64,
    ) -> Result<Option<TimestampOffset>, StoreError> {
        if offsets.is_empty() || source.range.max_timestamp < timestamp {
            return Ok(None);
        }
        let (reader, source) = (self.clone(), source.clone());
        on_store_runtime(async move { reader.find_time(&source, offsets, timestamp).await }).await
    }

    /// The first record within `offsets` with the largest timestamp, unless that is below `at_least`.
    ///
    /// # Errors
    /// As [`RemoteReader::offset_for_time`].
    pub async fn max_timestamp(
        &self,
        source: &Source,
        offsets: Range<Offset>,
        at_least: i64,
    ) -> Result<Option<TimestampOffset>, StoreError> {
        if offsets.is_empty() || source.range.max_timestamp < at_least {
            return Ok(None);
        }
        let (reader, source) = (self.clone(), source.clone());
        on_store_runtime(async move { reader.find_max(&source, offsets, at_least).await }).await
    }

    async fn find_time(&self, source: &Source, offsets: Range<Offset>, timestamp: i64) -> Found {
        let manifest = self.attempt(source, offsets.start, self.manifest(source)).await?;
        for segment in manifest.segments().filter(|segment| overlaps(segment, &offsets)) {
            if let Some(found) = self.first_since(source, segment, &offsets, timestamp).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    async fn find_max(&self, source: &Source, offsets: Range<Offset>, at_least: i64) -> Found {
        let manifest = self.attempt(source, offsets.start, self.manifest(source)).await?;
        let mut segments: Vec<&RemoteSegment> = manifest
            .segments()
            .filter(|segment| overlaps(segment, &offsets) && segment.max_timestamp >= at_least)
            .collect();
        segments.sort_by_key(|segment| std::cmp::Reverse(segment.max_timestamp));
        let mut best: Option<TimestampOffset> = None;
        for segment in segments {
            if best.is_some_and(|best| rank(best.timestamp, best.offset) > rank(segment.max_timestamp, segment.id.base))
            {
                break;
            }
            let found = match self.first_since(source, segment, &offsets, segment.max_timestamp).await? {
                Some(found) => Some(found),
                // The record that has the segment's maximum lies outside `offsets`.
                None => self.scan_for_max(source, segment, &offsets).await?,
            };
            best = later(best, found);
        }
        Ok(best.filter(|best| best.timestamp >= at_least))
    }

    /// One step of a lookup. A failure is reported as one to read `offset`.
    pub(super) async fn attempt<T>(
        &self,
        source: &Source,
        offset: Offset,
        step: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let result = tokio::time::timeout(STALL_MAX, step).await;
        let timeout = |_| Err(StoreError::Timeout { url: self.0.store.url().to_string(), timeout: STALL_MAX });
        let result = result.unwrap_or_else(timeout);
        result.inspect_err(|error| self.report_failure(source, offset, error))
    }

    async fn first_since(
        &self,
        source: &Source,
        segment: &RemoteSegment,
        offsets: &Range<Offset>,
        timestamp: i64,
    ) -> Found {
        if segment.max_timestamp < timestamp {
            return Ok(None);
        }
        let mut scan = Scan::new(self, source, segment, offsets);
        scan.seek(timestamp).await?;
        while let Some(batches) = scan.next().await? {
            for batch in batches.filter(|batch| batch.header().max_timestamp >= timestamp) {
                if let Some(found) = self.search(batch, offsets, Some(timestamp)).await {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// Decompresses only the batch in which `offsets` begin, and the one with the largest timestamp.
    async fn scan_for_max(&self, source: &Source, segment: &RemoteSegment, offsets: &Range<Offset>) -> Found {
        let mut scan = Scan::new(self, source, segment, offsets);
        let (mut in_first, mut best) = (None, None::<Batch>);
        while let Some(batches) = scan.next().await? {
            for batch in batches.filter(|batch| batch.header().base_offset < offsets.end) {
                if batch.header().base_offset < offsets.start {
                    in_first = self.search(batch, offsets, None).await;
                } else if best.as_ref().is_none_or(|best| batch.header().max_timestamp > best.header().max_timestamp) {
                    best = Some(batch);
                }
            }
        }
        let Some(best) = best else { return Ok(in_first) };
        Ok(later(in_first, self.search(best, offsets, None).await))
    }

    /// The first record of a batch within `offsets` at or after `since`; without it, the first with the largest timestamp. As in the
    /// local log, a batch whose records cannot be decoded has none.
    async fn search(&self, batch: Batch, offsets: &Range<Offset>, since: Option<i64>) -> Option<TimestampOffset> {
        let (offsets, room) = (offsets.clone(), self.0.memory.room_to_decompress().await);
        let search = tokio::task::spawn_blocking(isolated_fn(move || {
            let (best, leader_epoch) = (Cell::new(None), batch.header().partition_leader_epoch);
            let _ = batch.find(DECOMPRESSED_BATCH_BYTES_MAX, |record| {
                let is_match = offsets.contains(&record.offset) && since.is_none_or(|since| record.timestamp >= since);
                let found = TimestampOffset { timestamp: record.timestamp, offset: record.offset, leader_epoch };
                best.set(later(best.get(), is_match.then_some(found)));
                is_match && since.is_some()
            });
            drop(room);
            best.get()
        }));
        search.await.ok().flatten()
    }
}

async fn on_store_runtime(search: impl Future<Output = Found> + Send + 'static) -> Found {
    Scoped::spawn(search).join().await.map_err(|error| StoreError::Other(format!("the lookup ended early: {error}")))?
}

pub(super) fn overlaps(segment: &RemoteSegment, offsets: &Range<Offset>) -> bool {
    segment.end > offsets.start && segment.id.base < offsets.end
}

fn later(one: Option<TimestampOffset>, other: Option<TimestampOffset>) -> Option<TimestampOffset> {
    one.into_iter().chain(other).max_by_key(|found| rank(found.timestamp, found.offset))
}

/// The larger timestamp wins, then the lower offset.
fn rank(timestamp: i64, offset: Offset) -> (i64, std::cmp::Reverse<Offset>) {
    (timestamp, std::cmp::Reverse(offset))
}
