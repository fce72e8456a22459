//! The first election after a start, when any voter may have been restored from a backup.
//!
//! Raft assumes that a majority contains every committed entry. Restored disks break that assumption, and a disk cannot tell that it
//! was restored. So until a node has seen a leader:
//! - it waits a moment for absent voters, and supports only the newest log among the voters it has heard;
//! - if it is elected without knowing the log of every member, it skips a random number of terms. An absent member may hold entries that
//!   the new leader lacks, and only different terms reveal that the two logs have diverged (`rejoin.rs`).
//!
//! Log positions travel in pre-vote requests, which change nothing and which every release understands.

use std::collections::BTreeMap;

use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, StateRole};
use stream_types::NodeId;

use super::Node;
use crate::membership::Standing;
use crate::message::Hello;
use crate::reader::TERM_MAX;
use crate::replica::{Replica, node_of};

/// How long absent voters are awaited after the last voter appeared (ticks: 3 s).
const ABSENT_TICKS: u64 = 60;
/// How long the voter with the newest log has to get elected (ticks: 10 s).
const NEWEST_TICKS: u64 = 200;
/// How long the other voters need to learn what this one has just learned (ticks).
const SPREAD_TICKS: u64 = 2;
/// A leader skips at least so many terms, and fewer than twice as many.
const SKIPPED_TERMS_MIN: u64 = 1_000;

/// What a node knows about the other voters before its first leader.
#[derive(Debug, Default)]
pub(super) struct ColdStart {
    /// Term and index of the last entry of each voter that was heard.
    log_ends: BTreeMap<NodeId, (u64, u64)>,
    /// The tick at which the last of them was first heard.
    since: u64,
    has_skipped_terms: bool,
}

impl Node {
    /// Enables the handling of restored disks: the first election prefers the newest log, and a log that has diverged from the leader's
    /// ends the node with [`crate::QuorumError::Diverged`].
    #[must_use]
    pub fn expecting_restores(mut self) -> Node {
        self.expects_restores = true;
        self.cold_start = Some(ColdStart::default());
        self
    }

    /// Tells a voter that has just appeared where this log ends.
    pub(super) fn exchange_log_ends(&mut self, with: Replica, hello: &Hello) {
        if hello.empty {
            return self.note_log_end(with.node, (0, 0));
        }
        let raft = &self.raw.raft;
        let are_voters = [self.id, with.raft_id()].iter().all(|id| self.members.standing(*id) == Standing::Voter);
        if !self.expects_restores || !are_voters || hello.leads || raft.leader_id != INVALID_ID {
            return;
        }
        let mut request = Message {
            to: with.raft_id(),
            term: raft.term + 1,
            log_term: raft.raft_log.last_term(),
            index: raft.raft_log.last_index(),
            ..Message::default()
        };
        request.set_msg_type(MessageType::MsgRequestPreVote);
        self.send(request);
    }

    /// Whether a message is withheld from Raft, because the election that it belongs to has to wait.
    pub(super) fn postpones_election(&mut self, from: NodeId, message: &Message) -> bool {
        match message.get_msg_type() {
            MessageType::MsgRequestPreVote => {
                self.note_log_end(from, (message.log_term, message.index));
                !self.supports((message.log_term, message.index))
            }
            // Former voters that return together must not revive the quorum that was given up.
            MessageType::MsgRequestPreVoteResponse if self.cold_start.is_some() && self.expelled_by.is_some() => true,
            MessageType::MsgRequestPreVoteResponse
                if !message.reject && self.raw.raft.state == StateRole::PreCandidate =>
            {
                self.note_log_end(from, (0, 0));
                let log = &self.raw.raft.raft_log;
                !self.supports((log.last_term(), log.last_index())) || self.skip_terms()
            }
            _ => false,
        }
    }

    /// Repeats a postponed election as soon as it may succeed.
    pub(super) fn resume_election(&mut self) {
        let Some(start) = self.cold_start.as_ref().filter(|start| !start.log_ends.is_empty()) else { return };
        let wait = if self.misses_a_voter(start) { ABSENT_TICKS } else { 0 };
        if self.ticks != start.since + wait + SPREAD_TICKS || self.raw.raft.leader_id != INVALID_ID {
            return;
        }
        if self.raw.raft.state == StateRole::PreCandidate {
            self.forget_leader();
        }
        self.hasten_election();
    }

    /// Moves to a term that no absent member has used, if that is still to be done.
    pub(super) fn skip_terms(&mut self) -> bool {
        let has_observers = !self.members.conf_state.learners.is_empty();
        let is_due = |start: &ColdStart| !start.has_skipped_terms && (has_observers || self.misses_a_voter(start));
        if !self.cold_start.as_ref().is_some_and(is_due) {
            return false;
        }
        if let Some(start) = &mut self.cold_start {
            start.has_skipped_terms = true;
        }
        let term = self.unused_term();
        self.raw.raft.become_follower(term, INVALID_ID);
        self.hasten_election();
        true
    }

    /// A later term that another history of this log is unlikely to contain. Half of all terms are reserved for ordinary elections.
    pub(super) fn unused_term(&mut self) -> u64 {
        let term = self.raw.raft.term;
        if term < TERM_MAX / 2 { term + SKIPPED_TERMS_MIN + self.timer.next() % SKIPPED_TERMS_MIN } else { term + 1 }
    }

    fn note_log_end(&mut self, node: NodeId, end: (u64, u64)) {
        let is_voter = self.members.conf_state.voters.iter().any(|id| node_of(*id) == node);
        let Some(start) = self.cold_start.as_mut().filter(|_| is_voter) else { return };
        if !start.log_ends.contains_key(&node) {
            start.since = self.ticks;
        }
        let known = start.log_ends.entry(node).or_default();
        *known = end.max(*known);
    }

    /// Whether a candidate whose log ends there may be elected now.
    fn supports(&self, end: (u64, u64)) -> bool {
        let Some(start) = &self.cold_start else { return true };
        let waited = self.ticks - start.since;
        let is_newest = start.log_ends.values().all(|other| *other <= end);
        (waited >= ABSENT_TICKS || !self.misses_a_voter(start)) && (waited >= NEWEST_TICKS || is_newest)
    }

    fn misses_a_voter(&self, start: &ColdStart) -> bool {
        let mut voters = self.members.conf_state.voters.iter();
        voters.any(|id| *id != self.id && !start.log_ends.contains_key(&node_of(*id)))
    }
}
