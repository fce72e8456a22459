//! The in-sync replicas (ISR): a follower joins when it has caught up, and leaves when it lags.
//!
//! The leader proposes a change to the controller (KIP-497), and it takes effect with a newer partition epoch. Until then the high
//! watermark waits for the members of both sets, even after a rejection: any replica that may be elected needs every committed record.

use std::time::Duration;

use stream_types::{LeaderEpoch, Monotonic, NodeId, Offset, PartitionEpoch};

use crate::leader::{FlushPolicy, Leader};
use crate::progress::Progress;

/// An ISR change that the leader proposes to the controller (AlterPartition).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IsrProposal {
    /// The new ISR.
    pub isr: Vec<NodeId>,
    /// The followers that join, each with the broker epoch in which it has caught up (KIP-903).
    pub joining: Vec<(NodeId, i64)>,
    /// Followers that leave because they have not caught up in time.
    pub lagging: Vec<NodeId>,
    /// Followers that leave because their syncs stay behind.
    pub slow: Vec<NodeId>,
    /// A follower that leaves because it lacks committed records.
    pub incomplete: Option<NodeId>,
    /// The ISR stays as it is, and the replicas that a reassignment keeps have synced every committed record.
    pub ends_reassignment: bool,
    /// The epoch of the leader that proposes.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the proposal rests on.
    pub partition_epoch: PartitionEpoch,
}

/// The result of an ISR review.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IsrDecision {
    /// No change is needed, or an earlier proposal is pending.
    Keep,
    /// Sync the log up to here, then review again: the leader is about to be the only in-sync replica, or to end a reassignment.
    SyncFirst(Offset),
    /// Propose this to the controller.
    Propose(IsrProposal),
}

/// How far a follower is, as its leader knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FollowerStatus {
    /// First offset that it does not hold; none before its first fetch in this epoch.
    pub log_end: Option<Offset>,
    /// When it last fetched.
    pub last_fetch: Option<Monotonic>,
    /// The latest moment at which it held everything.
    pub last_caught_up: Monotonic,
}

/// The fetching broker is not a replica of the partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NotAReplica;

impl<Token> Leader<Token> {
    /// Applies the replicas and the ISR from the metadata, unless their partition epoch is outdated. Returns the appends that this commits.
    pub fn assigned(
        &mut self,
        now: Monotonic,
        replicas: &[NodeId],
        isr: &[NodeId],
        partition_epoch: PartitionEpoch,
    ) -> Vec<Token> {
        if partition_epoch < self.partition_epoch {
            return Vec::new();
        }
        assert!(isr.contains(&self.node), "a leader is in its own in-sync set");

        // The controller accepts a proposal only in its own partition epoch, so a newer epoch settles it.
        if partition_epoch > self.partition_epoch {
            self.proposed = None;
        }
        self.partition_epoch = partition_epoch;

        // A follower that has left may have lost records in a crash. It can rejoin only after another Fetch.
        for (node, progress) in &mut self.followers {
            if self.isr.contains(node) && !isr.contains(node) {
                progress.log_end = None;
            }
        }

        self.isr = isr.to_vec();
        self.followers.retain(|node, _| replicas.contains(node));
        for node in replicas.iter().chain(isr).filter(|node| **node != self.node) {
            self.followers.entry(*node).or_insert_with(|| Progress::new(now));
        }
        self.advance()
    }

    /// Records that the follower, in `broker_epoch`, has every record below `offset`. Returns the appends that this commits.
    ///
    /// # Errors
    /// When the partition is not assigned to `node`.
    pub fn fetched(
        &mut self,
        now: Monotonic,
        node: NodeId,
        broker_epoch: i64,
        offset: Offset,
    ) -> Result<Vec<Token>, NotAReplica> {
        let log_end = self.log_end;
        let progress = self.followers.get_mut(&node).ok_or(NotAReplica)?;
        progress.fetched(now, broker_epoch, offset.min(log_end), log_end);
        Ok(self.advance())
    }

