//! A leader's state for one partition: the high watermark, and the appends that wait for it.
//!
//! ```text
//! high_watermark ≤ log_end        synced ≤ log_end        none of them decreases
//! ```
//!
//! - The high watermark is at most the lowest log end in the ISR. The flush policy says which syncs it waits for (see `commit`).
//! - It waits for this log's sync while `flush.messages` records are unsynced.
//! - Below `min.insync.replicas` it stands still. So a replica that leaves the ISR then has every committed record (KIP-966).

use std::collections::BTreeMap;

use stream_types::{LeaderEpoch, NodeId, Offset, PartitionEpoch};

use crate::progress::Progress;
use crate::purgatory::Purgatory;
use crate::reassignment::Reassignment;
use crate::sync_report::SyncSpeed;

/// What an acknowledgement waits for (`hanzo.flush.policy`), the strictest last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FlushPolicy {
    /// No sync: Apache Kafka's default.
    Never,
    /// A sync on all in-sync replicas but one, and on all if they are fewer than three.
    Auto,
    /// A sync on every in-sync replica.
    Always,
}

/// How soon a log has to be synced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyncNeed {
    /// At once: a response may wait for it.
    Now,
    /// Soon: other replicas have the records, and no response waits.
    Soon,
    /// Whenever the operating system does it.
    Never,
}

/// The leader of one partition. `Token` identifies an append, and is returned to the caller when that is committed.
#[derive(Debug)]
pub struct Leader<Token> {
    pub(crate) node: NodeId,
    pub(crate) epoch: LeaderEpoch,
    /// Where the log ended when this epoch began.
    pub(crate) epoch_start: Offset,
    /// The ISR that the controller committed.
    pub(crate) isr: Vec<NodeId>,
    /// The ISR of a pending AlterPartition request.
    pub(crate) proposed: Option<Vec<NodeId>>,
    /// A follower that lacks committed records, until that is reported (see `incomplete`).
    pub(crate) incomplete: Option<NodeId>,
    pub(crate) partition_epoch: PartitionEpoch,
    /// Every other assigned replica.
    pub(crate) followers: BTreeMap<NodeId, Progress>,
    /// This broker's. A follower may have a stricter one.
    pub(crate) flush_policy: FlushPolicy,
    /// Whether the cluster has `hanzo.version` 7.
    pub(crate) expects_sync_reports: bool,
    /// That of this replica's log directory.
    pub(crate) speed: SyncSpeed,
    pub(crate) reassignment: Option<Reassignment>,
    /// `flush.messages`: with this many unsynced records, an acknowledgement waits for a sync.
    pub(crate) flush_messages: i64,
    /// `min.insync.replicas`.
    pub(crate) min_insync_replicas: usize,
    /// The number of followers that have never been in sync.
    pub(crate) unproven: usize,
    /// Whether the controller counts on replicas outside `isr` to have everything that is committed.
    pub(crate) has_eligible: bool,
    /// A follower needs this log start to join the ISR.
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    pub(crate) synced: Offset,
    pub(crate) high_watermark: Offset,
    /// Whether shrinking the ISR to this replica waits for a sync.
    pub(crate) syncs_first: bool,
    purgatory: Purgatory<Token>,
}

impl<Token> Leader<Token> {
    /// A leader whose log ends at `log_end` and is durable up to `synced`. Call [`assigned`](Self::assigned) next, which computes the
    /// high watermark.
    pub fn new(
        node: NodeId,
        epoch: LeaderEpoch,
        isr: Vec<NodeId>,
        log_end: Offset,
        synced: Offset,
        flush_policy: FlushPolicy,
    ) -> Self {
        assert!(synced <= log_end, "nothing is durable that was not written");
        assert!(isr.contains(&node), "a leader is in its own in-sync set");
        Leader {
            node,
            epoch,
            epoch_start: log_end,
            isr,
            proposed: None,
            incomplete: None,
            partition_epoch: PartitionEpoch(-1),
            followers: BTreeMap::new(),
            flush_policy,
            expects_sync_reports: false,
            speed: SyncSpeed::Fast,
            reassignment: None,
            flush_messages: i64::MAX,
            min_insync_replicas: 1,
            unproven: 0,
            has_eligible: false,
            log_start: Offset::ZERO,
            log_end,
            synced,
            high_watermark: Offset::ZERO,
            syncs_first: false,
            purgatory: Purgatory::new(),
        }
    }

