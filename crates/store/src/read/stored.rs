//! Committed batches by offset, from the tier, a checkpoint or a tail: for the repair of a log, and for `topics restore`.
//!
//! A repair gives records up when the store lacks them, so [`Stored::Absent`] needs evidence: the manifest does not list the offsets, or
//! the object that had them is missing or damaged. An unreadable manifest or index only hides records, and is an error.

use std::ops::Range;

use bytes::Bytes;
use stream_codec::batch::BatchIter;
use stream_store_logic::backup::{PartitionId, RestorePlan};
use stream_store_logic::tier::{PartitionKey, RemoteSegment, SegmentIndex};
use stream_types::{Offset, TieredRange};

use super::RemoteReader;
use super::chunk::Chunk;
use super::download::span;
use crate::backup::{PieceReader, SharedBackups, extend, stored_from};
use crate::{Owner, StoreError};

/// About the most that one read returns.
const PIECE_BYTES: usize = 8 << 20;

/// What the store has at the start of a range of offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stored {
    /// It has the first of them.
    Batches(StoredBatches),
    /// It has no intact copy of the first of them.
    Absent {
        /// The next offset that it may have, or the end of the range.
        until: Offset,
    },
}

/// Whole batches whose checksums match. The caller compares their leader epochs with those of its log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredBatches {
    /// Every batch that overlaps the offsets from the start of the range to `end`. Empty if they have none.
    pub bytes: Bytes,
    /// Where to continue.
    pub end: Offset,
    /// Where they were found.
    pub source: StoredIn,
    /// Compaction has removed tombstones below this offset from that copy.
    pub tombstone_horizon: Offset,
}

/// The part of the store that has some batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoredIn {
    /// A tiered segment.
    Tier,
    /// A backup. Its batches may have been compacted.
    Backup,
}

impl StoredBatches {
    /// The batches that overlap `offsets`, out of verified `bytes` that have all batches from the start of `offsets` to `end`.
    pub(crate) fn within(bytes: &Bytes, end: Offset, offsets: &Range<Offset>, source: StoredIn) -> StoredBatches {
        let mut kept = 0..0;
        let mut end = end.min(offsets.end);
        for batch in BatchIter::new(bytes.clone()).map_while(Result::ok) {
            let header = batch.header();
            if header.base_offset >= offsets.end {
                break;
            }
            kept.end += header.size();
            end = end.max(header.next_offset());
            if header.next_offset() <= offsets.start {
                kept.start = kept.end;
            }
        }
        StoredBatches { bytes: bytes.slice(kept), end, source, tombstone_horizon: Offset::ZERO }
    }
}

impl RemoteReader {
    /// Reads the first batches of `offsets`, from the committed `tiered` range or else from the backups of `owner`.
    ///
    /// # Errors
    /// When the store has not answered whether it has them.
    pub async fn read_stored(
        &self,
        backups: &SharedBackups,
        owner: &Owner,
        key: PartitionKey,
        tiered: Option<TieredRange>,
        offsets: Range<Offset>,
    ) -> Result<Stored, StoreError> {
        assert!(!offsets.is_empty());
        let in_tier = match tiered.filter(|range| offsets.start < range.end) {
            Some(range) => self.read_tiered(key, range, &offsets).await,
            None => Ok(Stored::Absent { until: offsets.end }),
        };
        let until = match in_tier {
            // The cluster's own metadata names these objects, so they are right whoever owns the store now.
            Ok(Stored::Batches(_)) => return in_tier,
            Ok(Stored::Absent { until }) => Ok(until),
            Err(error) if error.is_damage() => Err(error),
            Err(error) => return Err(error),
        };
        match backups.read_batches(&self.0.store, owner, key, &offsets).await? {
            Stored::Absent { until: in_backup } => Ok(Stored::Absent { until: until?.min(in_backup) }),
            found => Ok(found),
        }
    }

