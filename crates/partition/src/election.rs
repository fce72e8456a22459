//! What replicas do after an election by log comparison, whose winner may differ from the others at both ends of its log.

use stream_log::{EpochStart, Log, LogError};
use stream_replication::FetchPosition;
use stream_types::{LeaderEpoch, NodeId, Offset};

use crate::replica::Writer;
use crate::role::{ReplicaState, Role, end_of};

impl<Token> Writer<'_, Token> {
    /// See [`Log::reject_unissued_epoch`]. Call it with current metadata, before the log is reported for an election.
    /// A log that is not open yet is checked when it opens.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn reject_unissued_epoch(&mut self, issued: LeaderEpoch) -> Result<Option<EpochStart>, LogError> {
        let Some(log) = self.log.as_mut() else {
            self.replica.state.lock().issued_epoch = Some(issued);
            return Ok(None);
        };

        let rejected = log.reject_unissued_epoch(issued);
        if let Role::Following(follower) = &mut self.replica.state.lock().role
            && !matches!(rejected, Ok(None))
        {
            follower.truncated(end_of(&log.reader()));
        }
        rejected
    }
}

impl<Token> ReplicaState<Token> {
    /// Before `node` leads, it deletes the records that were deleted while it was away. The metadata keeps the offset over a crash.
    pub(crate) fn apply_missed_deletion(&self, node: NodeId, log: &mut Log) {
        let Some(election) = self.assignment.election.filter(|_| self.assignment.leader == Some(node)) else { return };
        let (reader, start) = (log.reader(), election.log_start);
        if start <= reader.log_start() || start > reader.log_end() {
            return;
        }
        // A log that was lost since then has other records at these offsets.
        if reader.epoch_of(Offset(start.get() - 1)) < Some(election.leader_epoch) {
            reader.set_high_watermark(start.max(reader.high_watermark()));
            // Fails only for an offline log, which serves no records.
            let _ = log.advance_log_start(start);
        }
    }

    /// A follower sets aside the records of earlier epochs that it truncates.
    pub(crate) fn election_epoch(&self) -> LeaderEpoch {
        self.assignment.election.map_or(LeaderEpoch::NONE, |election| election.leader_epoch)
    }

    /// Whether a follower's empty log has to begin again at this leader's `log_start`. Its own start may date from before the election,
    /// and would hide records if it became the leader. A follower whose log end the leader or the controller counts on keeps it.
    pub(crate) fn must_restart(&mut self, follower: NodeId, position: FetchPosition, log_start: Offset) -> bool {
        let is_empty = position.log_start >= position.fetch_offset || position.last_fetched_epoch == LeaderEpoch::NONE;
        is_empty
            && position.fetch_offset > log_start
            && self.assignment.election.is_some_and(|election| position.last_fetched_epoch < election.leader_epoch)
            && !self.is_in_sync(follower)
            && !self.assignment.eligible.contains(&follower)
            && self.leader().and_then(|leader| leader.follower(follower)).is_some_and(|known| known.log_end.is_none())
    }
}
