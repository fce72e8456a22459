//! Resumes recovery at the segment checkpoint, if all that can be compared with it agrees. The batches before it are left to the scrub and
//! to reads, like those of closed segments.

use std::sync::Arc;

use super::Opening;
use crate::derive::Derivation;
use crate::error::LogError;
use crate::journal::DAMAGED_FILE;
use crate::log::Active;
use crate::producer::Snapshot;
use crate::read::reader::Place;
use crate::segment::Segment;
use crate::segment::scan::{Scanner, Step};
use crate::segment_checkpoint::{self, SegmentCheckpoint};
use crate::transaction::decode;

/// Where the walk over a segment begins.
pub(super) struct WalkStart {
    pub(super) active: Active,
    pub(super) position: u64,
}

impl Opening<'_> {
    /// Continues `derivation` at the checkpoint, if that is in `segment`. Otherwise removes the checkpoint: the walk
    /// rebuilds the indexes that it names.
    pub(super) fn resume(
        &mut self,
        segment: &Segment,
        derivation: &mut Derivation,
    ) -> Result<Option<WalkStart>, LogError> {
        let checkpoint = self.checkpoint.take().filter(|checkpoint| self.may_resume(checkpoint, segment));
        let loaded = checkpoint.as_ref().and_then(|checkpoint| self.load(checkpoint, segment, derivation));
        let Some((checkpoint, active)) = checkpoint.zip(loaded) else {
            segment_checkpoint::remove(&*self.source.disk, &self.source.dir)?;
            return Ok(None);
        };

        for entry in decode(&checkpoint.aborted) {
            derivation.transactions.aborted.push(entry);
        }
        for entry in &checkpoint.epochs {
            self.epochs.assign(entry.epoch, entry.start_offset);
        }
        let place = Place { offset: checkpoint.offset(), segment: segment.base_offset, position: checkpoint.position };
        self.recovered.resumed_at = Some(place);
        self.checkpoint = Some(checkpoint);
        Ok(Some(WalkStart { active, position: place.position }))
    }

    pub(super) fn start_of(&self, segment: &Segment) -> WalkStart {
        let indexed = Segment::without_indexes(&self.source.disk, &self.source.dir, segment.base_offset, 0);
        WalkStart { active: Active::new(Arc::new(indexed), self.source.now), position: 0 }
    }

    fn may_resume(&self, checkpoint: &SegmentCheckpoint, segment: &Segment) -> bool {
        let recovery = &self.recovery;
        // After a clean shutdown, only damage leads to a recovery. A damaged journal may have held batches below the recovery point.
        let has_damage = recovery.clean
            || !self.source.holes.is_empty()
            || self.source.disk.file_len(&self.source.dir.with_file_name(DAMAGED_FILE)).is_ok();
        let is_synced = recovery.extent.is_some_and(|it| checkpoint.offset() <= it.end.min(recovery.recovery_point));
        // Compaction gives a closed segment's name to other content.
        let is_its_segment = checkpoint.segment == segment.base_offset && segment.base_offset >= self.compacted_end;
        recovery.may_resume && !has_damage && is_synced && is_its_segment && has_last_batch(segment, checkpoint)
    }

    /// An error needs no report here: if it matters, the whole walk meets it too.
    fn load(&self, checkpoint: &SegmentCheckpoint, segment: &Segment, derivation: &mut Derivation) -> Option<Active> {
        let snapshot = Snapshot::parse(&checkpoint.producers, &self.source.dir, self.source.producer_bytes_max).ok()?;
        let active = Active {
            unindexed: checkpoint.unindexed,
            max_timestamp: checkpoint.max_timestamp,
            indexed_timestamp: checkpoint.indexed_timestamp,
            first_timestamp: Some(checkpoint.first_timestamp),
            ..self.start_of(segment).active
        };
        // The previous process may have had the largest timestamp only from the time index.
        active.segment.distrust_timestamp();
        let has_indexes = active.segment.offset_index.resume(&checkpoint.offset_index).ok()?
            && active.segment.time_index.resume(&checkpoint.time_index).ok()?;
        (has_indexes && derivation.resume(snapshot, checkpoint.offset())).then_some(active)
    }
}

/// Compares the whole header, because the checksum covers neither the offset nor the leader epoch.
fn has_last_batch(segment: &Segment, checkpoint: &SegmentCheckpoint) -> bool {
    let start = checkpoint.position.checked_sub(checkpoint.last_batch.size() as u64);
    let (Some(start), Ok(file)) = (start, segment.file()) else { return false };
    let found = Scanner::new(file, start, checkpoint.position.min(segment.size()), 0).step_checked();
    matches!(found, Ok(Step::Batch(header)) if header == checkpoint.last_batch)
}
