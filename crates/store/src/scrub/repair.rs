//! Writes a damaged object of a tiered segment again. Any replica may: committed batches are the same on all of them.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchIter};
use stream_log::ReadBound;
use stream_store_logic::tier::{CopyError, IndexRebuild, Manifest, RemoteSegment, SegmentCopy};
use stream_types::Offset;

use super::Scrubber;
use super::segments::Object;
use crate::error::unless_damaged;
use crate::read::Source;
use crate::tier::{Manifests, blocking};
use crate::{OBJECT_BYTES_MAX, StoreError};

/// Read at once, from the log or the store.
const CHUNK_BYTES: usize = 4 << 20;

impl Scrubber {
    /// Returns where the content came from.
    pub(super) async fn repair(
        &self,
        source: &Source,
        manifest: &Manifest,
        segment: &RemoteSegment,
        object: Object,
    ) -> Result<&'static str, StoreError> {
        self.store.check_owner().await?;
        match self.copy_local(source, segment, object).await {
            Err(StoreError::Other(_)) if object == Object::Index => {
                self.rebuild_indexes(source, manifest, segment).await.map(|()| "the segment's batches")
            }
            copied => copied.map(|()| "the local log"),
        }
    }

    async fn copy_local(&self, source: &Source, segment: &RemoteSegment, object: Object) -> Result<(), StoreError> {
        let Source { key, log, .. } = source;
        let id = segment.id;
        // The same epoch at the end means the same records up to it. An unclean election has cut the segment if its ends differ.
        let has_copy = (log.local_start()..).contains(&id.base)
            && id.end == segment.end
            && id.end <= log.last_stable_offset()
            && log.epoch_of(id.end.plus(-1)) == Some(segment.last_epoch);
        if !has_copy {
            return Err(StoreError::Other("this broker has no local copy of the whole segment".to_owned()));
        }
        let local = |error: CopyError| StoreError::Other(error.to_string());
        let mut upload = (object == Object::Log).then(|| self.store.upload(&key.log(&id)));
        let mut copy = SegmentCopy::new(Arc::clone(log), id);
        while !copy.is_complete() {
            let mut chunk = Vec::new();
            let read = move || copy.read_into(&mut chunk, CHUNK_BYTES).map(|()| (chunk, copy));
            (chunk, copy) = blocking(read).await.map_err(local)?;
            if let Some(upload) = &mut upload {
                upload.write(chunk.into()).await?;
            }
        }
        let now = self.host.now();
        let copied = blocking(move || copy.finish(now)).await.map_err(local)?;
        // The positions in the index have to stay right. Nothing is replaced before the upload is finished.
        if copied.segment.size != segment.size {
            return Err(StoreError::Other("the local copy has other batches".to_owned()));
        }
        // The copy can outlast a takeover.
        self.store.check_owner().await?;
        match upload {
            Some(upload) => upload.finish().await,
            None if object == Object::Index => self.store.put(&key.index(&id), copied.index).await,
            None => self.store.put(&key.state(&id), copied.state).await,
        }
    }

    /// An index needs that of the segment before it, so damaged ones before it are rebuilt first.
    async fn rebuild_indexes(
        &self,
        source: &Source,
        manifest: &Manifest,
        last: &RemoteSegment,
    ) -> Result<(), StoreError> {
        let objects = Manifests::new(self.store.clone());
        let mut damaged = vec![last];
        let mut aborted = Vec::new();
        for earlier in manifest.segments().rev().skip_while(|segment| segment.end >= last.end) {
            match objects.index(source.key, &earlier.id).await {
                Ok(index) => {
                    aborted = index.aborted;
                    break;
                }
                Err(error) if error.is_damage() => damaged.push(earlier),
                Err(error) => return Err(error),
            }
        }
        for segment in damaged.into_iter().rev() {
            if let Some(next) = manifest.segment_from(segment.end) {
                aborted.extend(unless_damaged(objects.index(source.key, &next.id).await)?.unwrap_or_default().aborted);
            }
            let epochs = unless_damaged(objects.state(source.key, &segment.id).await)?.unwrap_or_default().epochs;
            let mut rebuild = IndexRebuild::new(*segment, epochs, &aborted);
            self.read_object(source, segment, |batch| rebuild.add(batch).map(ControlFlow::Continue)).await?;
            self.read_markers(source, manifest, segment.end, &mut rebuild).await?;
            let index = rebuild.finish().map_err(StoreError::Other)?;
            self.store.check_owner().await?;
            self.store.put(&source.key.index(&segment.id), index.encode(&segment.id)).await?;
            aborted = index.aborted;
        }
        Ok(())
    }

    /// Passes on the batches from `offset` on, of both tiers, until every transaction is decided. Stops at offsets that neither has.
    async fn read_markers(
        &self,
        source: &Source,
        manifest: &Manifest,
        mut offset: Offset,
        rebuild: &mut IndexRebuild,
    ) -> Result<(), StoreError> {
        while rebuild.needs_later_batches()
            && let Some(later) = manifest.segment_from(offset).filter(|later| later.id.base <= offset)
        {
            let visit = |batch: &Batch| match rebuild.needs_later_batches() && batch.header().base_offset < later.end {
                true => rebuild.add_later(batch).map(ControlFlow::Continue),
                false => Ok(ControlFlow::Break(())),
            };
            self.read_object(source, later, visit).await?;
            offset = later.end;
        }
        while rebuild.needs_later_batches() {
            let log = Arc::clone(&source.log);
            let batches = blocking(move || log.read_batches(offset, CHUNK_BYTES, ReadBound::HighWatermark)).await;
            let batches = batches.map_err(|error| StoreError::Other(error.to_string()))?;
            let Some(last) = batches.last().filter(|last| last.header().next_offset() > offset) else { break };
            offset = last.header().next_offset();
            batches.iter().try_for_each(|batch| rebuild.add_later(batch)).map_err(StoreError::Other)?;
        }
        Ok(())
    }

    /// Visits the batches of a `.log` object in order, without its index.
    async fn read_object(
        &self,
        source: &Source,
        segment: &RemoteSegment,
        mut visit: impl FnMut(&Batch) -> Result<ControlFlow<()>, String>,
    ) -> Result<(), StoreError> {
        let key = source.key.log(&segment.id);
        let mut rest = Bytes::new();
        let mut position = 0;
        while position < segment.size && (rest.len() as u64) < OBJECT_BYTES_MAX {
            let end = segment.size.min(position + CHUNK_BYTES.max(rest.len()) as u64);
            let bytes = self.store.get_range(&key, position..end).await?;
            let mut batches = BatchIter::new([rest, bytes].concat().into());
            for batch in &mut batches {
                let visited = batch.map_err(|error| error.to_string()).and_then(|batch| visit(&batch));
                if visited.map_err(|reason| StoreError::damaged(&key, reason))?.is_break() {
                    return Ok(());
                }
            }
            rest = batches.rest().clone();
            position = end;
        }
        if rest.is_empty() { Ok(()) } else { Err(StoreError::damaged(key, "a batch has a wrong length")) }
    }
}
