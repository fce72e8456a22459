//! Which segments a compaction reads.

use std::sync::Arc;

use stream_types::{Offset, WallMillis};

use super::run::CompactionError;
use crate::error::Context;
use crate::files::held_dir::HeldDir;
use crate::files::offset_file::OffsetFile;
use crate::integrity::gaps;
use crate::log::Log;
use crate::producer::Producers;
use crate::read::reader::LogReader;
use crate::segment::Segment;
use crate::segment::scan::{LOOKUP_CHUNK_BYTES, Scanner, Step};
use crate::transaction::AbortLookup;

/// Closed segments that a compaction reads, and up to where.
#[derive(Debug)]
pub struct CompactionPlan {
    /// Bytes of segments that were compacted before.
    pub clean_bytes: u64,
    /// Bytes of segments that were not.
    pub dirty_bytes: u64,
    pub(crate) dir: HeldDir,
    /// Oldest first, without gaps in the list.
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) first_dirty: Offset,
    /// Base offset of the segment after the last.
    pub(crate) end: Offset,
    pub(crate) log_start: Offset,
    /// The latest that a record without a timestamp can have come.
    pub(crate) closed: WallMillis,
    pub(crate) producers: Producers,
    pub(super) aborts: AbortLookup,
    pub(super) reader: Arc<LogReader>,
    pub(crate) segment_bytes_max: u64,
    pub(crate) index_interval_bytes: u32,
    pub(crate) delete_retention_ms: i64,
    /// Tombstones from here on stay; at most `first_dirty`.
    pub(crate) removal_limit: Offset,
    pub(crate) tombstone_horizon: Arc<OffsetFile>,
    /// See `gaps.rs`.
    pub(crate) last_gap: Arc<OffsetFile>,
}

