//! Reads tiered segments that a restore writes to the disk, because it may have to change their markers.

use std::collections::VecDeque;

use bytes::Bytes;
use stream_codec::batch::{BatchIter, check_checksum};
use stream_store::backup::StoredPiece;
use stream_store::{PART_BYTES, Store, StoreError};
use stream_store_logic::backup::PartitionId;
use stream_store_logic::tier::{PartitionKey, RemoteSegment};
use stream_types::Offset;

/// Holds one part of one segment at a time.
pub(in super::super) struct SegmentReader<'a> {
    store: &'a Store,
    key: PartitionKey,
    segments: VecDeque<RemoteSegment>,
    /// How much of the first has been read.
    position: u64,
    /// The beginning of the batch in which that ends.
    rest: Bytes,
}

impl<'a> SegmentReader<'a> {
    pub(in super::super) fn new(store: &'a Store, id: PartitionId, segments: &[RemoteSegment]) -> SegmentReader<'a> {
        let key = PartitionKey { topic_id: id.topic_id, partition: id.index };
        SegmentReader { store, key, segments: segments.iter().copied().collect(), position: 0, rest: Bytes::new() }
    }

    /// The next verified batches, and the offset from which they no longer belong to the log. `None` after the last.
    pub(in super::super) async fn next(&mut self) -> Result<Option<(StoredPiece, Offset)>, StoreError> {
        let Some(segment) = self.segments.front().copied() else { return Ok(None) };
        let object = self.key.log(&segment.id);
        let until = segment.size.min(self.position + PART_BYTES as u64);
        let part = self.store.get_range(&object, self.position..until).await?;
        let bytes = Bytes::from([&self.rest[..], &part[..]].concat());

        let mut batches = BatchIter::new(bytes.clone());
        for batch in &mut batches {
            let checked = batch.and_then(|batch| check_checksum(batch.bytes(), batch.header()));
            checked.map_err(|error| StoreError::damaged(&object, error))?;
        }
        self.rest = batches.rest().clone();
        self.position = until;

        if until == segment.size {
            if !self.rest.is_empty() {
                return Err(StoreError::damaged(&object, "its last batch is cut short"));
            }
            self.segments.pop_front();
            self.position = 0;
        }

        let bytes = bytes.slice(..bytes.len() - self.rest.len());
        Ok(Some((StoredPiece { bytes, ..StoredPiece::default() }, segment.end)))
    }
}