    /// Begins with the high watermark that this replica knew as a follower.
    #[must_use]
    pub fn with_high_watermark(mut self, high_watermark: Offset) -> Self {
        self.high_watermark = self.high_watermark.max(high_watermark.min(self.log_end));
        self
    }

    /// Sets the initial `flush.messages`.
    #[must_use]
    pub fn with_flush_messages(mut self, flush_messages: i64) -> Self {
        self.flush_messages = flush_messages.max(1);
        self
    }

    /// Changes `flush.messages`, which is at least 1. Returns the appends that this commits.
    pub fn set_flush_messages(&mut self, flush_messages: i64) -> Vec<Token> {
        self.flush_messages = flush_messages.max(1);
        self.advance()
    }

    /// Changes `min.insync.replicas`.
    pub fn set_min_insync_replicas(&mut self, min_insync_replicas: usize) {
        self.min_insync_replicas = min_insync_replicas;
    }

    /// Sets the number of followers that have never been in sync, and so do not count for `min.insync.replicas`.
    pub fn set_unproven(&mut self, unproven: usize) {
        self.unproven = unproven;
    }

    /// Sets whether the partition has eligible leader replicas (KIP-966).
    pub fn set_eligible(&mut self, has_eligible: bool) {
        self.has_eligible = has_eligible;
    }

    /// Whether `flush.messages` requires a sync before the records below `offset` are acknowledged.
    pub fn owes_sync(&self, offset: Offset) -> bool {
        offset.0 - self.synced.0 >= self.flush_messages
    }

    /// Whether the log has records that are not durable yet.
    pub fn has_unsynced(&self) -> bool {
        self.synced < self.log_end
    }

    /// The epoch in which this node leads.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Starts a newer leader epoch, after the controller has elected this node again.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        assert!(epoch > self.epoch, "leader epochs only grow");

        self.epoch = epoch;
        self.epoch_start = self.log_end;
        self.proposed = None;
        self.incomplete = None;

