//! What DescribeQuorum tells.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::StateRole;
use raft::eraftpb::Message;
use serde::{Deserialize, Serialize};
use stream_types::{LeaderEpoch, Monotonic, NodeId, Now, Offset, Uuid};

use super::Node;
use super::step::SILENCE_OF_THE_DEAD;
use crate::membership::Standing;
use crate::replica::{Replica, node_of};

/// When a follower was last in touch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Contact {
    last_heard: Option<Now>,
    last_caught_up: Option<Now>,
    /// From its last heartbeat response.
    capabilities: Option<Capabilities>,
}

/// What a node reports with each heartbeat response, in two fields that Raft does not use there. A release that does not know one
/// leaves it at 0, and ignores it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capabilities {
    level: i16,
    state_bytes_max: u64,
}

impl Capabilities {
    pub(super) fn of(response: &Message) -> Capabilities {
        Capabilities { level: i16::try_from(response.index).unwrap_or(0), state_bytes_max: response.reject_hint }
    }
}

/// The quorum as this node sees it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct QuorumStatus {
    /// The node that leads.
    pub leader: Option<NodeId>,
    /// The Raft term.
    pub leader_epoch: LeaderEpoch,
    /// First offset that is not committed yet.
    pub high_watermark: Offset,
    /// First offset that this node's log does not hold yet.
    pub log_end_offset: Offset,
    /// The voters, by node.
    pub voters: Vec<ReplicaStatus>,
    /// The learners, by node; Kafka calls them observers.
    pub observers: Vec<ReplicaStatus>,
    /// Listed voters that this node waits for before there is a cluster. Its own business, and told to nobody.
    #[serde(skip)]
    pub awaited: Vec<NodeId>,
}

/// One member. Only a leader knows the offsets and times of the others.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// Which replica.
    pub replica: Replica,
    /// First offset that it is not known to hold; [`Offset::NONE`] if nothing is known.
    pub log_end_offset: Offset,
    /// When it last asked for or acknowledged entries.
    pub last_fetch: Option<Now>,
    /// When it last held everything.
    pub last_caught_up: Option<Now>,
}

impl Node {
    /// The quorum as this node sees it.
    pub fn status(&self) -> QuorumStatus {
        let raft = &self.raw.raft;
        let mut status = QuorumStatus {
            leader: self.leader(),
            leader_epoch: LeaderEpoch(raft.term as i32),
            high_watermark: Offset(raft.raft_log.committed as i64),
            log_end_offset: Offset(raft.raft_log.last_index() as i64),
            voters: Vec::new(),
            observers: Vec::new(),
            awaited: if self.log_is_empty() && !self.is_rejoining() { self.founding.awaited() } else { Vec::new() },
        };
        for (id, replica) in &self.members.replicas {
            let member = self.replica_status(*id, *replica);
            match self.members.standing(*id) {
                Standing::Voter => status.voters.push(member),
                Standing::Learner => status.observers.push(member),
                Standing::Stranger => {}
            }
        }
        status
    }

    /// The cluster id, once it is known.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// When a node last answered this one, as its leader. One that has lost its vote is no member for a moment, and not silent.
    pub fn last_heard(&self, node: NodeId) -> Option<Monotonic> {
        let of_node = self.contacts.iter().filter(|(id, _)| node_of(**id) == node);
        of_node.filter_map(|(_, contact)| Some(contact.last_heard?.monotonic)).max()
    }

    /// How long a follower has said nothing to this leader.
    pub(super) fn silence(&self, id: u64) -> Option<Duration> {
        let heard = self.contacts.get(&id)?.last_heard?;
        (self.raw.raft.state == StateRole::Leader).then(|| self.now.monotonic.since(heard.monotonic))
    }

    /// The nodes that are voters or learners.
    pub fn member_nodes(&self) -> BTreeSet<NodeId> {
        self.members.replicas.values().map(|replica| replica.node).collect()
    }

    /// Sets the id that tells this cluster from another with the same cluster id. Messages with a different one are refused.
    pub fn set_founding_id(&mut self, founding_id: Option<Uuid>) {
        self.founding_id = founding_id;
    }

    /// Sets the highest feature level that this node supports, which it reports to every leader.
    pub fn set_supported_level(&mut self, level: i16) {
        self.level = level;
    }

    /// The highest feature level that a node supports, if it is responding to this leader.
    pub fn supported_level(&self, node: NodeId) -> Option<i16> {
        if node == self.replica.node {
            return Some(self.level);
        }
        let responds = |id: u64| self.silence(id).is_some_and(|silence| silence < SILENCE_OF_THE_DEAD);
        let responding = self.members.replicas_of(node).filter(|(id, _)| responds(*id));
        responding.filter_map(|(id, _)| Some(self.contacts.get(&id)?.capabilities?.level)).min()
    }

    /// Sets how large a state machine this node can hold (bytes), which it reports to every leader.
    pub fn set_state_bytes_max(&mut self, bytes: u64) {
        // It travels in the field of a Raft index, and peers refuse a message with a much larger one.
        self.state_bytes_max = bytes.min(1 << 60);
    }

    /// The lowest such limit, and the member that has it. One that has gone silent counts with its last report: it has to start again.
    pub fn lowest_state_bytes_max(&self) -> Option<(u64, NodeId)> {
        let others = self
            .members
            .replicas
            .iter()
            .filter(|(id, _)| **id != self.id)
            .filter_map(|(id, replica)| Some((self.contacts.get(id)?.capabilities?.state_bytes_max, replica.node)));
        others.chain([(self.state_bytes_max, self.replica.node)]).filter(|(bytes, _)| *bytes > 0).min()
    }

    /// Writes this node's [`Capabilities`] into its heartbeat response.
    pub(super) fn add_capabilities(&self, response: &mut Message) {
        response.index = u64::from(self.level.unsigned_abs());
        response.reject_hint = self.state_bytes_max;
    }

    /// Which replica this node is.
    pub fn replica(&self) -> Replica {
        self.replica
    }

    fn replica_status(&self, id: u64, replica: Replica) -> ReplicaStatus {
        let raft = &self.raw.raft;
        let leads = raft.state == StateRole::Leader;
        if id == self.id {
            let log_end_offset = Offset(raft.raft_log.last_index() as i64);
            let now = leads.then_some(self.now);
            return ReplicaStatus { replica, log_end_offset, last_fetch: now, last_caught_up: now };
        }
        let contact = self.contacts.get(&id).copied().filter(|_| leads).unwrap_or_default();
        let matched = raft.prs().get(id).filter(|_| leads).map(|progress| Offset(progress.matched as i64));
        ReplicaStatus {
            replica,
            log_end_offset: matched.unwrap_or(Offset::NONE),
            last_fetch: contact.last_heard,
            last_caught_up: contact.last_caught_up,
        }
    }

    pub(super) fn note_contact(&mut self, id: u64, capabilities: Option<Capabilities>) {
        let raft = &self.raw.raft;
        let Some(progress) = raft.prs().get(id).filter(|_| raft.state == StateRole::Leader) else { return };
        let caught_up = progress.matched >= raft.raft_log.last_index();
        let contact = self.contacts.entry(id).or_default();
        contact.last_heard = Some(self.now);
        contact.capabilities = capabilities.or(contact.capabilities);
        if caught_up {
            contact.last_caught_up = Some(self.now);
        }
    }
}
