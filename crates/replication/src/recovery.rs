//! How far a replica is in getting lost records back.
//!
//! ```text
//! Serving -> AwaitsBackup -> Restoring     a sole replica: it does not lead
//! Serving -> AwaitsCopy  <-> Installing    a damaged follower: it does not fetch
//! Serving -> Diverged                      a follower with more than its leader: it does not fetch
//! ```
//! Every phase can end in `Serving`. A replica whose holes are filled range by range stays in that, and keeps its role.

use std::time::Duration;

use stream_types::{LeaderEpoch, Monotonic, Offset};

/// What a replica waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Phase {
    /// Nothing.
    #[default]
    Serving,
    /// The comparison of its log with the backup.
    AwaitsBackup,
    /// The records that the backup has beyond its log, and the outcome of their transactions.
    Restoring,
    /// The moment to replace its log by the leader's. In sync, it could be elected with the empty log that it is about to have.
    AwaitsCopy,
    /// The rest of a staged copy.
    Installing,
    /// Another leader, or the operator. This one lacks committed records, and the metadata has no cause for that.
    Diverged {
        /// The first of them.
        offset: Offset,
        /// The epoch of that leader.
        leader_epoch: LeaderEpoch,
    },
}

impl Phase {
    /// Whether a replica that is elected has to wait before it leads.
    pub fn delays_leadership(self) -> bool {
        matches!(self, Phase::AwaitsBackup | Phase::Restoring)
    }

    /// Whether a follower sends no Fetch.
    pub fn pauses_fetch(self) -> bool {
        matches!(self, Phase::AwaitsCopy | Phase::Installing | Phase::Diverged { .. })
    }

    fn may_become(self, next: Phase) -> bool {
        match next {
            Phase::Serving => self != Phase::Serving,
            Phase::AwaitsBackup | Phase::Diverged { .. } => self == Phase::Serving,
            Phase::Restoring => self == Phase::AwaitsBackup,
            Phase::AwaitsCopy => matches!(self, Phase::Serving | Phase::Installing),
            Phase::Installing => self == Phase::AwaitsCopy,
        }
    }
}

/// The phase of a replica, and what is known of its damage.
#[derive(Debug, Default)]
pub struct RecoveryState {
    phase: Phase,
    /// Damage that has not become a hole of the log yet.
    report: Option<Report>,
    /// When a repair last replaced segments.
    repaired_at: Option<Monotonic>,
    /// Opening the log has shown that it lacks records at its end. Holds until it serves.
    pub lacks_tail: bool,
    /// Records were given up since the damage was found.
    pub has_loss: bool,
    /// Why the last attempt to get them back was not conclusive.
    pub obstacles: Vec<String>,
}

#[derive(Debug)]
struct Report {
    reason: Box<str>,
    /// The whole log was read for it.
    is_surveyed: bool,
}

impl RecoveryState {
    /// What the replica waits for.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Enters `next`, unless the phase is no longer `expected`; whether it did.
    pub fn advance(&mut self, expected: Phase, next: Phase) -> bool {
        assert!(expected.may_become(next), "a replica does not go from {expected:?} to {next:?}");
        if self.phase != expected {
            return false;
        }
        self.phase = next;
        self.lacks_tail &= next != Phase::Serving;
        true
    }

    /// Notes damage; whether it is news. The first reason stays.
    pub fn report(&mut self, reason: &str) -> bool {
        let is_news = self.report.is_none();
        self.report.get_or_insert_with(|| Report { reason: reason.into(), is_surveyed: false });
        is_news
    }

    /// The damage that was reported, other than holes.
    pub fn reported(&self) -> Option<&str> {
        self.report.as_ref().map(|report| &*report.reason)
    }

    /// Nothing is left of that damage, but perhaps holes.
    pub fn clear_report(&mut self) {
        self.report = None;
    }

    /// Whether the whole log was read for the report.
    pub fn is_surveyed(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.is_surveyed)
    }

    /// It has been now.
    pub fn set_surveyed(&mut self) {
        self.report.iter_mut().for_each(|report| report.is_surveyed = true);
    }

    /// A repair has replaced segments.
    pub fn note_repair(&mut self, now: Monotonic) {
        self.repaired_at = Some(now);
    }

    /// Whether that was recently.
    pub fn was_repaired_within(&self, now: Monotonic, period: Duration) -> bool {
        self.repaired_at.is_some_and(|repaired| now.since(repaired) < period)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_from_an_outdated_phase_changes_nothing() {
        let mut state = RecoveryState::default();
        assert!(state.advance(Phase::Serving, Phase::AwaitsBackup));
        assert!(!state.advance(Phase::Serving, Phase::AwaitsCopy));
        assert_eq!(state.phase(), Phase::AwaitsBackup);
    }

    #[test]
    fn a_follower_that_has_more_than_its_leader_is_not_replaced_by_a_copy() {
        let diverged = Phase::Diverged { offset: Offset(5), leader_epoch: LeaderEpoch(1) };
        let step = std::panic::catch_unwind(|| RecoveryState::default().advance(diverged, Phase::AwaitsCopy));
        let message = step.err().and_then(|payload| payload.downcast::<String>().ok());
        assert!(message.is_some_and(|message| message.contains("does not go from")));
    }
}
