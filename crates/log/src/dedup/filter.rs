//! The leader takes repeats out of a batch once its producer is checked and its offsets are known.
//!
//! The batch keeps its offsets, even if no record is left. So it commits after the originals of its repeats, which have lower ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use stream_types::{Now, Offset};

use super::{BatchIds, Dedup, SampleAge};
use crate::append::AppendOrigin;
use crate::append::validate::CheckedBatch;
use crate::error::AppendError;
use crate::log::Log;

impl Log {
    /// Before the leader appends.
    pub(crate) fn prepare_dedup(&mut self, now: Now) {
        while self.has_unloaded_ids(now.monotonic) {
            // A caller that reports read errors has loaded the ids before.
            let _ = self.load_ids(now, super::load::STEP_BYTES);
        }
        let Some(dedup) = &mut self.dedup else { return };
        if dedup.samples.is_due(now.monotonic, dedup.config.window_ms) {
            let sample = SampleAge { offset: self.reader.log_end(), age_ms: 0 };
            dedup.samples.truncate(sample.offset);
            dedup.samples.insert(now.monotonic, sample);
            // A follower must not get the records without their sample.
            dedup.publish(now.monotonic, &self.reader);
            self.save_samples(now, &[sample]);
        }
    }

    /// After the leader has appended.
    pub(crate) fn publish_dedup(&self, now: Now) {
        if let Some(dedup) = &self.dedup {
            dedup.publish(now.monotonic, &self.reader);
        }
    }
}

impl Dedup {
    /// The batch without its repeats. Its other ids count from now on, unless [`Dedup::finish_write`] takes them back.
    pub(crate) fn filter(
        &mut self,
        mut batch: CheckedBatch,
        base_offset: Offset,
        origin: AppendOrigin,
        segment_bytes_max: u64,
    ) -> Result<CheckedBatch, AppendError> {
        let (attributes, records) = (batch.header.attributes, u64::try_from(batch.header.record_count).unwrap_or(0));
        if attributes.is_transactional() || attributes.is_control() {
            self.pending.transactional += if attributes.is_control() { 0 } else { records };
            return Ok(batch);
        }
        let ids = self.ids_of(&mut batch)?;
        self.index.prefetch(&ids.hashes);
        let mut repeats = BTreeSet::new();
        for &(delta, hash) in &ids.hashes {
            // The broker's own records, such as dead letters, are always stored.
            if origin == AppendOrigin::Client && self.index.contains(hash) {
                repeats.insert(delta);
            } else {
                self.index.push(hash, base_offset.plus(delta.into()));
            }
        }
        if !repeats.is_empty() {
            batch = rewrite(batch, &repeats, segment_bytes_max).inspect_err(|_| self.index.truncate(base_offset))?;
        }
        self.note_unreadable(&ids, base_offset);
        self.pending.keyless += ids.keyless;
        self.pending.repeats += repeats.len() as u64;
        self.pending.without_id += records.saturating_sub(ids.hashes.len() as u64);
        Ok(batch)
    }

    /// The filtered batches were written, or none of them.
    pub(crate) fn finish_write(&mut self, is_written: bool, log_end: Offset) {
        let pending = std::mem::take(&mut self.pending);
        if !is_written {
            return self.rewind(log_end);
        }
        self.indexed_to = log_end;
        self.counts.keyless += pending.keyless;
        self.counts.repeats += pending.repeats;
        self.counts.without_id += pending.without_id;
        self.counts.transactional += pending.transactional;
    }

    /// The hashes that came with the batch, unless the configuration or the schemas have changed since.
    fn ids_of(&self, batch: &mut CheckedBatch) -> Result<BatchIds, AppendError> {
        let hasher = &self.config.hasher;
        let is_current = |ids: &BatchIds| {
            Arc::ptr_eq(&ids.hasher, hasher) && ids.unreadable_in().is_none_or(|seen| seen == hasher.generation())
        };
        match batch.ids.take() {
            Some(ids) if is_current(&ids) => Ok(*ids),
            _ => Ok(BatchIds::of(Arc::clone(hasher), batch)?),
        }
    }
}

/// Compressed again, fewer records can be larger.
fn rewrite(batch: CheckedBatch, repeats: &BTreeSet<i32>, segment_bytes_max: u64) -> Result<CheckedBatch, AppendError> {
    let batch = batch.without(repeats)?;
    if batch.size() as u64 > segment_bytes_max {
        return Err(AppendError::LargerThanSegment { bytes: batch.size(), segment_bytes_max });
    }
    Ok(batch)
}