    /// Decides whether to shrink or expand the ISR. Call it after a Fetch, after a requested sync, and every half `replica_lag_max`
    /// (`replica.lag.time.max.ms`). `registered` returns the broker epoch of an active broker; no other broker can join.
    pub fn review_isr(
        &mut self,
        now: Monotonic,
        replica_lag_max: Duration,
        registered: impl Fn(NodeId) -> Option<i64>,
    ) -> IsrDecision {
        self.syncs_first = false;

        // This waits for no other proposal and no sync: until the controller knows, it can elect the follower.
        if let Some(report) = self.take_incomplete_report() {
            return IsrDecision::Propose(report);
        }
        if self.proposed.is_some() {
            return IsrDecision::Keep;
        }

        let proposal = self.changed_isr(now, replica_lag_max, registered);
        if proposal.joining.is_empty() && proposal.isr.len() == self.isr.len() {
            return self.review_reassignment();
        }

        // Records were acknowledged because followers had them. Sync them before this becomes the only replica that counts.
        let alone = proposal.isr == [self.node] && self.strictest_policy() != FlushPolicy::Never;
        if alone && self.synced < self.log_end {
            self.syncs_first = true;
            return IsrDecision::SyncFirst(self.log_end);
        }

        self.proposed = Some(proposal.isr.clone());
        IsrDecision::Propose(proposal)
    }

    /// The ISR without the followers that have to leave, and with those that may join.
    fn changed_isr(
        &self,
        now: Monotonic,
        replica_lag_max: Duration,
        registered: impl Fn(NodeId) -> Option<i64>,
    ) -> IsrProposal {
        let (lagging, caught_up): (Vec<NodeId>, Vec<NodeId>) =
            self.isr.iter().partition(|node| self.lags(**node, now, replica_lag_max));

        // A lagging follower may be one of the fast members on which the removal of a slow one relies.
        let is_slow = |node: &NodeId| lagging.is_empty() && *node != self.node && self.is_too_slow_to_stay(*node);
        let (slow, mut isr): (Vec<NodeId>, Vec<NodeId>) = caught_up.into_iter().partition(is_slow);

        let mut joining = Vec::new();
        for (&node, progress) in &self.followers {
            // A broker that has restarted since its last Fetch may have lost the records that it reported (KIP-903).
            if registered(node) != Some(progress.broker_epoch) {
                continue;
            }
            // Under min ISR the high watermark stands still. A follower that is stuck there would join and leave at every review.
            if self.may_join(node, &isr) && !self.lags(node, now, replica_lag_max) {
                joining.push((node, progress.broker_epoch));
                isr.push(node);
            }
        }

        isr.sort_unstable();
        IsrProposal { joining, lagging, slow, ..self.proposal(isr) }
    }

    fn review_reassignment(&mut self) -> IsrDecision {
        // A follower's report leads to a review, and the end of this log's own sync does not.
        if self.reassignment_awaits(self.node) {
            return IsrDecision::SyncFirst(self.log_end);
        }
        if !self.may_end_reassignment() {
            return IsrDecision::Keep;
        }

        self.proposed = Some(self.isr.clone());
        IsrDecision::Propose(IsrProposal { ends_reassignment: true, ..self.proposal(self.isr.clone()) })
    }

    /// A proposal of this ISR, without a cause.
    pub(crate) fn proposal(&self, isr: Vec<NodeId>) -> IsrProposal {
        IsrProposal {
            isr,
            joining: Vec::new(),
            lagging: Vec::new(),
            slow: Vec::new(),
            incomplete: None,
            ends_reassignment: false,
            leader_epoch: self.epoch,
            partition_epoch: self.partition_epoch,
        }
    }

    /// Whether a Fetch may have given [`Leader::review_isr`] something to do.
    pub fn needs_isr_review(&self) -> bool {
        self.is_under_replicated()
            || self.incomplete.is_some()
            || self.may_end_reassignment()
            || self.has_slow_follower_in_sync()
    }

    /// Whether the ISR has `min.insync.replicas` members, or all replicas if there are fewer. If not, a Produce with acks=all fails with
    /// NOT_ENOUGH_REPLICAS before the append, and with NOT_ENOUGH_REPLICAS_AFTER_APPEND after it.
    pub fn has_enough_replicas(&self) -> bool {
        // Eligible replicas show that the ISR is below the controller's minimum, which may be higher than this broker's.
        let counted = self.followers.len().saturating_sub(self.unproven) + 1;
        self.isr.len() >= self.min_insync_replicas.min(counted) && !self.has_eligible
    }

    /// Whether other brokers hold the partition too.
    pub fn has_followers(&self) -> bool {
        !self.followers.is_empty()
    }

    /// In-sync followers that have fetched in this epoch, and where their logs end.
    pub fn in_sync_followers(&self) -> impl Iterator<Item = (NodeId, Offset)> {
        self.isr.iter().filter_map(|node| Some((*node, self.followers.get(node)?.log_end?)))
    }

    /// Whether there are in-sync followers, and none has fetched within `silence`.
    pub fn has_lost_followers(&self, now: Monotonic, silence: Duration) -> bool {
        let mut fetches = self.isr.iter().filter_map(|node| self.followers.get(node)?.last_fetch);
        self.has_others_in_sync() && fetches.all(|at| now.since(at) >= silence)
    }