    /// Reads the first batches of `plan` from `from` on. Offsets that the plan has no piece for have no batches, and are not absent.
    ///
    /// # Errors
    /// As [`RemoteReader::read_stored`].
    pub async fn read_planned(
        &self,
        key: PartitionKey,
        plan: &RestorePlan,
        from: Offset,
    ) -> Result<Stored, StoreError> {
        assert!((plan.log_start..plan.end).contains(&from), "only planned offsets are read");
        let (store, offsets) = (&self.0.store, from..plan.end);
        let piece = plan.pieces.iter().find(|(_, piece)| piece.end > from);
        let stored = match (plan.tiered.filter(|range| from < range.end), piece) {
            (Some(range), _) => self.read_tiered(key, range, &(from..range.end)).await?,
            (None, Some((writer, piece))) => {
                let id = PartitionId { topic_id: key.topic_id, index: key.partition };
                let reader = PieceReader::new(store);
                match stored_from(&reader.read(id, *writer, piece).await?, piece, &offsets) {
                    Stored::Batches(first) => Stored::Batches(extend(&reader, id, first, &plan.pieces, plan.end).await),
                    absent => absent,
                }
            }
            (None, None) => Stored::Batches(StoredBatches::within(&Bytes::new(), plan.end, &offsets, StoredIn::Backup)),
        };
        if matches!(stored, Stored::Absent { .. }) {
            // An empty volume lacks everything, and proves nothing.
            store.check_owner().await?;
        }
        Ok(stored)
    }

    async fn read_tiered(
        &self,
        key: PartitionKey,
        range: TieredRange,
        offsets: &Range<Offset>,
    ) -> Result<Stored, StoreError> {
        let absent = |until: Offset| Ok(Stored::Absent { until: until.min(offsets.end) });
        let manifest = self.0.manifests.get(key, range).await?;
        let Some(segment) = manifest.segment_from(offsets.start) else { return absent(offsets.end) };
        if segment.id.base > offsets.start {
            return absent(segment.id.base);
        }
        let index = self.index(key, segment).await?;
        let last = offsets.end.min(segment.end);
        let after = index.entries.iter().find(|entry| entry.offset >= last);
        let wanted =
            after.map_or(segment.size, |entry| entry.position).saturating_sub(index.position_of(offsets.start));
        let piece = span(key, segment, &index, offsets.start, PIECE_BYTES.min(wanted as usize).max(1))?;
        let chunk = match self.download(key, segment, &piece, offsets.start).await {
            Ok(chunk) => chunk,
            Err(StoreError::NotFound { .. }) => return absent(segment.end),
            Err(StoreError::Damaged { .. }) => {
                match self.read_around_damage(key, segment, &index, offsets.start).await? {
                    Ok(chunk) => chunk,
                    Err(until) => return absent(until),
                }
            }
            Err(error) => return Err(error),
        };
        let bytes = chunk.take(offsets.start..chunk.end, usize::MAX, true).bytes;
        Ok(Stored::Batches(StoredBatches::within(&bytes, chunk.end, offsets, StoredIn::Tier)))
    }

    /// Reads only up to the next index entry, because the object may have been cut short behind it. If the batch at `from` is damaged,
    /// returns the next offset that may be intact.
    async fn read_around_damage(
        &self,
        key: PartitionKey,
        segment: &RemoteSegment,
        index: &SegmentIndex,
        from: Offset,
    ) -> Result<Result<Chunk, Offset>, StoreError> {
        let span = span(key, segment, index, from, 1)?;
        let object = key.log(&segment.id);
        let end = span.positions.end.min(self.0.store.size(&object).await?);
        let bytes = self.0.store.get_range(&object, span.positions.start..end).await?;
        Ok(Chunk::verify(&bytes, &span, from).map_err(|_| {
            let bases = BatchIter::new(bytes.clone()).map_while(Result::ok).map(|batch| batch.header().base_offset);
            let mut later = bases.filter(|base| from < *base && *base < span.offsets.end);
            later.find(|base| Chunk::verify(&bytes, &span, *base).is_ok()).unwrap_or(span.offsets.end)
        }))
    }
}
