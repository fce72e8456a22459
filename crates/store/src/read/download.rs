//! The requests of the reader: manifests, indexes and ranges of segments.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use stream_store_logic::tier::{Manifest, PartitionKey, RemoteSegment, SegmentIndex};
use stream_types::Offset;
use tokio::time::Instant;

use super::chunk::{Chunk, Span};
use super::indexes::index_bytes;
use super::{Charge, RemoteReader, Source};
use crate::{OBJECT_BYTES_MAX, StoreError};

/// Downloaded bytes, charged until the last response that has a part of them is sent.
struct Charged {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl RemoteReader {
    pub(super) async fn manifest(&self, source: &Source) -> Result<Arc<Manifest>, StoreError> {
        self.0.manifests.get(source.key, source.range).await
    }

    pub(super) async fn index(
        &self,
        partition: PartitionKey,
        segment: &RemoteSegment,
    ) -> Result<Arc<SegmentIndex>, StoreError> {
        let cache_key = (partition, segment.id);
        let began = Instant::now();
        if let Some(index) = self.0.state.lock().indexes.get(&cache_key, began) {
            return Ok(index);
        }

        let key = partition.index(&segment.id);
        let index = self.0.store.get(&key).await.and_then(|bytes| {
            self.count(began, bytes.len());
            SegmentIndex::decode(&bytes, &segment.id).map_err(|error| StoreError::damaged(key, error))
        });
        if index.as_ref().is_err_and(StoreError::is_damage) {
            self.0.scrub.suspect(partition, segment.end.plus(-1));
        }

        let index = Arc::new(index?);
        let charge = self.0.memory.charge(index_bytes(&index));
        let bytes_max = self.index_bytes_max();
        self.0.state.lock().indexes.insert(cache_key, Arc::clone(&index), charge, bytes_max);
        self.start_expiry();
        Ok(index)
    }

    /// The batches of `span` from offset `from`.
    pub(super) async fn download(
        &self,
        partition: PartitionKey,
        segment: &RemoteSegment,
        span: &Span,
        from: Offset,
    ) -> Result<Chunk, StoreError> {
        let key = partition.log(&segment.id);
        let began = Instant::now();

        // Charged before the request, so that downloads in flight count against the memory limit.
        let charge = self.0.memory.charge((span.positions.end - span.positions.start) as usize);
        let bytes = self.0.store.get_range(&key, span.positions.clone()).await?;
        self.count(began, bytes.len());

        Chunk::verify(&Bytes::from_owner(Charged { bytes, _charge: charge }), span, from)
            .map_err(|reason| StoreError::Damaged { key, reason })
    }

    fn count(&self, began: Instant, bytes: usize) {
        self.0.requests.fetch_add(1, Ordering::Relaxed);
        self.0.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.0.micros.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
    }
}

/// About `size` bytes from the index entry at or before offset `from`. It ends after `from`.
pub(crate) fn span(
    partition: PartitionKey,
    segment: &RemoteSegment,
    index: &SegmentIndex,
    from: Offset,
    size: usize,
) -> Result<Span, StoreError> {
    let entries = &index.entries[index.entries.partition_point(|entry| entry.offset <= from).saturating_sub(1)..];
    let span = entries.split_first().map(|(first, later)| {
        let wanted = first.position.saturating_add(size as u64);
        let last = later.get(later.partition_point(|entry| entry.position < wanted));
        let (position, offset) = last.map_or((segment.size, segment.end), |entry| (entry.position, entry.offset));
        Span {
            positions: first.position..position,
            offsets: first.offset..offset.min(segment.end),
            epochs: index.epochs.clone(),
        }
    });

    // The index is from the store, so it is validated. A span that ended at or below `from` would make no progress.
    let is_valid = |span: &Span| {
        let Span { positions, offsets, .. } = span;
        let bytes = positions.end.saturating_sub(positions.start);
        (1..=OBJECT_BYTES_MAX).contains(&bytes) && offsets.start >= Offset::ZERO && offsets.end > from
    };
    span.filter(is_valid).ok_or_else(|| StoreError::Damaged {
        key: partition.index(&segment.id),
        reason: format!("it has no valid entry for offset {from}"),
    })
}