    /// Whether another broker has everything that is committed.
    pub fn has_others_in_sync(&self) -> bool {
        self.isr.len() > 1
    }

    /// Whether an assigned replica is outside the ISR.
    pub fn is_under_replicated(&self) -> bool {
        self.isr.len() < self.followers.len() + 1
    }

    /// A follower's progress, or `None` if `node` is not a follower.
    pub fn follower(&self, node: NodeId) -> Option<FollowerStatus> {
        let Progress { log_end, last_fetch, last_caught_up, .. } = *self.followers.get(&node)?;
        Some(FollowerStatus { log_end, last_fetch, last_caught_up })
    }

    fn lags(&self, node: NodeId, now: Monotonic, replica_lag_max: Duration) -> bool {
        if node == self.node {
            return false;
        }

        // A follower that has the whole log does not lag, however old its last Fetch is.
        self.followers.get(&node).is_none_or(|progress| {
            let has_whole_log = progress.log_end == Some(self.log_end) && !progress.owes_report();
            !has_whole_log && now.since(progress.last_caught_up) > replica_lag_max
        })
    }

    /// A follower needs every committed record to join. That includes all records of earlier epochs, because a former leader may have
    /// committed them beyond the high watermark that this one knows.
    fn may_join(&self, node: NodeId, next_isr: &[NodeId]) -> bool {
        let Some(progress) = self.followers.get(&node) else { return false };
        !self.isr.contains(&node)
            && progress.starts_at_or_after(self.log_start)
            && progress.log_end.is_some_and(|end| end >= self.high_watermark && end >= self.epoch_start)
            && self.has_synced_enough_to_join(node, next_isr)
            && !self.is_too_slow_to_join(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);
    const LAG: Duration = Duration::from_secs(10);

    fn nodes(list: &str) -> Vec<NodeId> {
        list.split(',').map(|node| NodeId(node.parse().unwrap())).collect()
    }

    /// Runs a script against node 1 leading replicas 1, 2, 3 that are all in sync over an empty log,
    /// and compares what came of each step.
    ///
    /// ```text
    /// SECONDS append N | sync N | wait N NAME | fetch NODE N | review | accept EPOCH NODES
    /// ```
    fn check(flush_policy: FlushPolicy, script: &str) {
        let mut leader: Leader<String> = Leader::new(ME, LeaderEpoch(0), vec![ME], Offset(0), Offset(0), flush_policy);
        leader.assigned(Monotonic::from_millis(0), &nodes("1,2,3"), &nodes("1,2,3"), PartitionEpoch(1));
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (step, expected) = line.split_once("=>").unwrap();
            let words: Vec<&str> = step.split_whitespace().collect();
            let now = Monotonic::from_millis(words[0].parse::<u64>().unwrap() * 1000);
            let number = |position: usize| words[position].parse::<i64>().unwrap();
            let (released, said) = match words[1] {
                "append" => (leader.appended(Offset(number(2))), String::new()),
                "sync" => (leader.synced(Offset(number(2))), String::new()),
                "wait" => (leader.wait(Offset(number(2)), words[3].to_owned()).into_iter().collect(), String::new()),
                "fetch" => match leader.fetched(now, NodeId(number(2) as i32), 0, Offset(number(3))) {
                    Ok(released) => (released, String::new()),
                    Err(NotAReplica) => (Vec::new(), "stranger".to_owned()),
                },
                "review" => (Vec::new(), describe(&leader.review_isr(now, LAG, |_| Some(0)))),
                "accept" => {
                    let epoch = PartitionEpoch(number(2) as i32);
                    (leader.assigned(now, &nodes("1,2,3"), &nodes(words[3]), epoch), String::new())
                }
                other => panic!("no step {other}"),
            };
            let found = format!("hw={} {} {said}", leader.high_watermark(), released.join(","));
            let found: Vec<&str> = found.split_whitespace().collect();
            assert_eq!(found, expected.split_whitespace().collect::<Vec<_>>(), "after {step:?}");
        }
    }

    fn describe(decision: &IsrDecision) -> String {
        match decision {
            IsrDecision::Keep => "keep".to_owned(),
            IsrDecision::SyncFirst(offset) => format!("sync-to-{offset}"),
            IsrDecision::Propose(proposal) => {
                let isr: Vec<String> = proposal.isr.iter().map(ToString::to_string).collect();
                format!("propose {} at {}", isr.join(","), proposal.partition_epoch)
            }
        }
    }

