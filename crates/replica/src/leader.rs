//! A leader's view of its partition.
//!
//! Invariants: `high_watermark ≤ log_end`, `synced ≤ log_end`, and neither `high_watermark` nor
//! `log_end` ever goes back. With one in-sync replica under `auto` or `always` the high watermark
//! is the synced offset; under `never` it is the end of the log, as long as less than `flush.messages`
//! records wait for a sync. With several it is what all of them have (see `isr`). With fewer in-sync replicas than
//! `min.insync.replicas` nothing more is committed: so whoever left them has everything that is (KIP-966).

use std::collections::BTreeMap;

use stream_types::{LeaderEpoch, NodeId, Offset, PartitionEpoch};

use crate::progress::Progress;
use crate::purgatory::Purgatory;

/// What an acknowledgement waits for (`hanzo.flush.policy`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FlushPolicy {
    /// A sync while the in-sync set has one member; replicas when it has more.
    Auto,
    /// A sync on every in-sync replica.
    Always,
    /// No sync: Apache Kafka's default.
    Never,
}

/// When what is written is to be synced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyncNeed {
    /// At once: an answer may wait for it.
    Now,
    /// Soon: other replicas have it, and nobody waits.
    Soon,
    /// Whenever the operating system does it.
    Never,
}

/// The leader of one partition. `Token` is whatever the shell wants back when an append is
/// committed.
#[derive(Debug)]
pub struct Leader<Token> {
    pub(crate) node: NodeId,
    pub(crate) epoch: LeaderEpoch,
    /// Where the log ended when this epoch began.
    pub(crate) epoch_start: Offset,
    /// The in-sync set that the controller committed.
    pub(crate) isr: Vec<NodeId>,
    /// The in-sync set that the controller was asked for.
    pub(crate) proposed: Option<Vec<NodeId>>,
    /// A follower that lacks committed records, until that is reported (see `incomplete`).
    pub(crate) incomplete: Option<NodeId>,
    pub(crate) partition_epoch: PartitionEpoch,
    /// Every other assigned replica.
    pub(crate) followers: BTreeMap<NodeId, Progress>,
    pub(crate) flush_policy: FlushPolicy,
    /// `flush.messages`: so many records are never acknowledged before a sync.
    pub(crate) flush_messages: i64,
    /// `min.insync.replicas`.
    pub(crate) min_insync_replicas: usize,
    /// Followers that do not count for it yet.
    pub(crate) unproven: usize,
    /// Whether the controller counts on replicas outside `isr` to have everything that is committed.
    pub(crate) has_eligible: bool,
    /// A follower needs this log start to join the ISR.
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    pub(crate) synced: Offset,
    pub(crate) high_watermark: Offset,
    /// Whether this replica is to be the only one in sync once everything is synced.
    pub(crate) syncs_first: bool,
    purgatory: Purgatory<Token>,
}

impl<Token> Leader<Token> {
    /// Begins to lead with `isr` in sync, over a log that ends at `log_end` and is durable up to `synced`. What is committed it
    /// knows once it is [`assigned`](Self::assigned).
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

    /// Begins with these `flush.messages`.
    #[must_use]
    pub fn with_flush_messages(mut self, flush_messages: i64) -> Self {
        self.flush_messages = flush_messages.max(1);
        self
    }

    /// Changes `flush.messages`, which is at least 1; those whose append is committed by that.
    pub fn set_flush_messages(&mut self, flush_messages: i64) -> Vec<Token> {
        self.flush_messages = flush_messages.max(1);
        self.advance()
    }

    /// Changes `min.insync.replicas`.
    pub fn set_min_insync_replicas(&mut self, min_insync_replicas: usize) {
        self.min_insync_replicas = min_insync_replicas;
    }

    /// So many followers do not count for `min.insync.replicas` before they have been in sync.
    pub fn set_unproven(&mut self, unproven: usize) {
        self.unproven = unproven;
    }

    /// Whether the controller counts on others to have everything that is committed (KIP-966).
    pub fn set_eligible(&mut self, has_eligible: bool) {
        self.has_eligible = has_eligible;
    }

    /// Whether `flush.messages` wants a sync before anybody hears that the log reaches to `offset`.
    pub fn owes_sync(&self, offset: Offset) -> bool {
        offset.0 - self.synced.0 >= self.flush_messages
    }

    /// When what is written is to be synced.
    pub fn sync_need(&self) -> SyncNeed {
        match self.flush_policy {
            _ if self.owes_sync(self.log_end) => SyncNeed::Now,
            FlushPolicy::Always => SyncNeed::Now,
            FlushPolicy::Auto if self.is_alone() || self.syncs_first => SyncNeed::Now,
            FlushPolicy::Auto => SyncNeed::Soon,
            FlushPolicy::Never => SyncNeed::Never,
        }
    }

    /// The epoch in which this node leads.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Leads on in a newer epoch: the controller elected this node again.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        assert!(epoch > self.epoch, "leader epochs only grow");
        self.epoch = epoch;
        self.epoch_start = self.log_end;
        self.proposed = None;
        self.incomplete = None;
        for progress in self.followers.values_mut() {
            // What a follower held is known again once it fetches in this epoch.
            progress.log_end = None;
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

    /// The log now ends at `log_end`; those whose append is committed by that.
    pub fn appended(&mut self, log_end: Offset) -> Vec<Token> {
        assert!(log_end >= self.log_end, "a leader's log never goes back");
        self.log_end = log_end;
        self.advance()
    }

    /// Everything below `offset` is durable here; those whose append is committed by that.
    pub fn synced(&mut self, offset: Offset) -> Vec<Token> {
        assert!(offset <= self.log_end, "nothing is durable that was not written");
        self.synced = self.synced.max(offset);
        self.advance()
    }

    /// Waits until everything below `offset` is committed; the token comes back at once if it is.
    pub fn wait(&mut self, offset: Offset, token: Token) -> Option<Token> {
        if offset <= self.high_watermark {
            return Some(token);
        }
        self.purgatory.park(offset, token);
        None
    }

    /// Gives up on everybody who waits: the log failed.
    pub fn drain_waiting(&mut self) -> Vec<Token> {
        self.purgatory.drain()
    }

    /// Stops leading; everybody who waited.
    pub fn into_waiting(mut self) -> Vec<Token> {
        self.purgatory.drain()
    }

    pub(crate) fn advance(&mut self) -> Vec<Token> {
        if !self.has_enough_replicas() {
            return Vec::new();
        }
        let committed = self.replicated();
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
