//! What a leader may delete, given how far its followers are: DeleteRecords (KIP-107) and tombstones.
//!
//! Invariant: once DeleteRecords is acknowledged, every replica that can be elected has stored the new log start. The response waits for
//! the ISR, and no follower joins the ISR with an older log start.

use std::time::Duration;

use stream_types::{Monotonic, NodeId, Offset};

use crate::leader::Leader;
use crate::progress::Progress;

/// A follower that has not fetched for this long no longer delays the removal of tombstones.
const FETCH_PAUSE_MAX: Duration = Duration::from_secs(60);

impl<Token> Leader<Token> {
    /// The leader's own log starts at `log_start`.
    pub fn set_log_start(&mut self, log_start: Offset) {
        self.log_start = self.log_start.max(log_start);
    }

    /// Records the log start that a follower has stored; whether it has changed.
    pub fn record_follower_log_start(&mut self, node: NodeId, log_start: Offset) -> bool {
        let progress = self.followers.get_mut(&node);
        progress.is_some_and(|progress| progress.log_start.replace(log_start) != Some(log_start))
    }

    /// Whether no election can bring back records below `offset`. Eligible leader replicas are waited for until they rejoin the ISR.
    pub fn is_log_start_replicated(&self, offset: Offset) -> bool {
        if offset <= Offset::ZERO {
            return true;
        }
        let mut electable = self.isr.iter().chain(self.proposed.iter().flatten()).filter(|node| **node != self.node);
        let has_stored = |node| self.followers.get(node).is_some_and(|progress| progress.starts_at_or_after(offset));
        !self.has_eligible && electable.all(has_stored)
    }

    /// The lowest offset that a fetching follower still has to copy. Removing a tombstone beyond it would make that follower start
    /// over, perhaps for ever.
    pub fn slowest_fetch_offset(&self, now: Monotonic) -> Option<Offset> {
        let is_fetching = |progress: &&Progress| progress.last_fetch.is_some_and(|at| now.since(at) <= FETCH_PAUSE_MAX);
        self.followers.values().filter(is_fetching).filter_map(|progress| progress.log_end).min()
    }
}

impl Progress {
    /// A Fetch may leave its log start out. Such a follower is not waited for.
    pub(crate) fn starts_at_or_after(&self, offset: Offset) -> bool {
        let reported = self.log_start.unwrap_or(Offset::ZERO);
        reported == Offset::NONE || reported >= offset
    }
}

#[cfg(test)]
mod tests {
    use stream_types::{LeaderEpoch, PartitionEpoch};

    use super::*;
    use crate::{FlushPolicy, IsrDecision};

    const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    /// Broker 2 is in sync, broker 3 is not.
    fn leader() -> Leader<()> {
        let isr = NODES[..2].to_vec();
        let mut leader = Leader::new(NODES[0], LeaderEpoch(1), isr.clone(), Offset(10), Offset(10), FlushPolicy::Auto);
        leader.assigned(Monotonic::default(), &NODES, &isr, PartitionEpoch(1));
        leader.set_log_start(Offset(5));
        leader
    }

    #[test]
    fn a_deletion_waits_for_replicas_that_can_be_elected() {
        let mut leader = leader();
        assert!(!leader.is_log_start_replicated(Offset(5)));
        leader.record_follower_log_start(NODES[1], Offset(4));
        assert!(!leader.is_log_start_replicated(Offset(5)));
        leader.record_follower_log_start(NODES[1], Offset(5));
        assert!(leader.is_log_start_replicated(Offset(5)));
        leader.set_eligible(true);
        assert!(!leader.is_log_start_replicated(Offset(5)));
    }

    #[test]
    fn a_follower_with_deleted_records_does_not_join() {
        for (reported, joins) in [(Offset(0), false), (Offset(5), true), (Offset::NONE, true)] {
            let (mut leader, now) = (leader(), Monotonic::default());
            leader.fetched(now, NODES[2], 7, Offset(10)).unwrap();
            leader.record_follower_log_start(NODES[2], reported);
            let decision = leader.review_isr(now, Duration::from_secs(30), |_| Some(7));
            assert_eq!(matches!(decision, IsrDecision::Propose(_)), joins, "{reported}");
        }
    }

    #[test]
    fn only_a_follower_that_fetches_keeps_tombstones() {
        let (mut leader, now) = (leader(), Monotonic::default());
        leader.fetched(now, NODES[2], 7, Offset(6)).unwrap();
        assert_eq!(leader.slowest_fetch_offset(now), Some(Offset(6)));
        assert_eq!(leader.slowest_fetch_offset(now.plus(2 * FETCH_PAUSE_MAX)), None);
    }
}
