//! Batches without records, which deduplication, validation, compaction and an accepted loss leave. A consumer that is not sent them
//! stays before a run of them, and must not have it read again each time.

use std::ops::Range;

use stream_types::Offset;

use crate::read::reader::LogReader;

const RUNS_MAX: usize = 16;

impl LogReader {
    /// Whether this replica deduplicates, or once did.
    pub fn has_deduplicated(&self) -> bool {
        self.dedup.get().is_some()
    }

    /// Whether a read from `offset` may have found an empty batch. Ask after the read: it is known before a batch is visible.
    pub fn may_have_empty_batches(&self, offset: Offset) -> bool {
        let view = self.view.read();
        offset < view.empty_batches_end.max(view.local_start())
    }

    /// Remembers committed offsets that had no record in this [`LogReader::generation`].
    pub fn note_empty_run(&self, generation: u64, offsets: Range<Offset>) {
        let mut runs = self.empty_runs.lock();
        runs.retain(|(_, run)| run.start != offsets.start);
        runs.insert(0, (generation, offsets));
        runs.truncate(RUNS_MAX);
    }

    /// The end of the remembered run that has `offset`, or else `offset`.
    pub fn end_of_empty_run(&self, offset: Offset) -> Offset {
        let generation = self.generation();
        let runs = self.empty_runs.lock();
        runs.iter()
            .find(|(noted, run)| *noted == generation && run.contains(&offset))
            .map_or(offset, |(_, run)| run.end)
    }
}
