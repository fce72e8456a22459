//! Records that the disk has changed. A Fetch verifies every file range that is not both cached and trusted
//! ([`stream_log::disk::TrustedRanges`]); a damaged log is replicated again from another replica (`node/repair`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_log::disk::DiskFile;
use stream_log::{EmptyControlBatches, RangeError, ReadError};
use stream_partition::FollowError;
use stream_types::{Monotonic, Offset};

use super::partition::Partition;

/// Why a leader cannot be followed is said again after this time, if it is still the same.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// What is thought of a partition's files.
#[derive(Debug, Default)]
pub(super) struct DamageState {
    is_damaged: AtomicBool,
    /// The first damage that was found.
    damage: Mutex<Option<Box<str>>>,
    /// Why the leader could not be followed, and when that was said.
    last_replication_error: Mutex<Option<(String, Monotonic)>>,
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
            Ok(_) => self.found_damaged("a log file has become shorter"),
            Err(error) => self.found_damaged(&error.to_string()),
        }
        // Where no other broker has the records, the client gets the batches before the damage, and finds that by its checksum.
        let is_visible = !matches!(checked, Err(RangeError::Unreadable(_) | RangeError::WrongOffset { .. }));
        (is_visible && self.leads_alone()).then(Vec::new)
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
                "{reason}; if another replica is in sync, the log is replicated from it");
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
    pub(super) fn report_missing(&self, log: Option<&mut stream_log::Log>) {
        if let Some(offsets) = log.and_then(|log| log.reader().missing_offsets()) {
            tracing::error!(partition = %self.id,
                "{}; if another replica is in sync, the log is replicated from it", ReadError::Missing { offsets });
            self.worker.unopened.note_damaged();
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

    /// The log was emptied, or has opened after all.
    pub(super) fn is_repaired(&self) {
        *self.damage_state.damage.lock() = None;
        self.damage_state.is_damaged.store(false, Ordering::Release);
    }
}
