//! Deduplication by event id (`hanzo.dedup.id`; docs/contributors/adr/2026-12-27-deduplication-in-the-log.md).
//!
//! ```text
//! window start <= offsets in the index < indexed_to <= log end
//! ```
//! The index is derived from the log, and names only records that are in it. Only the samples of offset and time are stored and
//! replicated. Whatever is lost or in doubt makes ids expire early: a repeat may then be stored, but no first occurrence is dropped.

mod filter;
mod ids;
mod index;
mod load;
pub(crate) mod sample_file;
mod samples;

use std::sync::Arc;

use stream_types::{Monotonic, Now, Offset, planted};

use self::index::Index;
use self::sample_file::SampleFile;
use self::samples::Samples;
use crate::log::Log;
use crate::memory::MemoryBudget;
use crate::reader::LogReader;

pub use ids::{BatchIds, EventId, IdHasher, IdSource};
pub use samples::SampleAge;

/// How a log deduplicates.
#[derive(Clone, Debug)]
pub struct DedupConfig {
    /// `hanzo.dedup.id`
    pub hasher: Arc<IdHasher>,
    /// `hanzo.dedup.window.ms`
    pub window_ms: i64,
}

/// The records that a leader has treated specially since its log was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DedupCounts {
    /// Acknowledged and not stored.
    pub repeats: u64,
    /// Stored unchecked, because they have no id.
    pub without_id: u64,
    /// Stored unchecked, because they are transactional.
    pub transactional: u64,
}

/// For metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DedupStats {
    /// Ids in the index.
    pub ids: usize,
    /// Its memory.
    pub bytes: usize,
    /// How far back repeats are found.
    pub window_ms: i64,
    /// Whether that is less than configured, for lack of memory.
    pub is_shortened: bool,
    /// The counters.
    pub counts: DedupCounts,
}

/// What readers see.
#[derive(Debug, Default)]
pub(crate) struct Published {
    /// `None` once deduplication is turned off.
    stats: Option<DedupStats>,
    samples: Samples,
}

/// The writer's state.
#[derive(Debug)]
pub(crate) struct Dedup {
    config: DedupConfig,
    index: Index,
    indexed_to: Offset,
    /// The first batch with an id that could not be read yet, and the source's generation before that.
    unreadable: Option<(Offset, u64)>,
    samples: Samples,
    file: SampleFile,
    counts: DedupCounts,
    /// Of the batches that are placed and not written yet.
    pending: DedupCounts,
}

impl Dedup {
    /// Forgets the ids from `offset` on. Those that the log still has are loaded again.
    fn rewind(&mut self, offset: Offset) {
        self.index.truncate(offset);
        self.indexed_to = self.indexed_to.min(offset);
        self.unreadable.take_if(|(first, _)| *first >= offset);
    }

    /// The log was truncated to `end`.
    pub(crate) fn truncate(&mut self, end: Offset) {
        if planted::is("an-id-is-remembered-across-a-truncation") {
            self.indexed_to = self.indexed_to.min(end);
            return;
        }
        self.rewind(end);
        self.file.is_stale |= self.samples.truncate(end);
    }

    /// Drops the ids that have left the window or the log, and finds out what has to be loaded.
    fn refresh(&mut self, now: Monotonic, reader: &LogReader) {
        if let Some((offset, _)) = self.unreadable.filter(|(_, seen)| *seen != self.config.hasher.generation()) {
            self.rewind(offset);
        }
        self.samples.expire(now, self.config.window_ms);
        let start = self.samples.start().unwrap_or_else(|| reader.log_end()).max(reader.log_start());
        self.index.expire(start);
        self.indexed_to = self.indexed_to.max(start).max(reader.local_start());
    }

    fn publish(&self, now: Monotonic, reader: &LogReader) {
        let shortened = self.index.evicted().and_then(|offset| self.samples.age_of(now, offset));
        let mut published = reader.dedup.get_or_init(Box::default).lock();
        published.stats = Some(DedupStats {
            ids: self.index.len(),
            bytes: self.index.bytes(),
            window_ms: shortened.unwrap_or(i64::MAX).min(self.config.window_ms),
            is_shortened: shortened.is_some(),
            counts: self.counts,
        });
        published.samples.copy_from(&self.samples);
    }
}

impl Log {
    /// Turns deduplication on or off, or changes it. The index has to be loaded afterwards: see [`Log::load_ids`].
    pub fn set_dedup(&mut self, now: Now, config: Option<DedupConfig>) {
        let counts = self.dedup.take().map(|dedup| dedup.counts).unwrap_or_default();
        if let Some(published) = self.reader.dedup.get() {
            *published.lock() = Published::default();
        }
        let Some(config) = config else { return };
        let (file, samples) = self.read_samples(now);
        let index = Index::new(self.memory.clone().unwrap_or_else(|| MemoryBudget::new(usize::MAX)));
        let pending = DedupCounts::default();
        let dedup = Dedup { config, index, indexed_to: Offset::ZERO, unreadable: None, samples, file, counts, pending };
        dedup.publish(now.monotonic, &self.reader);
        self.dedup = Some(Box::new(dedup));
    }
}

impl LogReader {
    /// `None` without deduplication.
    pub fn dedup_stats(&self) -> Option<DedupStats> {
        self.dedup.get()?.lock().stats
    }

    /// What a follower needs to know the age of the records from `offset` on. Empty without deduplication.
    pub fn sample_ages(&self, now: Monotonic, offset: Offset) -> Vec<SampleAge> {
        self.dedup.get().map(|published| published.lock().samples.ages_from(now, offset)).unwrap_or_default()
    }
}
