//! What peers send.

use std::time::Duration;

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, StateRole};
use stream_types::{NodeId, Uuid};

use super::Node;
use super::status::Capabilities;
use super::tick::TICK_MILLIS;
use crate::election_timer::ELECTION_TICKS;
use crate::error::StepError;
use crate::membership::Standing;
use crate::message::{Body, Envelope, Hello};
use crate::replica::Replica;
use crate::validate::Receiver;

/// Replicas outside the members whose ids are remembered so that they can be answered.
const CORRESPONDENTS_MAX: usize = 1_000;
/// A member that the leader has not heard for so long may be replaced by another directory of its node.
pub(super) const SILENCE_OF_THE_DEAD: Duration = Duration::from_secs(2);
/// Ticks after which two living replicas of one node are two nodes with one id.
const TWIN_TICKS: u64 = 5 * ELECTION_TICKS as u64;
/// The last responses of a process that has ended arrive within so many ticks.
const IN_FLIGHT_TICKS: u64 = ELECTION_TICKS as u64;

impl Node {
    /// Takes a message that node `from` sent; call [`Node::advance`] afterwards.
    ///
    /// Bytes of a peer never stop this node: an error is the peer's and costs only its message.
    pub fn step(&mut self, from: NodeId, bytes: Bytes) -> Result<(), StepError> {
        if self.stopped {
            return Err(StepError::Stopped);
        }
        let envelope = Envelope::decode(bytes).map_err(|error| StepError::Malformed { reason: error.to_string() })?;
        if envelope.from.node != from {
            return Err(StepError::WrongSender { claimed: envelope.from.node });
        }
        if let (Some(ours), Some(theirs)) = (&self.cluster_id, &envelope.cluster_id)
            && ours != theirs
        {
            let (ours, theirs) = (ours.clone(), theirs.clone());
            if matches!(&envelope.body, Body::Hello(hello) if !hello.answer) {
                // It learns the same from the answer.
                self.answer_hello(envelope.from, Standing::Stranger);
            }
            return Err(StepError::ClusterIdMismatch { ours, theirs });
        }
        if self.founding_id.zip(envelope.founding_id).is_some_and(|(ours, theirs)| ours != theirs) {
            if matches!(&envelope.body, Body::Hello(hello) if !hello.answer) {
                self.answer_hello(envelope.from, Standing::Stranger);
            }
            return Err(StepError::OtherFounding);
        }
        if envelope.to_node != self.replica.node {
            return Err(StepError::WrongReceiver { meant: envelope.to_node, ours: self.replica.node });
        }
        let for_us = envelope.to_directory == self.replica.directory || envelope.to_directory == Uuid::ZERO;
        if !for_us || envelope.from == self.replica {
            return Ok(());
        }
        if self.members.is_expelled(envelope.from.raft_id()) {
            if envelope.body != Body::Expelled {
                self.post(from, self.envelope(from, envelope.from.directory, Body::Expelled).encode());
            }
            return Err(StepError::Expelled);
        }
        match envelope.body {
            Body::Expelled | Body::Duplicate if envelope.to_directory != self.replica.directory => Ok(()),
            Body::Expelled if self.raw.raft.leader_id != INVALID_ID => Err(StepError::NeedlessRecovery),
            Body::Expelled => {
                self.expelled_by.get_or_insert((from, self.ticks));
                Ok(())
            }
            Body::Duplicate => {
                self.duplicate_seen_by = (self.raw.raft.leader_id == INVALID_ID).then_some(from);
                Ok(())
            }
            Body::Hello(hello) => self.step_hello(envelope.from, envelope.cluster_id, &hello),
            Body::Raft(message) => {
                let addressed = envelope.to_directory == self.replica.directory;
                let same_cluster = self.cluster_id.is_some() && envelope.cluster_id.is_some();
                if addressed && same_cluster { self.step_raft(envelope.from, *message) } else { Ok(()) }
            }
        }
    }

    fn step_hello(&mut self, from: Replica, cluster_id: Option<String>, hello: &Hello) -> Result<(), StepError> {
        let mut disagrees = false;
        self.exchange_log_ends(from, hello);
        if self.log_is_empty() && !self.is_rejoining() {
            if !hello.empty {
                match (cluster_id, &self.cluster_id) {
                    (Some(cluster_id), None) => self.learn_cluster_id(cluster_id),
                    (None, _) => return Err(StepError::Impossible { reason: "a log without a cluster id" }),
                    _ => {}
                }
            }
            if hello.empty {
                disagrees = !self.founding.heard_empty(from.node, &hello.listed);
            } else if hello.answer {
                self.founding.heard_cluster();
            }
            if hello.answer && hello.standing == Standing::Voter {
                self.log_removed = Some(from.node);
            }
            if hello.answer && hello.leads && hello.standing != Standing::Voter {
                self.welcomed = true;
            }
        }
        if !hello.empty && !hello.leads {
            self.leaderless.insert(from.raft_id());
        }
        if !hello.answer {
            let standing = self.members.standing(from.raft_id());
            self.answer_hello(from, standing);
            if standing == Standing::Stranger {
                self.let_in(from, hello)?;
            }
        }
        if disagrees {
            let (ours, theirs) = (node_list(self.founding.listed()), node_list(&hello.listed));
            return Err(StepError::OtherVoters { ours, theirs });
        }
        Ok(())
    }