    #[test]
    fn below_level_7_the_slowest_member_decides_and_no_sync_is_needed() {
        check(
            FlushPolicy::Auto,
            "0 append 10     => hw=0
             0 wait 10 a     => hw=0
             1 fetch 2 10    => hw=0
             1 fetch 3 4     => hw=4
             1 fetch 9 10    => hw=4 stranger
             2 fetch 3 10    => hw=10 a
             3 fetch 3 2     => hw=10",
        );
    }

    #[test]
    fn under_always_the_leader_counts_what_it_has_synced() {
        check(
            FlushPolicy::Always,
            "0 append 10  => hw=0
             1 fetch 2 10 => hw=0
             1 fetch 3 10 => hw=0
             2 sync 7     => hw=7
             2 sync 10    => hw=10",
        );
    }

    #[test]
    fn who_lags_is_proposed_to_leave_and_counts_until_the_controller_agrees() {
        check(
            FlushPolicy::Auto,
            "0  append 10      => hw=0
             5  fetch 2 10     => hw=0
             5  fetch 3 5      => hw=5
             10 review         => hw=5 keep
             11 review         => hw=5 propose 1,2 at 1
             11 review         => hw=5 keep
             12 wait 10 a      => hw=5
             12 accept 2 1,2   => hw=10 a
             13 fetch 3 9      => hw=10
             13 review         => hw=10 keep
             14 fetch 3 10     => hw=10
             14 review         => hw=10 propose 1,2,3 at 2
             15 append 20      => hw=10
             15 fetch 2 20     => hw=10
             16 accept 3 1,2   => hw=20",
        );
    }

    #[test]
    fn a_follower_that_would_be_removed_at_once_does_not_join() {
        check(
            FlushPolicy::Auto,
            "0  accept 2 1,2   => hw=0
             0  fetch 3 0      => hw=0
             20 fetch 2 0      => hw=0
             20 append 5       => hw=0
             20 fetch 3 0      => hw=0
             20 review         => hw=0 keep
             21 fetch 3 5      => hw=0
             21 review         => hw=0 propose 1,2,3 at 2",
        );
    }

    #[test]
    fn a_joining_follower_counts_from_the_proposal_on() {
        check(
            FlushPolicy::Auto,
            "0  accept 2 1,2   => hw=0
             0  fetch 2 0      => hw=0
             0  fetch 3 0      => hw=0
             0  review         => hw=0 propose 1,2,3 at 2
             1  append 5       => hw=0
             1  fetch 2 5      => hw=0
             1  fetch 3 5      => hw=5
             2  accept 3 1,2,3 => hw=5",
        );
    }

    /// It may have lost its power, and with it what it held.
    #[test]
    fn whoever_has_left_is_believed_only_after_another_fetch() {
        check(
            FlushPolicy::Auto,
            "0  append 10      => hw=0
             1  fetch 2 10     => hw=0
             1  fetch 3 10     => hw=10
             2  accept 2 1,2   => hw=10
             2  review         => hw=10 keep
             3  fetch 3 4      => hw=10
             3  review         => hw=10 keep
             4  fetch 3 10     => hw=10
             4  review         => hw=10 propose 1,2,3 at 2",
        );
    }

    #[test]
    fn before_it_is_alone_a_leader_syncs_everything() {
        check(
            FlushPolicy::Auto,
            "0  append 10    => hw=0
             1  fetch 2 8    => hw=0
             1  fetch 3 8    => hw=8
             12 review       => hw=8 sync-to-10
             12 append 12    => hw=8
             13 sync 10      => hw=8
             13 review       => hw=8 sync-to-12
             13 sync 12      => hw=8
             13 review       => hw=8 propose 1 at 1
             14 append 20    => hw=8
             14 fetch 2 20   => hw=8
             14 fetch 3 20   => hw=12
             15 accept 2 1   => hw=12
             15 wait 20 a    => hw=12
             16 sync 20      => hw=20 a",
        );
    }

    #[test]
    fn under_never_being_alone_needs_no_sync() {
        check(
            FlushPolicy::Never,
            "0  append 10  => hw=0
             12 review     => hw=0 propose 1 at 1
             13 accept 2 1 => hw=10",
        );
    }

    #[test]
    fn who_holds_everything_is_in_sync_however_long_the_silence() {
        check(
            FlushPolicy::Auto,
            "0  append 10  => hw=0
             1  fetch 2 10 => hw=0
             1  fetch 3 10 => hw=10
             60 review     => hw=10 keep
             60 append 11  => hw=10
             60 review     => hw=10 sync-to-11",
        );
    }

