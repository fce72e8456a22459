//! What is checked of a tiered segment, and when a failed check is damage.

use std::sync::Arc;

use futures_util::stream::iter;
use futures_util::{StreamExt, TryStreamExt};
use stream_store_logic::tier::{FormatError, Manifest, PartitionKey, RemoteSegment, SegmentIndex, SegmentState};
use stream_types::{Offset, TieredRange};

use super::Scrubber;
use crate::StoreError;
use crate::read::Source;
use crate::read::chunk::{Chunk, Span};
use crate::read::download::span;
use crate::tier::Manifests;

/// How much of a segment's batches one pass reads.
pub(super) const SAMPLE_BYTES: u64 = 1 << 20;
/// The size of one request for a segment that is read whole.
const READ_BYTES: u64 = 4 << 20;
/// Concurrent requests for one segment. With one, the store's latency would limit a partition's local retention to less than its uploads.
const SEGMENT_READS_MAX: usize = 4;
/// A segment has three objects to repair, and is checked again after each.
const CHECKS_MAX: usize = 4;

/// The batches that are read.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sample {
    None,
    /// All from this offset on.
    From(Offset),
    /// Those around this offset.
    At(Offset),
    /// Those whose turn it is in this round, from this log start on.
    Round(u64, Offset),
}

/// One of a segment's objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Object {
    Log,
    Index,
    State,
}

/// A failed check.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) object: Object,
    /// With [`Sample::At`], this offset makes the check fail again.
    pub(super) offset: Offset,
    pub(super) error: StoreError,
}

impl Scrubber {
    /// Reads the manifest from the store: a cached one would hide its loss.
    pub(super) async fn load_manifest(
        &self,
        key: PartitionKey,
        range: TieredRange,
    ) -> Result<Arc<Manifest>, StoreError> {
        Manifests::new(self.store.clone()).get(key, range).await
    }

    /// Checks the size of the `.log` object, the checksums of the other two, and the sample.
    pub(super) async fn verify(
        &self,
        key: PartitionKey,
        segment: &RemoteSegment,
        sample: Sample,
    ) -> Result<(), Failure> {
        let failed = |object| move |error| Failure { object, offset: segment.end.plus(-1), error };
        let log = key.log(&segment.id);
        let size = self.store.size(&log).await.map_err(failed(Object::Log))?;
        if size != segment.size {
            let reason = format!("it has {size} bytes, not {}", segment.size);
            return Err(failed(Object::Log)(StoreError::damaged(log, reason)));
        }
        let index = self.read(key.index(&segment.id), |bytes| SegmentIndex::decode(bytes, &segment.id)).await;
        let index = index.map_err(failed(Object::Index))?;
        if let Some(index) = &index {
            let spans = sample.spans(key, segment, index).map_err(failed(Object::Index))?;
            let reads: Vec<_> =
                spans.into_iter().map(|(from, span)| self.verify_span(&log, segment, from, span)).collect();
            // In order, so that the failure is that of the first damaged batch.
            iter(reads).buffered(SEGMENT_READS_MAX).try_collect::<()>().await?;
        }
        let state = self.read(key.state(&segment.id), |bytes| SegmentState::decode(bytes, &segment.id)).await;
        state.map(drop).map_err(failed(Object::State))
    }

    /// Downloads a part of the `.log` object, and checks its batches from `from` on.
    async fn verify_span(&self, log: &str, segment: &RemoteSegment, from: Offset, span: Span) -> Result<(), Failure> {
        let failed = |offset, error| Failure { object: Object::Log, offset, error };
        let bytes = self.store.get_range(log, span.positions.clone()).await;
        let bytes = bytes.map_err(|error| failed(segment.end.plus(-1), error))?;
        self.scrub.tier().add_bytes(bytes.len() as u64);

        // A chunk ends before a damaged batch, and the next one then fails.
        let mut offset = from;
        while offset < span.offsets.end {
            let damaged = |reason| failed(offset, StoreError::damaged(log, reason));
            offset = Chunk::verify(&bytes, &span, offset).map_err(damaged)?.end;
        }
        Ok(())
    }

