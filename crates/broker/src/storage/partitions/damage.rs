//! Records that the disk has changed. A Fetch verifies every file range that is not both cached and trusted
//! ([`stream_log::disk::TrustedRanges`]); `recovery/repair` fetches what is damaged from another copy.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_log::disk::DiskFile;
use stream_log::{EmptyControlBatches, EpochStart, ReadError};
use stream_partition::FollowError;
use stream_types::{LeaderEpoch, Monotonic, Offset};

use tokio::sync::{Semaphore, SemaphorePermit};

use super::log_dirs::LogDirs;
use super::partition::Partition;

/// Why a leader cannot be followed is said again after this time, if it is still the same.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// What is thought of a partition's files.
#[derive(Debug)]
pub(super) struct DamageState {
    /// Damage was reported, and has not become a hole of the log yet.
    is_damaged: AtomicBool,
    /// The whole log was read for that report.
    has_surveyed_all: AtomicBool,
    /// The log is about to be replaced by a copy of its leader's.
    awaits_copy: AtomicBool,
    /// A staged copy is being appended to it.
    is_installing: AtomicBool,
    /// For the repair task and the operator's command.
    turn: Semaphore,
    /// When a repair last replaced segments.
    repaired_at: Mutex<Option<Monotonic>>,
    /// Why the last search for its holes was not conclusive.
    obstacles: Mutex<Vec<String>>,
    /// The first damage that was found.
    damage: Mutex<Option<Box<str>>>,
    /// Why the leader could not be followed, and when that was said.
    last_replication_error: Mutex<Option<(String, Monotonic)>>,
}

impl Default for DamageState {
    fn default() -> DamageState {
        DamageState {
            is_damaged: AtomicBool::new(false),
            has_surveyed_all: AtomicBool::new(false),
            awaits_copy: AtomicBool::new(false),
            is_installing: AtomicBool::new(false),
            turn: Semaphore::new(1),
            repaired_at: Mutex::new(None),
            obstacles: Mutex::default(),
            damage: Mutex::new(None),
            last_replication_error: Mutex::new(None),
        }
    }
}

impl Partition {
    /// Verifies a file range that a read at `offset` has returned; `None` if it must not be sent. May wait for the disk.
    pub(crate) fn verify(
        &self,
        offset: Offset,
        file: &Arc<dyn DiskFile>,
        position: u64,
        len: usize,
    ) -> Option<EmptyControlBatches> {
        // Only a leader's log never gets shorter by itself.
        let is_cut = self.is_leading() && file.len().is_ok_and(|size| size < position + len as u64);
        let checked = self.reader().map_or(Ok(Vec::new()), |reader| reader.verify(offset, file, position, len));
        match &checked {
            Ok(_) if !is_cut => return checked.ok(),
            Ok(_) => {
                self.reader().into_iter().for_each(|reader| reader.suspect(offset));
                self.found_damaged("a log file has become shorter");
            }
            Err(error) => self.found_damaged(&error.to_string()),
        }
        // Many clients verify no checksum. Their retry gets the batches before the damage, once it is a hole.
        None
    }

    /// Says why the partition's leader cannot be followed.
    pub(crate) fn report_replication_error(&self, now: Monotonic, error: &FollowError) {
        if error.is_damage() {
            return self.found_damaged(&error.to_string());
        }
        let error = error.to_string();
        let mut said = self.damage_state.last_replication_error.lock();
        let is_news = said.as_ref().is_none_or(|(text, at)| *text != error || now.since(*at) >= WARNING_INTERVAL);
        if is_news && !self.is_offline() {
            tracing::warn!(partition = %self.id, "cannot replicate from the partition's leader: {error}");
            *said = Some((error, now));
        }
    }

    /// The log has records that are damaged, for a reason that is said once.
    pub(crate) fn found_damaged(&self, reason: &str) {
        if self.note_damaged(reason) {
            tracing::error!(partition = %self.id,
                "{reason}; the damaged records are fetched from another copy, if there is one");
        }
    }

    /// A follower whose reset has failed sends no Fetch. As a damaged log it is reset again, unless its directory is offline.
    pub(super) fn report_failed_reset(&self, error: &dyn std::error::Error) {
        if self.writer().has_failed_reset() && !self.is_offline() {
            self.found_damaged(&format!("the log could not be reset: {error}"));
        }
    }

    /// Reports a read that has failed for damage. Missing offsets were reported when the log was opened.
    pub(crate) fn read_failed(&self, error: &ReadError) {
        if error.is_damage() && !matches!(error, ReadError::Missing { .. }) {
            self.found_damaged(&error.to_string());
        }
    }

    /// Reports the offsets that a log lacks which was just opened. That damage ends when the log start passes them.
    pub(super) fn report_missing(&self) {
        // A log that waits for its first sync has no published reader yet.
        let Some(reader) = self.writer().log().map(|log| log.reader()) else { return };
        let Some(offsets) = reader.missing_offsets() else { return };
        let missing = ReadError::Missing { offsets }.to_string();
        tracing::error!(partition = %self.id, "{missing}; the damaged records are fetched from another copy, if there is one");
        if reader.has_suspects() {
            // A segment ends within a batch, whose bytes have to go before the hole can be filled.
            self.note_damaged(&missing);
        }
        self.worker.unopened.note_damaged();
    }

