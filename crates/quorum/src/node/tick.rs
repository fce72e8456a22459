//! The passing of time.

use raft::eraftpb::MessageType;
use raft::{ProgressState, SnapshotStatus, StateRole};
use stream_types::{Monotonic, NodeId, Now, Uuid};

use super::Node;
use crate::election_timer::ELECTION_TICKS;
use crate::membership::Standing;
use crate::message::{Body, Envelope, Hello};

/// Length of one tick (milliseconds): elections after one to two seconds, heartbeats every 150 ms.
pub(super) const TICK_MILLIS: u64 = 50;
/// Ticks that a late caller makes up for; the rest is forgotten, so that a pause is no election.
const TICKS_AT_ONCE_MAX: u32 = 3;
/// Ticks between two hellos of a node that is not a member.
const HELLO_TICKS: u64 = 10;
/// Ticks between two hellos of a leader to voters that it misses, and of a member that has no leader.
const SEARCH_TICKS: u64 = 100;
/// Ticks after a start in which voters that hear each other do not wait for a leader to fall silent.
const START_TICKS: u64 = 60;
/// Ticks after which a snapshot that was sent and not acknowledged counts as lost.
const SNAPSHOT_TICKS: u64 = 4 * ELECTION_TICKS as u64;

impl Node {
    /// Tells the time. Call it at [`Node::next_deadline`] or more often, then [`Node::advance`].
    pub fn tick(&mut self, now: Now) {
        self.now = now;
        if self.stopped {
            return;
        }
        let mut made_up = 0;
        while self.next_tick <= now.monotonic {
            if made_up == TICKS_AT_ONCE_MAX {
                self.next_tick = now.monotonic;
                break;
            }
            made_up += 1;
            self.next_tick = self.next_tick.plus(std::time::Duration::from_millis(TICK_MILLIS));
            self.tick_once();
        }
    }

    /// When [`Node::tick`] is due; none while time changes nothing: a leader that is the only member.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let alone = self.members.replicas.len() == 1 && self.members.is_sole_voter(self.id);
        let quiet = alone && self.raw.raft.state == StateRole::Leader && self.absent_voters().next().is_none();
        if quiet || self.stopped { None } else { Some(self.next_tick) }
    }

    /// Sets further nodes to greet while there is no leader: voters that neither the configuration nor this log may name.
    pub fn set_discovered_voters(&mut self, voters: Vec<NodeId>) {
        self.discovered_voters = voters;
    }

    fn tick_once(&mut self) {
        self.ticks += 1;
        self.expire_leader();
        self.resume_election();
        self.raw.tick();
        self.timer.settle(&mut self.raw);
        let is_stranger = self.members.standing(self.id) == Standing::Stranger;
        // Whoever was forgotten while it was away knows only that nobody leads it.
        let is_forgotten = || self.ticks % SEARCH_TICKS == 1 && self.raw.raft.leader_id == raft::INVALID_ID;
        if (is_stranger && self.ticks % HELLO_TICKS == 1) || is_forgotten() {
            self.say_hello();
        }
        if self.ticks % SEARCH_TICKS == 1 && self.check_leading().is_ok() {
            self.look_for_other_quorums();
        }
        self.give_up_snapshots();
        if self.ticks < START_TICKS && self.raw.raft.leader_id == raft::INVALID_ID && self.hears_a_majority() {
            self.hasten_election();
        }
    }

    /// Whether the voters that are there could elect somebody. Where they have a leader they do not vote, and its heartbeat comes soon.
    fn hears_a_majority(&self) -> bool {
        let voters = &self.members.conf_state.voters;
        let heard = voters.iter().filter(|voter| self.leaderless.contains(voter)).count();
        voters.contains(&self.id) && heard > 0 && heard >= voters.len() / 2
    }

    /// Each of the voters stands in another moment.
    pub(super) fn hasten_election(&mut self) {
        if self.raw.raft.state == StateRole::Follower {
            let voters = self.members.conf_state.voters.iter();
            self.timer.hasten(&mut self.raw, voters.filter(|voter| **voter < self.id).count());
        }
    }

    /// Asks every listed voter, those that the log names, and whoever leads, for a cluster to found or to join. The list may be older than
    /// the log: who has just lost its vote finds a leader that it never listed.
    fn say_hello(&mut self) {
        let leader = self.replica_of(self.raw.raft.leader_id).map(|replica| replica.node);
        let mut nodes = self.config.voters.clone();
        nodes.extend(leader);
        nodes.extend(&self.discovered_voters);
        let voters = self.members.conf_state.voters.iter();
        nodes.extend(voters.filter_map(|id| self.members.replicas.get(id)).map(|replica| replica.node));
        nodes.sort_unstable();
        nodes.dedup();
        nodes.retain(|node| *node != self.replica.node);
        self.greet(nodes);
    }

    /// Listed voters that have never come may be a cluster of their own.
    fn look_for_other_quorums(&mut self) {
        self.greet(self.absent_voters().collect());
    }

    fn greet(&mut self, nodes: Vec<NodeId>) {
        for node in nodes {
            let hello = self.hello(false, Standing::Stranger);
            self.post(node, self.envelope(node, Uuid::ZERO, Body::Hello(hello)).encode());
        }
    }

    fn absent_voters(&self) -> impl Iterator<Item = NodeId> {
        let members = &self.members;
        self.config.voters.iter().copied().filter(|node| members.replicas_of(*node).next().is_none())
    }

    pub(super) fn hello(&self, answer: bool, standing: Standing) -> Hello {
        Hello {
            answer,
            empty: self.log_is_empty(),
            leads: matches!(self.leadership(), super::Leadership::Leading { .. }),
            standing,
            // A node that copies its log again takes no part in founding a cluster.
            listed: if self.log_is_empty() && !self.is_rejoining() {
                self.founding.listed().to_vec()
            } else {
                Vec::new()
            },
        }
    }

    pub(super) fn envelope(&self, to_node: NodeId, to_directory: Uuid, body: Body) -> Envelope {
        Envelope {
            cluster_id: self.cluster_id.clone(),
            founding_id: self.founding_id,
            from: self.replica,
            to_node,
            to_directory,
            body,
        }
    }

    /// Raft sends nothing to a follower between a snapshot and its acknowledgement, and either may
    /// be lost.
    pub(super) fn note_snapshot_sent(&mut self, to: u64) {
        self.snapshots_sent.insert(to, self.ticks + SNAPSHOT_TICKS);
    }

    fn give_up_snapshots(&mut self) {
        if self.snapshots_sent.is_empty() {
            return;
        }
        let due: Vec<u64> =
            self.snapshots_sent.iter().filter(|(_, deadline)| **deadline <= self.ticks).map(|(to, _)| *to).collect();
        for to in due {
            self.snapshots_sent.remove(&to);
            let waits = self.raw.raft.prs().get(to).is_some_and(|progress| progress.state == ProgressState::Snapshot);
            if waits {
                self.raw.report_snapshot(to, SnapshotStatus::Failure);
            }
        }
    }

    /// Whether a message of this type may change a node whose log is empty.
    pub(super) fn fills_a_log(kind: MessageType) -> bool {
        matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot)
    }
}