impl CompactionPlan {
    /// The part of the log that was not compacted, between 0 and 1: `min.cleanable.dirty.ratio` is about it.
    pub fn dirty_ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64
    }

    /// The offset after the last segment that takes part.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Keeps the tombstones at and after `offset`, however old they are.
    pub fn keep_tombstones_from(&mut self, offset: Offset) {
        self.removal_limit = self.removal_limit.min(offset);
    }

    /// Whether the log was truncated under the plan. An error of the compaction then says nothing about the disk.
    pub fn is_obsolete(&self) -> bool {
        self.segments.iter().any(|segment| segment.is_retired())
    }

    /// Leaves out the first segment that was not compacted before and has a record later than `latest`, and all after it
    /// (`min.compaction.lag.ms`). Whether something to compact is left.
    pub fn leave_later_than(&mut self, latest: WallMillis) -> Result<bool, CompactionError> {
        let first = self.first_dirty_segment();
        // Without timestamps, a segment is taken to be as late as what came after it.
        let mut newest = self.closed.0;
        let mut kept = self.segments.len();
        for (index, segment) in self.segments.iter().enumerate().skip(first).rev() {
            if let Some(max) = segment.max_timestamp().read_context(&segment.log_path())? {
                newest = max.timestamp;
            }
            if newest > latest.0 {
                kept = index;
            }
        }
        Ok(self.keep_first(kept))
    }

    /// Leaves out the segments that reach above `offset`, which is not archived yet. Whether something to compact is left.
    pub fn leave_from(&mut self, offset: Offset) -> bool {
        let holding = self.segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1);
        self.keep_first(if offset < self.end { holding } else { self.segments.len() })
    }

    fn keep_first(&mut self, count: usize) -> bool {
        for segment in self.segments.drain(count..).rev() {
            self.dirty_bytes = self.dirty_bytes.saturating_sub(segment.size());
            self.end = segment.base_offset;
        }
        self.end > self.first_dirty
    }

    /// Whether a segment that was not compacted before begins with a batch from before `earliest`
    /// (`max.compaction.lag.ms`).
    pub fn has_earlier_than(&self, earliest: WallMillis) -> Result<bool, CompactionError> {
        for segment in self.segments.iter().skip(self.first_dirty_segment()) {
            let path = segment.log_path();
            let file = segment.file().context("open", &path)?;
            let mut scanner = Scanner::new(file, 0, segment.size(), LOOKUP_CHUNK_BYTES);
            if let Step::Batch(header) = scanner.step().read_context(&path)?
                && header.max_timestamp > 0
                && header.max_timestamp < earliest.0
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The index of the segment in which something is not compacted.
    fn first_dirty_segment(&self) -> usize {
        self.segments.partition_point(|segment| segment.base_offset <= self.first_dirty).saturating_sub(1)
    }
}

impl LogReader {
    /// The offset after the segment that has `offset`; `None` if that is the active segment, which no compaction takes.
    pub fn closed_segment_end(&self, offset: Offset) -> Option<Offset> {
        let view = self.view.read();
        view.segments.get(view.segment_index(offset) + 1).map(|next| next.base_offset)
    }
}

impl Log {
    /// Plans a compaction of a log that was compacted up to `first_dirty` (cleaner-offset-checkpoint; the log's
    /// start if never). `None` if no closed segment, committed and synced, has come since, or if a compaction is
    /// under way, or if offsets are missing, which it would hide. Until [`Log::apply_compaction`] or [`Log::abandon_compaction`] retention waits.
    pub fn plan_compaction(&mut self, first_dirty: Offset) -> Option<CompactionPlan> {
        let view = self.reader.view.read();
        if self.reader.offline_in(&view).is_some() || self.is_compacting || view.missing().next().is_some() {
            return None;
        }
        let limit = view.last_stable().offset().min(view.synced).min(self.active.segment.base_offset);
        let ends = view.segments.iter().skip(1).map(|segment| segment.base_offset);
        let pairs = view.segments.iter().zip(ends).take_while(|(_, end)| *end <= limit);
        let (segments, ends): (Vec<_>, Vec<_>) = pairs.map(|(segment, end)| (Arc::clone(segment), end)).unzip();
        let end = *ends.last()?;
        let first_dirty = first_dirty.max(view.local_start());
        if first_dirty >= end {
            return None;
        }
        let log_start = view.log_start;
        let aborts = AbortLookup::new(&view, &(Offset::ZERO..end));
        drop(view);
        // Too many open files: the next look at the log may find fewer.
        let dir = HeldDir::open(&**self.disk(), self.dir()).ok()?;
        (self.is_compacting, self.is_compaction_cancelled) = (true, false);
        let size = |wants_dirty: bool| -> u64 {
            let pairs = segments.iter().zip(&ends);
            pairs.filter(|(_, end)| (**end > first_dirty) == wants_dirty).map(|(segment, _)| segment.size()).sum()
        };
        Some(CompactionPlan {
            clean_bytes: size(false),
            dirty_bytes: size(true),
            dir,
            first_dirty,
            end,
            log_start,
            closed: self.active.created,
            producers: self.reader.producers.lock().clone(),
            aborts,
            reader: self.reader(),
            segment_bytes_max: self.config.segment_bytes_max,
            index_interval_bytes: self.config.index_interval_bytes,
            delete_retention_ms: self.config.delete_retention_ms,
            removal_limit: first_dirty,
            tombstone_horizon: Arc::clone(&self.reader.tombstone_horizon),
            last_gap: Arc::clone(&self.reader.last_gap),
            segments,
        })
    }

    /// No compaction has used the batches from here on. Its checkpoint can say less, if a stop or a crash came before it.
    pub fn compaction_limit(&self) -> Offset {
        // A marker in the active segment may have decided which records of a closed one went, and a crash may have made
        // a compacted segment the active one. 0.8.0 did not record that it has compacted, so its logs go by the policy.
        if self.reader.last_gap.get() == gaps::ANYWHERE {
            return self.log_end();
        }
        if self.config.compact { self.active.segment.base_offset } else { Offset::ZERO }
    }

    /// Says that a planned compaction has failed or is not wanted.
    pub fn abandon_compaction(&mut self) {
        self.is_compacting = false;
    }
}
