//! Deduplication by event id (`hanzo.dedup.id`; docs/contributors/adr/2026-12-27-deduplication-in-the-log.md).
//!
//! ```text
//! window start <= offsets in the index < indexed_to <= log end
//! ```
//! The index is derived from the log, and names only records that are in it. Its snapshot is a cache; only the samples of offset and
//! time are replicated. Whatever is lost or in doubt makes ids expire early: a repeat may then be stored, but no first occurrence is dropped.

mod filter;
mod ids;
mod index;
mod load;
pub(crate) mod sample_file;
mod samples;
pub(crate) mod snapshot;

use std::path::PathBuf;
use std::sync::Arc;

use stream_disk::awaiting_descriptors;
use stream_types::{Monotonic, Now, Offset};

use self::index::Index;
use self::sample_file::SampleFile;
use self::samples::Samples;
use crate::log::Log;
use crate::memory::MemoryBudget;
use crate::read::reader::LogReader;

pub use ids::{BatchIds, EventId, IdHasher, IdSource};
pub use samples::SampleAge;

/// How a log deduplicates.
#[derive(Clone, Debug)]
pub struct DedupConfig {
    /// `hanzo.dedup.id`
    pub hasher: Arc<IdHasher>,
    /// Differs between any two hashers that find different ids.
    pub id_settings: String,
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
    /// With an id and without a key, so that their repeats may go to another partition.
    pub keyless: u64,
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
    /// It is also less if the ids below this offset are not known, because their records are only in tiered storage.
    pub unknown_below: Option<Offset>,
    /// The counters.
    pub counts: DedupCounts,
}

/// What readers see.
#[derive(Debug, Default)]
pub(crate) struct Published {
    /// `None` once deduplication is turned off.
    stats: Option<DedupStats>,
    hasher: Option<Arc<IdHasher>>,
    samples: Samples,
}

/// The writer's state.
#[derive(Debug)]
pub(crate) struct Dedup {
    config: DedupConfig,
    index: Index,
    indexed_to: Offset,
    /// Ids below this offset may be missing, because their records were not local.
    complete_from: Offset,
    /// The snapshot has the ids of the index below this offset.
    saved_to: Offset,
    /// The first batch with an id that could not be read yet, and the source's generation before that.
    unreadable: Option<(Offset, u64)>,
    /// The first offset whose ids were skipped because a file could not be read, and that file.
    skipped: Option<(Offset, PathBuf)>,
    samples: Samples,
    /// If the log was restored without its append times: since when, on this process's clock, it has had them (milliseconds).
    times_known_since: Option<i64>,
    file: SampleFile,
    counts: DedupCounts,
    /// Of the batches that are placed and not written yet.
    pending: DedupCounts,
}

impl Dedup {
    /// Forgets the ids from `offset` on. Those that the log still has are loaded again.
    pub(crate) fn rewind(&mut self, offset: Offset) {
        self.index.truncate(offset);
        self.indexed_to = self.indexed_to.min(offset);
        self.complete_from = self.complete_from.min(offset);
        self.saved_to = self.saved_to.min(offset);
        self.unreadable.take_if(|(first, _)| *first >= offset);
        self.skipped.take_if(|(first, _)| *first >= offset);
    }

    /// The log was truncated to `end`.
    pub(crate) fn truncate(&mut self, end: Offset) {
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
        let local_start = reader.local_start();
        if self.indexed_to < start || self.indexed_to < local_start {
            self.indexed_to = start.max(local_start);
            self.complete_from = self.indexed_to;
        }
    }

    fn publish(&self, now: Monotonic, reader: &LogReader) {
        let shortened = self.index.evicted().and_then(|offset| self.samples.age_of(now, offset));
        let lacks_tiered_ids =
            self.samples.start().is_some_and(|start| start.max(reader.log_start()) < self.complete_from);
        let complete = self.samples.age_of(now, self.complete_from).filter(|_| lacks_tiered_ids);
        let with_times = self.times_known_since.map(|since| samples::millis(now).saturating_sub(since));
        let mut published = reader.dedup.get_or_init(Box::default).lock();
        published.hasher.get_or_insert_with(|| Arc::clone(&self.config.hasher));
        published.stats = Some(DedupStats {
            ids: self.index.len(),
            bytes: self.index.bytes(),
            window_ms: shortened.into_iter().chain(complete).chain(with_times).fold(self.config.window_ms, i64::min),
            unknown_below: lacks_tiered_ids.then_some(self.complete_from),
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

        // A file that cannot be read counts as lost, and the whole window with it.
        self.dedup = config.map(|config| Box::new(awaiting_descriptors(|| self.open_dedup(now, config, counts))));
    }

    fn open_dedup(&self, now: Now, config: DedupConfig, counts: DedupCounts) -> Dedup {
        let (file, samples) = self.read_samples(now);
        let index = Index::new(self.memory.clone().unwrap_or_else(|| MemoryBudget::new(usize::MAX)));
        let (pending, restored_at) = (DedupCounts::default(), self.restored_at().unwrap_or(Offset::ZERO));
        let lacks_times =
            restored_at > self.reader.log_start() && samples.start().is_none_or(|start| start >= restored_at);
        let oldest_age = samples.start().and_then(|start| samples.age_of(now.monotonic, start)).unwrap_or(0);
        let times_known_since = lacks_times.then(|| samples::millis(now.monotonic).saturating_sub(oldest_age));
        let [indexed_to, complete_from, saved_to] = [Offset::ZERO; 3];
        let mut dedup = Dedup {
            config,
            index,
            indexed_to,
            complete_from,
            saved_to,
            unreadable: None,
            skipped: None,
            samples,
            times_known_since,
            file,
            counts,
            pending,
        };
        dedup.samples.expire(now.monotonic, dedup.config.window_ms);
        self.load_id_snapshot(&mut dedup);
        dedup.publish(now.monotonic, &self.reader);
        dedup
    }
}

impl LogReader {
    /// `None` without deduplication.
    pub fn dedup_stats(&self) -> Option<DedupStats> {
        self.dedup.get()?.lock().stats
    }

    /// The hasher that the log uses. After a restart it has the secret of the snapshot.
    pub fn id_hasher(&self) -> Option<Arc<IdHasher>> {
        self.dedup.get()?.lock().hasher.clone()
    }

    /// What a follower needs to know the age of the records from `offset` on. Empty without deduplication.
    pub fn sample_ages(&self, now: Monotonic, offset: Offset) -> Vec<SampleAge> {
        self.dedup.get().map(|published| published.lock().samples.ages_from(now, offset)).unwrap_or_default()
    }
}
