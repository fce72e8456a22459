//! What the uploader sees of a partition, and the rules that follow from it: which segments are due, expired or
//! diverged.

use stream_log::{EpochStart, LogReader, ReadError, SegmentInfo};
use stream_types::{LeaderEpoch, Offset, TieredRange, WallMillis, planted};

use super::{Manifest, OldestBackup};

/// What the cluster's metadata says about a partition. `None` means no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TierPolicy {
    /// The committed manifest.
    pub committed: Option<TieredRange>,
    /// The sequence number of the last commit, also of one that disabled tiering.
    pub sequence: i64,
    /// `remote.storage.enable` without `remote.log.copy.disable`.
    pub is_copy_enabled: bool,
    /// `remote.copy.lag.ms`.
    pub copy_lag_ms: Option<i64>,
    /// `remote.copy.lag.bytes`.
    pub copy_lag_bytes: Option<u64>,
    /// `retention.ms`.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`.
    pub retention_bytes: Option<u64>,
    /// The first offset that is not archived yet. [`Uploader::hold_from`](super::Uploader::hold_from) lowers it.
    pub archive_limit: Option<Offset>,
    /// The backups that this broker has completed; `None` if it takes none.
    pub backups: Option<u64>,
    /// `None` if no backups are kept for a time.
    pub oldest_backup: Option<OldestBackup>,
}

/// The policy, and the leader's log at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionView {
    /// The metadata.
    pub policy: TierPolicy,
    /// The start of both tiers.
    pub log_start: Offset,
    /// The first local offset.
    pub local_start: Offset,
    /// The offset of the next record.
    pub log_end: Offset,
    /// The size of all local segments.
    pub local_bytes: u64,
    /// The closed local segments below the last stable offset.
    pub closed: Vec<SegmentInfo>,
    /// The leader epochs from the log start on.
    pub epochs: Vec<EpochStart>,
}

impl PartitionView {
    /// Looks at the log. May block on the disk.
    pub fn of(log: &LogReader, policy: TierPolicy) -> Result<PartitionView, ReadError> {
        // The size comes second, so that it cannot count an uploaded segment that the list lacks.
        let closed = log.closed_segments(Offset::ZERO)?;
        Ok(PartitionView {
            policy,
            local_bytes: log.size().bytes,
            closed,
            epochs: log.epochs(),
            log_start: log.log_start(),
            local_start: log.local_start(),
            log_end: log.log_end(),
        })
    }

    /// The closed segments that end above `from` and have waited for the copy lag.
    pub(super) fn due_segments(&self, now: WallMillis, from: Offset) -> Vec<SegmentInfo> {
        let TierPolicy { is_copy_enabled, copy_lag_ms, copy_lag_bytes, .. } = self.policy;
        let mut newer_bytes = self.local_bytes;
        let mut due = Vec::new();

        for segment in &self.closed {
            newer_bytes = newer_bytes.saturating_sub(segment.size);
            if segment.end <= from.max(self.local_start) {
                continue;
            }

            // A timestamp far in the future must not hold back the segments after it.
            let age = now.0.saturating_sub(segment.max_timestamp);
            let is_old = copy_lag_ms.is_some_and(|lag| age.saturating_abs() >= lag);
            let is_far = copy_lag_bytes.is_some_and(|lag| newer_bytes >= lag);

            // Segments are uploaded in order, so the first one that is not due holds back the rest.
            let has_no_lag = copy_lag_ms.is_none() && copy_lag_bytes.is_none();
            if !is_copy_enabled || !(is_old || is_far || has_no_lag) {
                break;
            }
            due.push(*segment);
        }
        due
    }

    /// Where the manifest starts after total retention and DeleteRecords; `None` if it keeps every segment.
    pub(super) fn retained_start(&self, now: WallMillis, manifest: &Manifest) -> Option<Offset> {
        let TierPolicy { retention_ms, retention_bytes, archive_limit, .. } = self.policy;
        let mut bytes = manifest.range().bytes.saturating_add(self.local_bytes_above(manifest.end));
        let mut start = None;

        for segment in manifest.segments() {
            // Subtracted first: a segment is excess only if the log still has `retention.bytes` without it.
            bytes = bytes.saturating_sub(segment.size);
            let is_old = retention_ms.is_some_and(|limit| now.0.saturating_sub(segment.retention_timestamp) > limit);
            let is_excess = retention_bytes.is_some_and(|limit| bytes >= limit);
            let is_archived = archive_limit.is_none_or(|limit| segment.end <= limit)
                || planted::is("tiered-retention-ignores-the-archive");

            if segment.end > self.log_start && !((is_old || is_excess) && is_archived) {
                // DeleteRecords may have passed offsets that were never committed. Their failed uploads are garbage
                // too.
                return if segment.id.base <= self.log_start { start.map(|_| segment.id.base) } else { start };
            }
            start = Some(segment.end);
        }
        start
    }

    /// The offset from which the manifest has other records than this log, as after an unclean election. Never below
    /// the local start: there the store has the only copy.
    pub(super) fn divergence(&self, manifest: &Manifest) -> Option<Offset> {
        let agrees = |end: Offset, epoch: LeaderEpoch| {
            end <= self.local_start || (end <= self.log_end && self.epoch_before(end) == epoch)
        };
        if agrees(manifest.end, manifest.last_epoch) {
            return None;
        }

        let common = manifest.segments().rev().find(|segment| agrees(segment.end, segment.last_epoch));
        Some(common.map_or(Offset::ZERO, |segment| segment.end).max(self.local_start))
    }

    /// Whether this log was recreated after the manifest's records were written, as on a replaced disk.
    pub(super) fn has_no_history_of(&self, manifest: &Manifest) -> bool {
        let first = self.epochs.first().filter(|first| first.start_offset < self.log_end);
        !manifest.is_empty() && first.is_none_or(|first| first.epoch > manifest.last_epoch)
    }

    /// The epoch that wrote the record before `offset`.
    pub(super) fn epoch_before(&self, offset: Offset) -> LeaderEpoch {
        let entry = self.epochs.iter().rfind(|entry| entry.start_offset < offset);
        entry.map_or(LeaderEpoch::NONE, |entry| entry.epoch)
    }

    /// Leaves out a segment that is partly below `offset`: retention may keep too much, never too little.
    fn local_bytes_above(&self, offset: Offset) -> u64 {
        if self.closed.last().map_or(self.local_start, |last| last.end) < offset {
            return 0;
        }
        let below = self.closed.iter().filter(|segment| segment.base < offset).map(|segment| segment.size);
        self.local_bytes.saturating_sub(below.sum())
    }
}
