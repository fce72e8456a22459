//! Records that the disk has changed. A Fetch verifies every file range that is not both cached and trusted
//! ([`stream_disk::TrustedRanges`]); `recovery` fetches what is damaged from another copy.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use stream_disk::DiskFile;
use stream_log::{EmptyControlBatches, EpochStart, Log, ReadError, SetAsideReason};
use stream_partition::FollowError;
use stream_replication::{Phase, RecoveryState};
use stream_types::{LeaderEpoch, Monotonic, Offset};
use tokio::sync::SemaphorePermit;

use super::log_dirs::LogDirs;
use super::partition::Partition;

/// Why a leader cannot be followed is said again after this time, if it is still the same.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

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
        let mut said = self.last_replication_error.lock();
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

    /// Reports a read that has failed. Missing offsets were reported when the log was opened.
    pub(crate) fn read_failed(&self, error: &ReadError) {
        self.note_unreadable(error);
        if error.is_damage() && !matches!(error, ReadError::Missing { .. }) {
            self.found_damaged(&error.to_string());
        }
    }

    /// Reports the offsets that a log lacks which was just opened. That damage ends when the log start passes them.
    pub(super) fn report_missing(&self) {
        // A log that waits for its first sync has no published reader yet.
        let Some(reader) = self.writer().log().map(|log| log.reader()) else { return };
        if reader.lacks_tiered_state() {
            self.schedule_recovery();
        }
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
            Ok(Some(start)) => self.report_unissued_epoch(start),
            Err(error) => {
                self.found_damaged(&format!("a leader epoch that was never issued cannot be removed: {error}"))
            }
        }
    }

    pub(super) fn report_unissued_epoch(&self, EpochStart { epoch, start_offset }: EpochStart) {
        self.found_damaged(&format!(
            "records are corrupt on disk: the batch at offset {start_offset} has the leader epoch {epoch}, \
             which was never issued"
        ));
    }

    /// As [`Partition::found_damaged`], where somebody else says why; whether it is news.
    pub(crate) fn note_damaged(&self, reason: &str) -> bool {
        let is_news = self.recovery(|state| state.report(reason));
        self.schedule_recovery();
        is_news
    }

    /// Has `recovery` look at this partition soon.
    pub(crate) fn schedule_recovery(&self) {
        self.worker.unopened.note_damaged();
    }

    /// Whether the log has records that are damaged.
    pub(crate) fn is_damaged(&self) -> bool {
        self.has_reported_damage() || self.reader().is_some_and(|reader| reader.missing_offsets().is_some())
    }

    /// Whether the log waits for the producers or the leader epochs of its tiered records.
    pub(crate) fn lacks_tiered_state(&self) -> bool {
        self.reader().is_some_and(|reader| reader.lacks_tiered_state())
    }

    /// Has `recovery` fetch what the log lacks. A truncation, an election, an upload and the tier's range may each
    /// reveal that.
    pub(crate) fn request_recovery(&self) {
        if self.lacks_tiered_state() || self.reader().is_some_and(|reader| reader.missing_offsets().is_some()) {
            self.schedule_recovery();
        }
    }

    /// Whether there is damage other than holes.
    pub(crate) fn has_reported_damage(&self) -> bool {
        self.recovery(|state| state.reported().is_some())
    }

    /// Whether the log is known to lack records, also beyond its end.
    pub(crate) fn has_proven_damage(&self) -> bool {
        self.is_damaged() || self.recovery(|state| state.lacks_tail)
    }

    /// What is damaged in the log.
    pub(crate) fn damage(&self) -> Option<Box<str>> {
        let missing = self.reader().and_then(|reader| reader.missing_offsets());
        missing
            .map(|offsets| ReadError::Missing { offsets }.to_string().into())
            .or_else(|| self.recovery(|state| state.reported().map(Box::from)))
    }

    /// Nothing is left of the damage that was reported, but perhaps holes.
    pub(crate) fn clear_damage_report(&self) {
        self.recovery(RecoveryState::clear_report);
    }

    /// Changes the phase, and the role with it; whether it was the `expected` one. May wait for the disk.
    pub(crate) fn advance(self: &Arc<Self>, now: Monotonic, expected: Phase, next: Phase) -> bool {
        let Some(effects) = self.writer().advance(now, expected, next) else { return false };
        self.after_assignment(effects);
        // A coordinator waits for its log to lead.
        self.fetch_waiters.wake_all();
        true
    }

    /// Waits until nothing else repairs the log.
    pub(crate) async fn turn_to_repair(&self) -> SemaphorePermit<'_> {
        self.repair_turn.acquire().await.expect("the semaphore is never closed")
    }

    /// Logs what the log has set aside, at the operator's request or as a damaged copy.
    pub(crate) fn report_set_aside(&self, log: Option<&mut Log>) {
        self.report_set_aside_unasked(log, Offset::ZERO);
    }

    /// The same, and marks the records below `committed_end`: they are a problem until a log has them. Whether there are any.
    pub(super) fn report_set_aside_unasked(&self, log: Option<&mut Log>, committed_end: Offset) -> bool {
        let Some(log) = log else { return false };
        let mut has_committed = false;
        for set_aside in log.take_set_aside() {
            // A mirror has a long unsynced tail while it catches up, and has acknowledged none of it to a producer.
            // The copy stays all the same, because the source may have been lost too.
            if set_aside.reason == SetAsideReason::Recovery && set_aside.offset >= committed_end && self.is_mirror() {
                tracing::warn!(
                    partition = %self.id,
                    "after a crash, the records from offset {} on are set aside in {}; the mirror copies them again",
                    set_aside.offset,
                    set_aside.dir.display()
                );
                continue;
            }

            tracing::error!(partition = %self.id, "{set_aside}");
            if set_aside.reason == SetAsideReason::Damaged {
                self.damaged_copies.lock().push(set_aside.dir.clone());
            }

            let is_lost = matches!(set_aside.reason, SetAsideReason::Committed | SetAsideReason::Recovery);
            if is_lost && set_aside.offset < committed_end {
                has_committed = true;
                if let Err(error) = log.reader().mark_committed(&set_aside, committed_end) {
                    tracing::error!(partition = %self.id, "these records are reported only as a note: {error}");
                }
            }
        }
        has_committed
    }

    /// The directories of the damaged bytes that were set aside since the last call.
    pub(crate) fn take_damaged_copies(&self) -> Vec<PathBuf> {
        std::mem::take(&mut self.damaged_copies.lock())
    }

    /// Whether compaction may have removed records at or behind `offset`. A replica that copied a compacted log has only its horizon.
    pub(crate) fn has_cleaned(&self, log_dirs: &LogDirs, offset: Offset) -> bool {
        log_dirs.first_dirty(self) > offset || self.reader().is_some_and(|reader| reader.tombstone_horizon() > offset)
    }
}
