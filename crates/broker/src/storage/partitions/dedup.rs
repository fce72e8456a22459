//! Drives a partition's deduplication: its worker loads and expires the ids between other work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use arc_swap::ArcSwapOption;
use stream_log::{BatchIds, CheckedBatch, DedupConfig, DedupStats, IdHasher, ReadError, SyncWork};
use stream_types::Now;

use super::partition::Partition;
use super::worker::WorkerEvent;

/// One step of a load takes about a millisecond.
const STEP_BYTES: usize = 512 * 1024;

#[derive(Debug, Default)]
pub(super) struct DedupDriver {
    hasher: ArcSwapOption<IdHasher>,
    /// The worker has a [`WorkerEvent::LoadIds`].
    is_scheduled: AtomicBool,
    /// The last [`DedupStats::unknown_below`] that was logged.
    reported_below: AtomicI64,
}

impl Partition {
    /// Applies to every batch that is appended after this call.
    pub(crate) fn configure_dedup(self: &Arc<Self>, config: Option<DedupConfig>) {
        self.dedup.hasher.store(config.as_ref().map(|config| Arc::clone(&config.hasher)));
        self.set_dedup(config);
        self.schedule_id_load();
    }

    pub(crate) fn deduplicates(&self) -> bool {
        self.dedup.hasher.load().is_some()
    }

    pub(crate) fn dedup_stats(&self) -> Option<DedupStats> {
        self.reader()?.dedup_stats()
    }

    /// `None` if the batch will not be deduplicated.
    pub(crate) fn id_hasher(&self, batch: &CheckedBatch) -> Option<Arc<IdHasher>> {
        let configured = self.dedup.hasher.load_full().filter(|_| !batch.header().attributes.is_transactional())?;
        // The writer hashes the batch again if this is not its hasher.
        Some(self.reader().and_then(|log| log.id_hasher()).unwrap_or(configured))
    }

    /// Hashes the ids of a large batch on this thread. The writer does that for the others.
    pub(crate) fn with_ids(&self, mut batch: CheckedBatch) -> CheckedBatch {
        if let Some(Ok(ids)) = self.id_hasher(&batch).map(|hasher| BatchIds::of(hasher, &batch)) {
            batch.set_ids(ids);
        }
        batch
    }

    pub(crate) fn schedule_id_load(self: &Arc<Self>) {
        if !self.dedup.is_scheduled.swap(true, Ordering::AcqRel) {
            // A stopping worker appends nothing more.
            let _ = self.worker.send(WorkerEvent::LoadIds { partition: Arc::clone(self) });
        }
    }

    /// Takes one step. Returns what is to be synced.
    pub(super) fn load_ids(self: &Arc<Self>, now: Now) -> Option<SyncWork> {
        self.dedup.is_scheduled.store(false, Ordering::Release);
        let (effects, error) = self.writer().load_ids(now, STEP_BYTES);
        if let Some(error) = error.filter(|error| !matches!(error, ReadError::Offline { .. })) {
            self.read_failed(&error);
            tracing::error!(partition = %self.id, "cannot load some event ids, so their repeats will be stored: {error}");
        }
        if let Some(offset) = self.dedup_stats().and_then(|stats| stats.unknown_below)
            && self.dedup.reported_below.swap(offset.get(), Ordering::Relaxed) != offset.get()
        {
            tracing::info!(
                "the event ids of {} below offset {offset} are only in tiered storage, so their repeats are stored",
                self.id
            );
        }
        self.carry_out(effects)
    }
}