    #[test]
    fn a_follower_that_keeps_up_with_a_moving_end_is_not_late() {
        check(
            FlushPolicy::Auto,
            "0  append 10  => hw=0
             4  fetch 2 0  => hw=0
             4  fetch 3 0  => hw=0
             5  append 20  => hw=0
             8  fetch 2 10 => hw=0
             8  fetch 3 9  => hw=9
             12 review     => hw=9 propose 1,2 at 1",
        );
    }

    #[test]
    fn a_new_leader_keeps_the_high_watermark_until_it_hears_from_everybody_in_sync() {
        let mut leader: Leader<()> =
            Leader::new(ME, LeaderEpoch(4), nodes("1,2"), Offset(20), Offset(20), FlushPolicy::Auto)
                .with_high_watermark(Offset(12));
        let start = Monotonic::from_millis(0);
        leader.assigned(start, &nodes("1,2"), &nodes("1,2"), PartitionEpoch(3));
        assert_eq!(leader.high_watermark(), Offset(12));
        leader.fetched(start, NodeId(2), 0, Offset(15)).unwrap();
        assert_eq!(leader.high_watermark(), Offset(15));
        assert!(!leader.is_under_replicated());
        leader.set_min_insync_replicas(3);
        assert!(leader.has_enough_replicas(), "no more than there are");
        leader.assigned(start, &nodes("1,2,3"), &nodes("1,2"), PartitionEpoch(4));
        assert!(!leader.has_enough_replicas());
    }

    #[test]
    fn a_follower_without_what_earlier_leaders_left_does_not_join() {
        let mut leader: Leader<()> =
            Leader::new(ME, LeaderEpoch(4), nodes("1"), Offset(20), Offset(10), FlushPolicy::Auto);
        let start = Monotonic::from_millis(0);
        leader.assigned(start, &nodes("1,2"), &nodes("1"), PartitionEpoch(3));
        leader.fetched(start, NodeId(2), 0, Offset(15)).unwrap();
        assert_eq!(
            (leader.high_watermark(), leader.review_isr(start, LAG, |_| Some(0))),
            (Offset(10), IsrDecision::Keep)
        );
        leader.fetched(start, NodeId(2), 0, Offset(20)).unwrap();
        assert!(matches!(leader.review_isr(start, LAG, |_| Some(0)), IsrDecision::Propose(_)));
    }

    #[test]
    fn who_has_registered_again_joins_by_what_it_fetches_since() {
        let mut leader: Leader<()> =
            Leader::new(ME, LeaderEpoch(4), nodes("1"), Offset(20), Offset(20), FlushPolicy::Auto);
        let start = Monotonic::from_millis(0);
        leader.assigned(start, &nodes("1,2"), &nodes("1"), PartitionEpoch(3));
        leader.fetched(start, NodeId(2), 7, Offset(20)).unwrap();
        // Its power was lost meanwhile, and with it what it held.
        assert_eq!(leader.review_isr(start, LAG, |_| Some(8)), IsrDecision::Keep);
        leader.fetched(start, NodeId(2), 8, Offset(12)).unwrap();
        assert_eq!(leader.review_isr(start, LAG, |_| Some(8)), IsrDecision::Keep);
        leader.fetched(start, NodeId(2), 8, Offset(20)).unwrap();
        let IsrDecision::Propose(proposal) = leader.review_isr(start, LAG, |_| Some(8)) else { panic!("it joins") };
        assert_eq!((proposal.isr, proposal.joining), (nodes("1,2"), vec![(NodeId(2), 8)]));
    }

    #[test]
    fn too_few_in_sync_commit_nothing() {
        let mut leader: Leader<&str> =
            Leader::new(ME, LeaderEpoch(4), nodes("1"), Offset(20), Offset(20), FlushPolicy::Auto)
                .with_high_watermark(Offset(12));
        let start = Monotonic::from_millis(0);
        leader.set_min_insync_replicas(2);
        leader.set_eligible(true);
        leader.assigned(start, &nodes("1,2,3"), &nodes("1"), PartitionEpoch(3));
        assert_eq!((leader.high_watermark(), leader.wait(Offset(20), "a")), (Offset(12), None));
        leader.fetched(start, NodeId(2), 0, Offset(20)).unwrap();
        assert!(matches!(leader.review_isr(start, LAG, |_| Some(0)), IsrDecision::Propose(_)));
        // It joins, though nothing is committed since.
        assert!(leader.assigned(start, &nodes("1,2,3"), &nodes("1,2"), PartitionEpoch(4)).is_empty());
        leader.set_eligible(false);
        assert_eq!(leader.assigned(start, &nodes("1,2,3"), &nodes("1,2"), PartitionEpoch(5)), ["a"]);
        assert_eq!(leader.high_watermark(), Offset(20));
    }
}
