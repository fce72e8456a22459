//! When a record is committed: every in-sync replica has it, and as many have synced it as the flush policy requires.
//!
//! A replica *lacks* an offset if it has not synced all records below it. Under `auto`:
//!
//! - At most one member of the ISR lacks the high watermark. So any two members have a complete log among them after a power loss.
//! - Of one or two members, none lacks what they commit.
//!
//! Below `hanzo.version` 7 followers report no syncs, and a fetch offset counts as synced.

use stream_types::{NodeId, Offset};

use crate::leader::{FlushPolicy, Leader, SyncNeed};
use crate::sync_report::SyncReport;

/// With so many members, two have synced a record while the third has not.
const MEMBERS_TO_SPARE_ONE: usize = 3;

impl<Token> Leader<Token> {
    /// The cluster has `hanzo.version` 7: from now on a follower has synced only what it reports.
    pub fn expect_sync_reports(&mut self) {
        self.expects_sync_reports = true;
    }

    /// Records the report that a follower has sent in `broker_epoch`, unless a newer one is known. Returns the appends that this commits.
    pub fn record_sync(&mut self, node: NodeId, broker_epoch: i64, report: SyncReport) -> Vec<Token> {
        let Some(progress) = self.followers.get_mut(&node) else { return Vec::new() };
        progress.record_sync(broker_epoch, report);

        // The follower may have seen the raise to level 7 first. It no longer syncs before it fetches.
        self.expects_sync_reports = true;
        self.advance()
    }

    /// How soon the log has to be synced.
    pub fn sync_need(&self) -> SyncNeed {
        if self.owes_sync(self.log_end) || self.reassignment_awaits(self.node) {
            return SyncNeed::Now;
        }

        match self.strictest_policy() {
            FlushPolicy::Always => SyncNeed::Now,
            FlushPolicy::Auto if self.expects_sync_reports || self.is_alone() || self.syncs_first => SyncNeed::Now,
            FlushPolicy::Auto => SyncNeed::Soon,
            FlushPolicy::Never => SyncNeed::Never,
        }
    }

    /// Whether this follower has to sync, whatever its own policy.
    pub fn requires_sync_of(&self, follower: NodeId) -> bool {
        self.counts_syncs() || self.reassignment_awaits(follower)
    }

    /// The offset below which every record may be committed, by the current and by the proposed ISR.
    pub(crate) fn committable(&self) -> Offset {
        let proposed = self.proposed.as_deref().unwrap_or_default();
        let members = || self.isr.iter().chain(proposed.iter().filter(|node| !self.isr.contains(node))).copied();

        let mut committable = if self.owes_sync(self.log_end) { self.synced } else { self.log_end };
        for node in members().filter(|node| *node != self.node) {
            // Before its first fetch in this epoch nothing is known beyond what was committed.
            let log_end = self.followers.get(&node).and_then(|progress| progress.log_end);
            committable = committable.min(log_end.unwrap_or(self.high_watermark));
        }

        match self.strictest_policy() {
            FlushPolicy::Never => committable,
            FlushPolicy::Always => committable.min(self.synced_by_all(members())),
            FlushPolicy::Auto => {
                // Over both sets together: a member that leaves may stay eligible, beside the one that joins.
                committable = committable.min(self.synced_by_all_but_one(members()));

                // Any of these may be the ISR in a moment, without this leader knowing.
                for set in [&self.isr[..], proposed, self.remaining_replicas()] {
                    if set.len() < MEMBERS_TO_SPARE_ONE {
                        committable = committable.min(self.synced_by_all(set.iter().copied()));
                    }
                }
                committable
            }
        }
    }

    /// Whether the ISR still has the durability of its policy if `candidate` joins. `next_isr` has those that join with it.
    pub(crate) fn has_synced_enough_to_join(&self, candidate: NodeId, next_isr: &[NodeId]) -> bool {
        // A former leader may have committed its whole epoch, beyond the high watermark that this one knows.
        let committed = self.high_watermark.max(self.epoch_start);
        let lacks = |node: &NodeId| self.synced_by(*node) < committed;
        if !self.counts_syncs() || !lacks(&candidate) {
            return true;
        }

        // While the ISR is too small to commit, the one that lacks the offset may be in the ELR. The offset stands still
        // then, so even a slow disk reaches it.
        self.strictest_policy() == FlushPolicy::Auto
            && self.has_enough_replicas()
            && !self.isr.iter().chain(next_isr).any(lacks)
    }

    /// The strictest among this broker's policy and its followers'. After a power loss, each broker claims what its own policy
    /// promises. A follower outside the ISR counts too, because it may be a witness in the election.
    pub(crate) fn strictest_policy(&self) -> FlushPolicy {
        let reported = self.followers.values().filter_map(|progress| progress.sync_report());
        reported.map(|report| report.flush_policy).fold(self.flush_policy, Ord::max)
    }

    /// Whether commits wait for the syncs that followers report.
    pub(crate) fn counts_syncs(&self) -> bool {
        self.expects_sync_reports && self.strictest_policy() != FlushPolicy::Never
    }

    /// Whether this replica is, or is about to be, the only one in sync.
    pub(crate) fn is_alone(&self) -> bool {
        self.isr.len() == 1 || self.proposed.as_ref().is_some_and(|isr| isr.len() == 1)
    }

    /// The offset below which a replica counts as durable.
    pub(crate) fn synced_by(&self, node: NodeId) -> Offset {
        if node == self.node {
            let relies_on_followers =
                !self.expects_sync_reports && self.flush_policy == FlushPolicy::Auto && !self.is_alone();
            return if relies_on_followers { self.log_end } else { self.synced };
        }

        let Some(progress) = self.followers.get(&node) else { return Offset::ZERO };
        if self.expects_sync_reports { progress.synced() } else { progress.log_end.unwrap_or(Offset::ZERO) }
    }

    fn synced_by_all(&self, nodes: impl Iterator<Item = NodeId>) -> Offset {
        nodes.map(|node| self.synced_by(node)).fold(self.log_end, Ord::min)
    }

    fn synced_by_all_but_one(&self, nodes: impl Iterator<Item = NodeId>) -> Offset {
        let mut lowest = self.log_end;
        let mut second_lowest = self.log_end;
        for synced in nodes.map(|node| self.synced_by(node)) {
            second_lowest = second_lowest.min(synced.max(lowest));
            lowest = lowest.min(synced);
        }
        second_lowest
    }
}