    /// `None` for an intact object of a later release, which must not be replaced.
    async fn read<T>(
        &self,
        key: String,
        decode: impl FnOnce(&[u8]) -> Result<T, FormatError>,
    ) -> Result<Option<T>, StoreError> {
        match decode(&self.store.get(&key).await?) {
            Err(FormatError::Version(_)) => Ok(None),
            decoded => decoded.map(Some).map_err(|error| StoreError::damaged(key, error)),
        }
    }

    /// Checks a segment and repairs what it can. Succeeds if the segment is intact afterwards, or no longer needed.
    pub(super) async fn verify_and_repair(
        &self,
        key: PartitionKey,
        segment: &RemoteSegment,
        sample: Sample,
    ) -> Result<(), StoreError> {
        let mut checks = 0;
        loop {
            checks += 1;
            let Err(Failure { object, offset, error }) = self.verify(key, segment, sample).await else { return Ok(()) };
            if !error.is_damage() || checks == CHECKS_MAX {
                return Err(error);
            }
            // The metadata comes after the failure: a deletion follows its commit, so this sees whether the object has expired.
            let Some((source, manifest)) = self.current_manifest(key).await? else { return Ok(()) };
            let listed = manifest.segment_from(offset).filter(|listed| listed.id == segment.id);
            let Some(listed) = listed.filter(|_| offset >= source.log.log_start()) else { return Ok(()) };
            let _permit = self.repairs.acquire().await;
            match Box::pin(self.repair(&source, &manifest, listed, object)).await {
                Ok(origin) => tracing::warn!(partition = %source.name, "{error}; it was uploaded again from {origin}"),
                // The store has failed, or is not this cluster's any more.
                Err(failure) if failure.url().is_some() => return Err(failure),
                Err(failure) => return Err(with_reason(error, &failure)),
            }
        }
    }

    /// The committed manifest; `None` if nothing is tiered.
    pub(super) async fn current_manifest(
        &self,
        key: PartitionKey,
    ) -> Result<Option<(Source, Arc<Manifest>)>, StoreError> {
        loop {
            let Some(source) = self.host.source(key) else { return Ok(None) };
            match self.load_manifest(key, source.range).await {
                // It was replaced meanwhile.
                Err(error)
                    if error.is_damage() && self.host.source(key).is_none_or(|now| now.range != source.range) => {}
                loaded => return Ok(Some((source, loaded?))),
            }
        }
    }
}

impl Sample {
    /// The parts of the `.log` object to read, each with the first offset to check.
    fn spans(
        self,
        key: PartitionKey,
        segment: &RemoteSegment,
        index: &SegmentIndex,
    ) -> Result<Vec<(Offset, Span)>, StoreError> {
        let mut spans = Vec::new();
        let mut next = self;
        while let Some((from, bytes)) = next.choose(segment, index) {
            let span = span(key, segment, index, from, bytes as usize)?;
            next = if matches!(self, Sample::From(_)) { Sample::From(span.offsets.end) } else { Sample::None };
            spans.push((from, span));
        }
        Ok(spans)
    }

    /// The first offset, and the number of bytes from the index entry before it.
    fn choose(self, segment: &RemoteSegment, index: &SegmentIndex) -> Option<(Offset, u64)> {
        match self {
            Sample::None => None,
            Sample::From(offset) => (offset < segment.end).then_some((offset, READ_BYTES)),
            Sample::At(offset) => Some((offset, 1)),
            Sample::Round(round, log_start) => {
                let start = round % segment.size.div_ceil(SAMPLE_BYTES).max(1) * SAMPLE_BYTES;
                let entry = index.entries.iter().rfind(|entry| entry.position <= start)?;
                let from = entry.offset.max(log_start);
                let bytes = (start + SAMPLE_BYTES).checked_sub(index.position_of(from))?;
                (from < segment.end).then_some((from, bytes.max(1)))
            }
        }
    }
}

fn with_reason(damage: StoreError, failure: &StoreError) -> StoreError {
    match damage {
        StoreError::Damaged { key, reason } => {
            StoreError::damaged(key, format!("{reason}; it cannot be repaired: {failure}"))
        }
        StoreError::NotFound { key } => StoreError::Lost { key, reason: failure.to_string() },
        other => other,
    }
}