    fn answer_hello(&mut self, to: Replica, standing: Standing) {
        let answer = self.hello(true, standing);
        let envelope = self.envelope(to.node, to.directory, Body::Hello(answer));
        self.post(to.node, envelope.encode());
    }

    /// A leader has a stranger copy the log. If that cannot be now, the stranger says hello again.
    fn let_in(&mut self, stranger: Replica, hello: &Hello) -> Result<(), StepError> {
        let leads = self.check_leading().is_ok();
        // Who has the id of the leader does not say hello to it.
        if self.has_live_twin(stranger) || (!leads && self.leader() == Some(stranger.node)) {
            // A wiped disk comes back before its old self counts as silent.
            let since = *self.twins.entry(stranger.raft_id()).or_insert(self.ticks);
            let overlap = Duration::from_millis((self.ticks - since).saturating_sub(IN_FLIGHT_TICKS) * TICK_MILLIS);
            let is_heard_since = self
                .members
                .replicas_of(stranger.node)
                .any(|(id, _)| self.silence(id).is_some_and(|silence| silence < overlap));
            if !is_heard_since && self.ticks - since < TWIN_TICKS {
                return Ok(());
            }
            // It would take the member's place as soon as that restarts. Without a founding id the cluster is not migrated.
            if self.founding_id.is_some() {
                self.post(stranger.node, self.envelope(stranger.node, stranger.directory, Body::Duplicate).encode());
            }
            return Err(StepError::SecondOfItsId);
        }
        self.twins.clear();
        if leads && hello.leads {
            return Err(StepError::OtherQuorum);
        }
        if leads {
            let _ = self.add_learner(stranger);
        }
        Ok(())
    }

    /// Whether another replica of the same node is a member, and answers.
    pub(super) fn has_live_twin(&self, replica: Replica) -> bool {
        let mut others = self.members.replicas_of(replica.node).filter(|(_, other)| *other != replica);
        others.any(|(id, _)| id == self.id || self.silence(id).is_some_and(|silence| silence < SILENCE_OF_THE_DEAD))
    }

    fn step_raft(&mut self, from: Replica, mut message: Message) -> Result<(), StepError> {
        let kind = message.get_msg_type();
        if self.log_is_empty() && !self.is_rejoining() && !(self.welcomed && Self::fills_a_log(kind)) {
            return Ok(());
        }
        if self.detects_divergence(from, &message) {
            return Ok(());
        }
        Receiver { log: &self.raw.raft.raft_log, term: self.raw.raft.term }.check(&message)?;
        if kind == MessageType::MsgSnapshot {
            self.check_snapshot_cluster(&message)?;
        }
        let id = from.raft_id();
        if self.correspondents.len() < CORRESPONDENTS_MAX || self.correspondents.contains_key(&id) {
            self.correspondents.insert(id, from);
        }
        if self.abstains(from.node, &message) || self.postpones_election(from.node, &message) {
            return Ok(());
        }
        let verified = self.verify_heartbeat(&mut message);
        self.forget_acknowledgements(&message);
        let capabilities = (kind == MessageType::MsgHeartbeatResponse).then(|| Capabilities::of(&message));
        // Messages of strangers and of earlier terms are refused by the library; that is no error.
        let _ = self.raw.step(message);
        if matches!(kind, MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse) {
            self.note_contact(id, capabilities);
        }
        self.timer.settle(&mut self.raw);
        verified
    }

    fn check_snapshot_cluster(&self, message: &Message) -> Result<(), StepError> {
        let content = message.get_snapshot().data.clone();
        let checkpoint = crate::checkpoint::Checkpoint::decode(content)
            .map_err(|error| StepError::Malformed { reason: error.to_string() })?;
        match &self.cluster_id {
            Some(ours) if *ours != checkpoint.cluster_id => {
                Err(StepError::ClusterIdMismatch { ours: ours.clone(), theirs: checkpoint.cluster_id })
            }
            _ => Ok(()),
        }
    }

    /// The replica behind a Raft id, as the members or an earlier message name it.
    pub(super) fn replica_of(&self, id: u64) -> Option<Replica> {
        self.members.replicas.get(&id).or_else(|| self.correspondents.get(&id)).copied()
    }

    /// The process of `node` is gone: nobody waits until it has been silent for long enough. A follower of it is probed more slowly; if it
    /// led, an election is due soon.
    pub fn peer_is_gone(&mut self, node: NodeId) {
        let leader = self.replica_of(self.raw.raft.leader_id);
        if !self.stopped
            && self.raw.raft.state == StateRole::Follower
            && leader.is_some_and(|leader| leader.node == node)
        {
            self.forget_leader();
            self.hasten_election();
        }
        if self.stopped || self.raw.raft.state != StateRole::Leader {
            return;
        }
        let ids: Vec<u64> = self.members.replicas_of(node).map(|(id, _)| id).collect();
        for id in ids {
            self.raw.report_unreachable(id);
        }
    }
}

fn node_list(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