        for progress in self.followers.values_mut() {
            // The follower may have truncated its log, so only a Fetch in this epoch counts.
            progress.forget_offsets();
        }
    }

    /// This node.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The in-sync replicas.
    pub fn isr(&self) -> &[NodeId] {
        &self.isr
    }

    /// Everything below is committed.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Whether everything that earlier leaders left is committed: until then the high watermark may be lower than theirs.
    pub fn is_settled(&self) -> bool {
        self.high_watermark >= self.epoch_start || self.followers.is_empty()
    }

    /// How many appends wait to be committed.
    pub fn waiting(&self) -> usize {
        self.purgatory.len()
    }

    /// Records the new log end. Returns the appends that this commits.
    pub fn appended(&mut self, log_end: Offset) -> Vec<Token> {
        assert!(log_end >= self.log_end, "a leader's log never goes back");
        self.log_end = log_end;
        self.advance()
    }

    /// Records that the log is durable below `offset`. Returns the appends that this commits.
    pub fn synced(&mut self, offset: Offset) -> Vec<Token> {
        assert!(offset <= self.log_end, "nothing is durable that was not written");
        self.synced = self.synced.max(offset);
        self.advance()
    }

    /// Parks `token` until the high watermark reaches `offset`. Returns it at once if that has happened.
    pub fn wait(&mut self, offset: Offset, token: Token) -> Option<Token> {
        if offset <= self.high_watermark {
            return Some(token);
        }
        self.purgatory.park(offset, token);
        None
    }

    /// Removes and returns all waiting appends, after the log has failed.
    pub fn drain_waiting(&mut self) -> Vec<Token> {
        self.purgatory.drain()
    }

    /// Ends the leadership, and returns the appends that were still waiting.
    pub fn into_waiting(mut self) -> Vec<Token> {
        self.purgatory.drain()
    }

    /// Advances the high watermark as far as the ISR allows. Returns the appends that this commits.
    pub(crate) fn advance(&mut self) -> Vec<Token> {
        // The controller may elect an eligible replica outside the ISR, which would lack anything committed now.
        if !self.has_enough_replicas() {
            return Vec::new();
        }

        // The result can be lower, as when the ISR shrinks to an unsynced leader. Consumers have read further, so never go back.
        let committed = self.committable();
        if committed <= self.high_watermark {
            return Vec::new();
        }

        self.high_watermark = committed;
        assert!(self.high_watermark <= self.log_end, "only what was written is committed");
        self.purgatory.release(committed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a script of `append N`, `sync N`, `wait N NAME` against a leader of one and gives what
    /// came of it, a line a step.
    fn check(flush_policy: FlushPolicy, script: &str, expected: &str) {
        let node = NodeId(1);
        let mut leader = Leader::new(node, LeaderEpoch(0), vec![node], Offset(0), Offset(0), flush_policy);
        let mut lines = Vec::new();
        for step in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let words: Vec<&str> = step.split(' ').collect();
            let offset = Offset(words[1].parse().unwrap());
            let released: Vec<String> = match words[0] {
                "append" => leader.appended(offset),
                "sync" => leader.synced(offset),
                "flush" => leader.set_flush_messages(offset.0),
                _ => leader.wait(offset, words[2].to_owned()).into_iter().collect(),
            };
            lines.push(format!("hw={} {}", leader.high_watermark(), released.join(",")).trim_end().to_owned());
        }
        let expected: Vec<&str> = expected.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        assert_eq!(lines, expected);
    }

    #[test]
    fn alone_under_auto_an_append_is_committed_by_its_sync() {
        check(
            FlushPolicy::Auto,
            "append 5
             wait 5 first
             append 9
             wait 9 second
             sync 5
             wait 3 late
             sync 9",
            "hw=0
             hw=0
             hw=0
             hw=0
             hw=5 first
             hw=5 late
             hw=9 second",
        );
    }

    #[test]
    fn under_never_an_append_is_committed_at_once() {
        check(FlushPolicy::Never, "append 5\nwait 5 a", "hw=5\nhw=5 a");
        // With `flush.messages` set, so many are never acknowledged without a sync.
        check(FlushPolicy::Never, "flush 1\nappend 5\nwait 5 a\nsync 5", "hw=0\nhw=0\nhw=0\nhw=5 a");
        check(FlushPolicy::Never, "flush 3\nappend 2\nappend 5\nwait 5 a\nsync 4", "hw=0\nhw=2\nhw=2\nhw=2\nhw=5 a");
    }

    #[test]
    fn an_older_sync_changes_nothing() {
        check(FlushPolicy::Always, "append 9\nsync 9\nsync 4", "hw=0\nhw=9\nhw=9");
    }

    #[test]
    fn what_others_have_is_synced_soon_and_what_only_the_leader_has_at_once() {
        let (me, other) = (NodeId(1), NodeId(2));
        let need = |policy, isr: &[NodeId]| {
            let mut leader: Leader<()> =
                Leader::new(me, LeaderEpoch(0), isr.to_vec(), Offset(0), Offset(0), policy).with_flush_messages(10);
            leader.appended(Offset(9));
            let early = leader.sync_need();
            leader.appended(Offset(10));
            assert_eq!(leader.sync_need(), SyncNeed::Now, "`flush.messages` are there");
            early
        };
        assert_eq!(need(FlushPolicy::Auto, &[me]), SyncNeed::Now);
        assert_eq!(need(FlushPolicy::Auto, &[me, other]), SyncNeed::Soon);
        assert_eq!(need(FlushPolicy::Always, &[me, other]), SyncNeed::Now);
        assert_eq!(need(FlushPolicy::Never, &[me]), SyncNeed::Never);
    }

    #[test]
    fn losing_leadership_returns_everybody() {
        let node = NodeId(1);
        let mut leader = Leader::new(node, LeaderEpoch(0), vec![node], Offset(0), Offset(0), FlushPolicy::Auto);
        leader.appended(Offset(2));
        assert_eq!(leader.wait(Offset(2), "a"), None);
        assert_eq!(leader.wait(Offset(1), "b"), None);
        assert_eq!(leader.into_waiting(), ["b", "a"]);
    }
}
