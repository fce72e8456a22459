//! A consumer that names the epoch of its last record learns whether the log has diverged from what it read (KIP-595).

use stream_replication::{EpochEnd, diverging};
use stream_types::{ErrorCode, LeaderEpoch, Offset};

use super::PartitionFetch;

impl PartitionFetch {
    /// Only the leader compares: a follower may merely be behind. The read reports a wrong leader epoch.
    pub(super) fn check_last_fetched_epoch(&mut self) {
        let request = &self.requested.partition;
        let (last_epoch, offset) = (LeaderEpoch(request.last_fetched_epoch), Offset(request.fetch_offset));
        let Some(partition) = self.partition.as_ref().ok().filter(|_| last_epoch.get() >= 0) else { return };
        let Ok(reader) = partition.online_reader() else { return };
        let end = partition.end_of_epoch(last_epoch);
        // After the lookup, which finds nothing if the leadership has just ended.
        if partition.check_leader_epoch(LeaderEpoch(request.current_leader_epoch)).is_err()
            || offset < reader.log_start()
        {
            return;
        }
        match end {
            Some((epoch, end_offset)) => {
                self.diverging = diverging(last_epoch, offset, Some(EpochEnd { epoch, end_offset }))
            }
            None if last_epoch > partition.leader_epoch() => self.partition = Err(ErrorCode::OffsetOutOfRange),
            None => {}
        }
    }
}
