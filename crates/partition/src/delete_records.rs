//! Deleted records stay deleted on every replica.
//!
//! DeleteRecords: the leader validates the offset, checkpoints it and advances its log start. Followers learn it from their next fetch
//! response, checkpoint it and report it in their next fetch. Then the client gets its response (KIP-107).

use std::sync::atomic::Ordering;

use stream_log::{Log, LogError};
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, Offset};

use crate::replica::Replica;

impl<Token> Replica<Token> {
    /// Where this leader's log will start after DeleteRecords up to `wanted`; -1 means the high watermark.
    ///
    /// # Errors
    /// The error code for the client. LEADER_NOT_AVAILABLE while a new leader does not know whether the offset is committed.
    pub fn deletion_offset(&self, log: &Log, wanted: i64) -> Result<Offset, ErrorCode> {
        self.check_leader_epoch(LeaderEpoch::NONE)?;
        let (is_settled, reader) = (self.is_settled(), log.reader());
        match start_without(log, wanted) {
            Ok(_) if !is_settled && wanted == -1 => Err(ErrorCode::LeaderNotAvailable),
            Err(ErrorCode::OffsetOutOfRange) if !is_settled && (0..=reader.log_end().get()).contains(&wanted) => {
                Err(ErrorCode::LeaderNotAvailable)
            }
            result => result,
        }
    }

    /// Whether the DeleteRecords that moved the log start to `start` may be acknowledged. Check again after effects with `has_news`.
    ///
    /// # Errors
    /// When this replica no longer leads.
    pub fn is_deletion_replicated(&self, start: Offset) -> Result<bool, ErrorCode> {
        if self.is_deleted() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let mut state = self.state.lock();
        let leader = state.leader().ok_or(ErrorCode::NotLeaderOrFollower)?;
        leader.set_log_start(start);
        Ok(leader.is_log_start_replicated(start))
    }

    /// Whether [`crate::LogDirs::save_log_starts`] is due before this follower's next fetch.
    pub fn has_unsaved_log_start(&self) -> bool {
        self.reader().is_some_and(|reader| reader.log_start() != self.saved_log_start())
    }

    /// Compaction keeps the tombstones from this offset on, because a follower is about to copy them.
    pub fn tombstone_removal_limit(&self, now: Monotonic) -> Offset {
        let slowest = self.state.lock().leader().and_then(|leader| leader.slowest_fetch_offset(now));
        slowest.unwrap_or(Offset(i64::MAX))
    }

    pub(crate) fn saved_log_start(&self) -> Offset {
        Offset(self.saved_log_start.load(Ordering::Acquire))
    }

    pub(crate) fn set_saved_log_start(&self, start: Offset) {
        self.saved_log_start.store(start.get(), Ordering::Release);
    }
}

fn start_without(log: &Log, wanted: i64) -> Result<Offset, ErrorCode> {
    if !log.config().delete {
        return Err(ErrorCode::PolicyViolation);
    }
    let offset = match wanted {
        -1 => log.reader().high_watermark(),
        0.. => Offset(wanted),
        _ => return Err(ErrorCode::OffsetOutOfRange),
    };
    log.start_without(offset).map_err(|error| match error {
        LogError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        _ => ErrorCode::KafkaStorageError,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use stream_disk::memory::MemoryDisk;
    use stream_log::LogConfig;
    use stream_types::{Uuid, WallMillis};

    use super::*;

    fn empty_log(delete: bool) -> Log {
        let config = LogConfig {
            segment_bytes_max: 1 << 20,
            segment_ms: i64::MAX,
            segment_jitter_ms: 0,
            segment_index_bytes_max: 1 << 20,
            index_interval_bytes: 4096,
            delete,
            compact: !delete,
            retention_ms: None,
            retention_grace_ms: 0,
            retention_bytes: None,
            local_retention: None,
            delete_retention_ms: 0,
            producer_id_expiration_ms: i64::MAX,
            tail_cache_bytes_max: 0,
            disk_reserve_bytes: 0,
            closed_aborts_max: stream_log::CLOSED_ABORTS_MAX,
        };
        let disk = Arc::new(MemoryDisk::new(1));
        Log::create(disk, "/t-0".as_ref(), Uuid([1; 16]), config, WallMillis(0)).expect("an empty disk takes a log")
    }

    #[test]
    fn only_what_is_committed_can_be_deleted() {
        let log = empty_log(true);
        assert_eq!(start_without(&log, -1), Ok(Offset(0)));
        assert_eq!(start_without(&log, 0), Ok(Offset(0)));
        assert_eq!(start_without(&log, 1), Err(ErrorCode::OffsetOutOfRange));
        assert_eq!(start_without(&log, -2), Err(ErrorCode::OffsetOutOfRange));
    }

    #[test]
    fn a_topic_that_is_only_compacted_keeps_its_records() {
        assert_eq!(start_without(&empty_log(false), -1), Err(ErrorCode::PolicyViolation));
    }
}
