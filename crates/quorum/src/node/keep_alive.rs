//! What a node may send while it waits for its disk, so that the others do not take a slow sync for its death.

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, StateRole};
use stream_types::NodeId;

use super::Node;
use crate::message::Body;

impl Node {
    /// A leader's heartbeats, or a follower's heartbeat response. Another thread may repeat them during [`Node::advance`].
    ///
    /// They need no sync, because they grant no vote and acknowledge no entry. Their term is one that its candidate has synced.
    pub fn keep_alives(&self) -> Vec<(NodeId, Bytes)> {
        let raft = &self.raw.raft;
        if self.stopped || self.log_is_empty() || self.is_rejoining() {
            return Vec::new();
        }
        let encode = |kind, message: Message| {
            let to = self.replica_of(message.to).filter(|_| message.to != self.id)?;
            let mut message = Message { from: self.id, term: raft.term, ..message };
            message.set_msg_type(kind);
            Some((to.node, self.envelope(to.node, to.directory, Body::Raft(Box::new(message))).encode()))
        };
        match raft.state {
            StateRole::Leader => {
                let heartbeat = |to: &u64| {
                    // As in Raft's own heartbeat, and no further than what has been released.
                    let commit = raft.prs().get(*to)?.matched.min(self.applied);
                    encode(MessageType::MsgHeartbeat, Message { to: *to, commit, ..Message::default() })
                };
                self.members.replicas.keys().filter_map(heartbeat).collect()
            }
            StateRole::Follower => {
                // The candidate may win without this vote, while that is being synced.
                let to = if raft.leader_id == INVALID_ID { raft.vote } else { raft.leader_id };
                let mut response = Message { to, ..Message::default() };
                self.add_capabilities(&mut response);
                encode(MessageType::MsgHeartbeatResponse, response).into_iter().collect()
            }
            StateRole::PreCandidate | StateRole::Candidate => Vec::new(),
        }
    }
}
