//! Building the index from stored batches: in steps after a start, and on a follower as they arrive.

use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchIter};
use stream_disk::awaiting_descriptors;
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use stream_types::{Monotonic, Now, Offset};

use super::samples::{interval_ms, is_expired};
use super::{BatchIds, Dedup, SampleAge};
use crate::error::{AppendError, ReadError};
use crate::log::Log;
use crate::read::reader::ReadBound;

/// Read at once when an append has to load the ids itself.
pub(super) const STEP_BYTES: usize = 1024 * 1024;

impl Log {
    /// Whether the window has records that are not in the index. An append as leader would first load them all.
    pub fn has_unloaded_ids(&mut self, now: Monotonic) -> bool {
        self.dedup.as_mut().is_some_and(|dedup| {
            dedup.refresh(now, &self.reader);
            dedup.indexed_to < self.reader.log_end()
        })
    }

    /// Loads the ids of about `bytes` of batches, or returns the memory of expired ids if all are loaded. Also for a timer of a second.
    ///
    /// # Errors
    /// When a segment cannot be read. The rest of it is skipped, so its repeats are stored until it is repaired or
    /// readable again.
    pub fn load_ids(&mut self, now: Now, bytes: usize) -> Result<(), ReadError> {
        self.retry_skipped_ids();
        let is_loading = self.has_unloaded_ids(now.monotonic);
        self.save_samples(now, &[]);
        let Some(dedup) = &mut self.dedup else { return Ok(()) };
        let mut result = Ok(());
        // A hole is reported as such, and its ids are loaded when it is filled.
        if let Some(hole) = self.reader.view.read().missing().find(|hole| hole.contains(&dedup.indexed_to)) {
            dedup.indexed_to = hole.end;
        }
        if is_loading && dedup.indexed_to < self.reader.log_end() {
            let from = dedup.indexed_to;
            let batches = awaiting_descriptors(|| self.reader.read_intact(from, bytes, ReadBound::LogEnd));
            result = batches.map(|batches| batches.iter().for_each(|batch| dedup.add(batch)));
            // Damage needs no retry: its repair has the ids loaded again.
            if let Err(error @ ReadError::Disk(cause)) = &result
                && !error.is_damage()
            {
                dedup.skipped.get_or_insert_with(|| (from, cause.path.clone()));
            }
            if dedup.indexed_to == from {
                let view = self.reader.view.read();
                // `from` may lie before the first segment, whose predecessor is missing.
                let next = view.segments.iter().find(|segment| segment.base_offset > from);
                dedup.indexed_to = next.map_or(view.end.offset, |segment| segment.base_offset);
            }
        }
        dedup.index.shrink();
        dedup.publish(now.monotonic, &self.reader);
        result
    }

    /// Has the skipped ids loaded, once their segment can be read.
    fn retry_skipped_ids(&mut self) {
        // Not during a load, which would never end if the probe passes and the read fails.
        let Some(dedup) = self.dedup.as_mut().filter(|dedup| dedup.indexed_to >= self.reader.log_end()) else { return };
        if let Some((offset, _)) = dedup.skipped.take_if(|(_, path)| self.reader.probe_segment(path).is_ok()) {
            dedup.rewind(offset);
        }
    }

    /// As [`Log::append_as_follower`], with the leader's samples. `records` may be empty.
    pub fn append_replicated(&mut self, now: Now, records: &Bytes, samples: &[SampleAge]) -> Result<(), AppendError> {
        let batches = || BatchIter::new(records.clone()).flatten();
        if !samples.is_empty() {
            let end = batches().last().map_or_else(|| self.log_end(), |last| last.header().next_offset());
            self.follow_samples(now, samples.iter().copied().filter(|sample| sample.offset < end).collect());
        }
        let is_loaded = !self.has_unloaded_ids(now.monotonic);
        let appended = if records.is_empty() { Ok(()) } else { self.append_as_follower(now, records).map(drop) };
        if let Some(dedup) = &mut self.dedup {
            match appended {
                Ok(()) if is_loaded => {
                    dedup.refresh(now.monotonic, &self.reader);
                    batches().for_each(|batch| dedup.add(&batch));
                }
                Ok(()) => {}
                Err(_) => dedup.truncate(self.reader.log_end()),
            }
            dedup.publish(now.monotonic, &self.reader);
        }
        appended
    }

    /// The sample for records that a mirror is about to append, unless the last one covers them.
    pub(crate) fn sample_of_copy(&self, now: Monotonic, age_ms: i64) -> Option<SampleAge> {
        let (dedup, offset) = (self.dedup.as_ref()?, self.log_end());
        let last_age = dedup.samples.age_of(now, offset);
        let is_due = last_age.is_none_or(|last| last - age_ms >= interval_ms(dedup.config.window_ms));
        is_due.then_some(SampleAge { offset, age_ms })
    }

    fn follow_samples(&mut self, now: Now, mut samples: Vec<SampleAge>) {
        let log_end = self.log_end();
        match &mut self.dedup {
            Some(dedup) => {
                // As the leader it may have taken a sample and then written nothing.
                dedup.file.is_stale |= dedup.samples.truncate(log_end);
                samples.retain(|sample| dedup.follow_sample(now.monotonic, *sample));
            }
            // The leader has seen the topic's new configuration first.
            None => samples.retain(|sample| sample.offset >= log_end),
        }
        self.save_samples(now, &samples);
    }
}

impl Dedup {
    /// Returns whether the sample is new.
    fn follow_sample(&mut self, now: Monotonic, sample: SampleAge) -> bool {
        // This replica may have expired it a moment before the leader does, and must not load the whole window again for that.
        let is_old =
            self.samples.start().is_some_and(|start| sample.offset < start) && sample.age_ms >= self.config.window_ms;
        if is_old || is_expired(sample.age_ms, self.config.window_ms) || !self.samples.insert(now, sample) {
            return false;
        }
        self.file.is_stale |= self.samples.last_offset() != Some(sample.offset);
        if self.samples.start() == Some(sample.offset) {
            self.rewind(sample.offset);
        }
        true
    }

    /// Adds the ids of the next stored batch.
    fn add(&mut self, batch: &Batch) {
        let (header, from) = (batch.header(), self.indexed_to);
        self.indexed_to = from.max(header.next_offset());
        if self.indexed_to == from || header.attributes.is_transactional() || header.attributes.is_control() {
            return;
        }

        // Records that cannot be decoded have no ids.
        let Ok(records) = batch.opened(DECOMPRESSED_BATCH_BYTES_MAX) else { return };
        let Ok(ids) = BatchIds::of_records(Arc::clone(&self.config.hasher), &records) else { return };

        self.note_unreadable(&ids, header.base_offset);
        for (delta, hash) in ids.hashes {
            let offset = header.base_offset.plus(delta.into());
            if (from..self.indexed_to).contains(&offset) {
                self.index.push(hash, offset);
            }
        }
    }

    pub(super) fn note_unreadable(&mut self, ids: &BatchIds, base_offset: Offset) {
        self.unreadable = self.unreadable.or(ids.unreadable_in().map(|generation| (base_offset, generation)));
    }
}
