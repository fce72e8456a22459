//! When a snapshot of the metadata is written: after so many entries or bytes, or after some time.

use std::time::Duration;

use stream_metadata::encode_entry;
use stream_quorum::CommittedEntry;
use stream_types::Monotonic;

use crate::QuorumController;

/// The pause after a snapshot that could not be written, such as on a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// Kafka's limits on what a snapshot does not contain yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotLimits {
    /// `metadata.log.max.record.bytes.between.snapshots`
    pub bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`; `None` for no limit.
    pub interval: Option<Duration>,
}

#[derive(Debug)]
pub(crate) struct Snapshots {
    entries_max: u64,
    limits: SnapshotLimits,
    /// Raft index of the newest snapshot.
    index: u64,
    /// The size of the records after it, and when the first of them was applied.
    bytes: u64,
    since: Option<Monotonic>,
    retry_at: Monotonic,
}

impl Snapshots {
    pub(crate) fn new(entries_max: u64) -> Snapshots {
        let limits = SnapshotLimits { bytes: u64::MAX, interval: None };
        Snapshots { entries_max, limits, index: 0, bytes: 0, since: None, retry_at: Monotonic::default() }
    }

    /// There is a snapshot up to `index`.
    pub(crate) fn reset(&mut self, index: u64) {
        (self.index, self.bytes, self.since) = (index, 0, None);
    }

    pub(crate) fn count(&mut self, now: Monotonic, entry: &CommittedEntry) {
        self.bytes += entry.data.len() as u64;
        self.since.get_or_insert(now);
    }

    /// When the time limit makes the next one due.
    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        Some(self.since?.plus(self.limits.interval?).max(self.retry_at))
    }

    fn is_due(&self, now: Monotonic, committed_index: u64) -> bool {
        let is_large = committed_index >= self.index + self.entries_max || self.bytes >= self.limits.bytes;
        is_large && now >= self.retry_at || self.deadline().is_some_and(|deadline| now >= deadline)
    }
}

impl<Token> QuorumController<Token> {
    /// Without these, only the number of entries counts.
    #[must_use]
    pub fn with_snapshot_limits(mut self, limits: SnapshotLimits) -> QuorumController<Token> {
        self.snapshots.limits = limits;
        self
    }

    pub(crate) fn snapshot_if_due(&mut self, now: Monotonic, is_wanted: bool) -> Option<Result<(), String>> {
        if !is_wanted && !self.snapshots.is_due(now, self.committed_index) {
            return None;
        }
        let written = encode_entry(self.committed.records())
            .map_err(|error| error.to_string())
            .and_then(|data| self.node.snapshot(self.committed_index, data).map_err(|error| error.to_string()));
        match written {
            Ok(()) => self.snapshots.reset(self.committed_index),
            Err(_) => self.snapshots.retry_at = now.plus(RETRY_AFTER),
        }
        Some(written)
    }
}
