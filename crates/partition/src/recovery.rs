//! What the phase of a recovery means for a replica's role, and when a follower may truncate committed records.

use stream_log::{LogError, LogReader, SetAsideReason};
use stream_replication::{Phase, RecoveryState};
use stream_types::recovery::AcceptedLoss;
use stream_types::{LeaderEpoch, Monotonic, Now, Offset};

use crate::replica::{Effects, Replica, Writer};
use crate::role::{ReplicaState, Role, end_of};

impl<Token> ReplicaState<Token> {
    pub(crate) fn pauses_fetch(&self) -> bool {
        self.recovery.phase().pauses_fetch() || self.due_loss().is_some()
    }

    fn due_loss(&self) -> Option<AcceptedLoss> {
        self.assignment.truncation.accepted_loss.filter(|loss| Some(*loss) != self.applied_loss)
    }

    /// Another leader may have the records, or a cause may have been recorded.
    pub(crate) fn end_outdated_divergence(&mut self) {
        if let diverged @ Phase::Diverged { leader_epoch, .. } = self.recovery.phase()
            && leader_epoch != self.assignment.leader_epoch
        {
            self.recovery.advance(diverged, Phase::Serving);
        }
    }

    /// Whether a follower may truncate its log to `offset`. Otherwise it has diverged.
    pub(crate) fn may_truncate(&mut self, log: &LogReader, offset: Offset, leader_start: Offset) -> bool {
        let (leader_epoch, last_epoch) = (self.assignment.leader_epoch, log.latest_epoch());

        // The high watermark is never below the local start. That proves nothing if the tier has another history there,
        // which is so when the segment with this replica's uncommitted records is lost.
        let start = if log.agrees_with_remote() { log.log_start() } else { log.local_start() };
        let offset = offset.max(leader_start).max(start);

        let has_cause = self.assignment.truncation.permitted_before.is_none_or(|end| last_epoch < Some(end));
        // Only restored metadata is behind a log. The epochs of a damaged log may be wrong.
        let is_untrusted =
            last_epoch > Some(leader_epoch) || self.recovery.reported().is_some() || log.missing_offsets().is_some();
        if offset >= log.high_watermark() || has_cause || is_untrusted {
            return true;
        }
        self.recovery.advance(Phase::Serving, Phase::Diverged { offset, leader_epoch });
        false
    }
}

impl<Token> Replica<Token> {
    /// Reads or changes what is known of the log's damage. A phase that delays leadership begins and ends by [`Writer::advance`].
    pub fn recovery<T>(&self, work: impl FnOnce(&mut RecoveryState) -> T) -> T {
        work(&mut self.state.lock().recovery)
    }

    /// What the replica waits for.
    pub fn phase(&self) -> Phase {
        self.state.lock().recovery.phase()
    }

    /// Whether this follower sends no Fetch until its recovery has made a step.
    pub fn pauses_fetch(&self) -> bool {
        self.state.lock().pauses_fetch()
    }

    /// The loss for which [`Writer::truncate_accepted`] is due.
    pub fn due_loss(&self) -> Option<AcceptedLoss> {
        self.state.lock().due_loss()
    }

    /// Whether the operator knows that committed records of a log with this last epoch are lost.
    pub fn is_loss_accepted(&self, last_epoch: Option<LeaderEpoch>) -> bool {
        last_epoch < self.state.lock().assignment.truncation.accepted_before
    }

    /// Whether no other broker holds the partition.
    pub fn is_sole_replica(&self) -> bool {
        self.state.lock().assignment.replicas.len() == 1
    }
}

impl<Token> Writer<'_, Token> {
    /// As [`RecoveryState::advance`], and takes up the role that the new phase allows.
    pub fn advance(&mut self, now: Monotonic, expected: Phase, next: Phase) -> Option<Effects<Token>> {
        let assignment = {
            let mut state = self.replica.state.lock();
            state.recovery.advance(expected, next).then(|| state.assignment.clone())?
        };
        Some(self.assign(now, assignment))
    }

    /// Sets a follower's records from `offset` on aside, because the operator has given them up. That settles `loss`, and a divergence.
    /// Returns whether it was possible now. `first_dirty` and `note_end` are as for [`Writer::follow`].
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn truncate_accepted(
        &mut self,
        now: Now,
        (offset, loss): (Offset, Option<AcceptedLoss>),
        first_dirty: Offset,
        note_end: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<bool, LogError> {
        let replica = self.replica;
        // Without a leader this log may still be the best one.
        let Some(log) = self.log.as_mut().filter(|log| replica.is_following() && !log.is_syncing()) else {
            return Ok(false);
        };
        let reader = log.reader();
        if offset < first_dirty.max(log.compaction_limit()).min(reader.log_end()) {
            // The records that go have replaced earlier values here, which the leader still serves.
            let (start, reason) = (reader.log_start(), Some(SetAsideReason::Committed));
            replica.reset_log(log, |log| log.reset(start, reason, now.wall, note_end))?;
        } else {
            let offset = offset.max(reader.log_start());
            log.truncate_after_election(offset, Offset::ZERO, LeaderEpoch(i32::MAX), now.wall, note_end)?;
        }
        let mut state = replica.state.lock();
        let Role::Following(follower) = &mut state.role else { unreachable!("roles change under the log's lock") };
        follower.truncated(end_of(&reader));
        state.applied_loss = loss.or(state.applied_loss);
        if let diverged @ Phase::Diverged { .. } = state.recovery.phase() {
            state.recovery.advance(diverged, Phase::Serving);
        }
        Ok(true)
    }
}