    /// Reports a recovered batch whose leader epoch is above `issued`. May wait for the disk.
    pub(crate) fn reject_unissued_epoch(&self, issued: LeaderEpoch) {
        let rejected = self.writer().reject_unissued_epoch(issued);
        match rejected {
            Ok(None) => {}
            Ok(Some(EpochStart { epoch, start_offset })) => self.found_damaged(&format!(
                "records are corrupt on disk: the batch at offset {start_offset} has the leader epoch {epoch}, which was never issued"
            )),
            Err(error) => self.found_damaged(&format!("a leader epoch that was never issued cannot be removed: {error}")),
        }
    }

    /// As [`Partition::found_damaged`], where somebody else says why; whether it is news.
    pub(crate) fn note_damaged(&self, reason: &str) -> bool {
        self.damage_state.damage.lock().get_or_insert_with(|| reason.into());
        let is_news = !self.damage_state.is_damaged.swap(true, Ordering::AcqRel);
        self.worker.unopened.note_damaged();
        is_news
    }

    /// Whether the log has records that are damaged.
    pub(crate) fn is_damaged(&self) -> bool {
        self.damage_state.is_damaged.load(Ordering::Acquire)
            || self.reader().is_some_and(|reader| reader.missing_offsets().is_some())
    }

    /// What is damaged in the log.
    pub(crate) fn damage(&self) -> Option<Box<str>> {
        let missing = self.reader().and_then(|reader| reader.missing_offsets());
        missing
            .map(|offsets| ReadError::Missing { offsets }.to_string().into())
            .or_else(|| self.damage_state.damage.lock().clone())
    }

    /// Nothing is left of the damage that was reported, but perhaps holes.
    pub(crate) fn is_repaired(&self) {
        *self.damage_state.damage.lock() = None;
        self.damage_state.has_surveyed_all.store(false, Ordering::Release);
        self.damage_state.is_damaged.store(false, Ordering::Release);
    }

    /// Whether there is damage other than holes.
    pub(crate) fn has_reported_damage(&self) -> bool {
        self.damage_state.is_damaged.load(Ordering::Acquire)
    }

    pub(crate) fn has_isolated_damage(&self, now: Monotonic) {
        self.note_repair(now);
        self.is_repaired();
    }

    pub(crate) fn note_repair(&self, now: Monotonic) {
        *self.damage_state.repaired_at.lock() = Some(now);
    }

    pub(crate) fn was_repaired_within(&self, now: Monotonic, period: Duration) -> bool {
        self.damage_state.repaired_at.lock().is_some_and(|repaired| now.since(repaired) < period)
    }

    pub(crate) fn has_surveyed_all(&self) -> bool {
        self.damage_state.has_surveyed_all.load(Ordering::Acquire)
    }

    pub(crate) fn set_surveyed_all(&self) {
        self.damage_state.has_surveyed_all.store(true, Ordering::Release);
    }

    /// Whether this follower sends no Fetch: in sync, it could be elected with the empty log that it is about to have.
    pub(crate) fn awaits_copy(&self) -> bool {
        // From the reset on, the replica itself holds its Fetch back.
        (self.damage_state.awaits_copy.load(Ordering::SeqCst) && self.is_damaged()) || self.is_installing()
    }

    /// Whether the log is shorter than the staged copy that is being appended to it.
    pub(crate) fn is_installing(&self) -> bool {
        self.damage_state.is_installing.load(Ordering::SeqCst)
    }

    pub(crate) fn set_installing(&self, is_installing: bool) {
        self.damage_state.is_installing.store(is_installing, Ordering::SeqCst);
    }

    pub(crate) fn set_awaits_copy(&self, awaits_copy: bool) {
        self.damage_state.awaits_copy.store(awaits_copy, Ordering::SeqCst);
    }

    /// Waits until nothing else repairs the log.
    pub(crate) async fn turn_to_repair(&self) -> SemaphorePermit<'_> {
        self.damage_state.turn.acquire().await.expect("the semaphore is never closed")
    }

    pub(crate) fn repair_obstacles(&self) -> Vec<String> {
        self.damage_state.obstacles.lock().clone()
    }

    pub(crate) fn set_repair_obstacles(&self, obstacles: Vec<String>) {
        *self.damage_state.obstacles.lock() = obstacles;
    }

    /// Whether compaction may have removed records at or behind `offset`. A replica that copied a compacted log has only its horizon.
    pub(crate) fn has_cleaned(&self, log_dirs: &LogDirs, offset: Offset) -> bool {
        log_dirs.first_dirty(self) > offset || self.reader().is_some_and(|reader| reader.tombstone_horizon() > offset)
    }
}
