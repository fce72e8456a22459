//! A follower that may be elected, and shows by its Fetch that it lacks committed records.
//!
//! That should never happen. If it does, the leader reports the follower at once, and the controller takes it out of the ISR without
//! making it an eligible leader replica. Nothing is truncated, and the follower rejoins when it has caught up.

use stream_types::{NodeId, Offset, planted};

use crate::follower::FetchPosition;
use crate::isr::IsrProposal;
use crate::leader::Leader;

/// Where a follower's Fetch comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchOrigin {
    /// The follower.
    pub node: NodeId,
    /// The registration that the request names.
    pub broker_epoch: i64,
    /// The leader's number for the connection. A later connection has a higher one.
    pub connection: u64,
}

impl<Token> Leader<Token> {
    /// Checks a Fetch of the follower's current registration against the high watermark.
    pub fn check_completeness(&mut self, origin: FetchOrigin, position: FetchPosition) {
        let Some(progress) = self.followers.get_mut(&origin.node) else { return };
        // Only one connection keeps its requests in order. A Fetch on an older one may be from before the high watermark moved.
        let connection = (origin.broker_epoch, origin.connection);
        if position.current_leader_epoch != self.epoch || connection < progress.newest_connection {
            return;
        }
        progress.newest_connection = connection;
        // Nothing is missing below the log start, which a mirror or a restore can move past an in-sync follower.
        let lacks_records = Offset::max(position.fetch_offset, self.log_start) < self.high_watermark;
        let mut electable = self.isr.iter().chain(self.proposed.iter().flatten());
        if lacks_records
            && electable.any(|node| *node == origin.node)
            && !planted::is("an-incomplete-follower-stays-in-sync")
        {
            self.incomplete = Some(origin.node);
        }
    }

    /// The report of an incomplete follower. It ends the leader epoch, so any other such follower fetches again, and is reported next.
    pub(crate) fn take_incomplete_report(&mut self) -> Option<IsrProposal> {
        let follower = self.incomplete.take()?;
        let isr: Vec<NodeId> = self.isr.iter().copied().filter(|node| *node != follower).collect();
        // An earlier proposal can still take effect, so its members go on counting for the high watermark.
        self.proposed.get_or_insert_with(|| isr.clone());
        Some(IsrProposal { incomplete: Some(follower), ..self.proposal(isr) })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use stream_types::{LeaderEpoch, Monotonic, PartitionEpoch};

    use super::*;
    use crate::{FlushPolicy, IsrDecision};

    const LEADER: NodeId = NodeId(1);
    const FOLLOWER: NodeId = NodeId(2);
    const EPOCH: LeaderEpoch = LeaderEpoch(4);

    /// Two replicas with a minimum ISR of 2. Ten records are committed, and the follower has said so on connection 5.
    fn leader(isr: &[NodeId]) -> Leader<()> {
        let mut leader = Leader::new(LEADER, EPOCH, isr.to_vec(), Offset(10), Offset(10), FlushPolicy::Auto)
            .with_high_watermark(Offset(10));
        leader.set_min_insync_replicas(2);
        leader.assigned(Monotonic::default(), &[LEADER, FOLLOWER], isr, PartitionEpoch(0));
        fetch(&mut leader, EPOCH, 5, Offset(10));
        leader
    }

    fn fetch(leader: &mut Leader<()>, current_leader_epoch: LeaderEpoch, connection: u64, fetch_offset: Offset) {
        let position = FetchPosition {
            leader: LEADER,
            current_leader_epoch,
            fetch_offset,
            last_fetched_epoch: EPOCH,
            log_start: Offset::ZERO,
            sync: None,
        };
        leader.check_completeness(FetchOrigin { node: FOLLOWER, broker_epoch: 0, connection }, position);
        leader.fetched(Monotonic::default(), FOLLOWER, 0, fetch_offset).unwrap();
    }

    fn review(leader: &mut Leader<()>) -> Option<(Vec<NodeId>, Option<NodeId>)> {
        match leader.review_isr(Monotonic::default(), Duration::from_secs(30), |_| Some(0)) {
            IsrDecision::Propose(proposal) => Some((proposal.isr, proposal.incomplete)),
            IsrDecision::Keep | IsrDecision::SyncFirst(_) => None,
        }
    }

    #[test]
    fn an_in_sync_follower_below_the_high_watermark_is_reported_once() {
        for connection in [5, 6] {
            let mut leader = leader(&[LEADER, FOLLOWER]);
            assert!(!leader.needs_isr_review());
            fetch(&mut leader, EPOCH, connection, Offset(9));
            assert!(leader.needs_isr_review());
            assert_eq!(review(&mut leader), Some((vec![LEADER], Some(FOLLOWER))));
            assert_eq!((review(&mut leader), leader.high_watermark()), (None, Offset(10)));
        }
    }

    #[test]
    fn a_joining_follower_is_reported_while_its_proposal_is_pending() {
        let mut leader = leader(&[LEADER]);
        assert_eq!(review(&mut leader), Some((vec![LEADER, FOLLOWER], None)));
        fetch(&mut leader, EPOCH, 5, Offset(0));
        assert_eq!(review(&mut leader), Some((vec![LEADER], Some(FOLLOWER))));
    }

    #[test]
    fn a_delayed_fetch_and_one_without_a_leader_epoch_prove_nothing() {
        for (epoch, connection) in [(EPOCH, 4), (LeaderEpoch::NONE, 6)] {
            let mut leader = leader(&[LEADER, FOLLOWER]);
            fetch(&mut leader, epoch, connection, Offset(3));
            assert_eq!(review(&mut leader), None);
        }
    }

    #[test]
    fn a_follower_that_catches_up_or_lacks_only_deleted_records_is_not_reported() {
        for (isr, log_start) in [(&[LEADER][..], Offset(0)), (&[LEADER, FOLLOWER], Offset(10))] {
            let mut leader = leader(isr);
            leader.set_log_start(log_start);
            fetch(&mut leader, EPOCH, 5, Offset(3));
            assert_eq!(review(&mut leader), None);
        }
    }
}
