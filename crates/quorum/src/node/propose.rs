//! What only the leader does: proposing entries, and transferring the leadership.

use bytes::Bytes;
use raft::StateRole;
use stream_types::{LeaderEpoch, NodeId};

use super::{Leadership, Node};
use crate::error::ProposeError;

impl Node {
    /// Largest entry that may be proposed (bytes).
    pub const ENTRY_BYTES_MAX: usize = 8 * 1024 * 1024;

    /// Proposes an entry, and returns its Raft index. The next [`Node::advance`] writes it.
    ///
    /// The entry is committed when [`super::Effects::committed`] has it, with this index and the current term. After a leadership
    /// change, another entry may take its index.
    ///
    /// # Errors
    /// When the entry is too large, Raft drops it, or the last reported leadership was not [`Leadership::Leading`].
    pub fn propose(&mut self, data: Bytes) -> Result<u64, ProposeError> {
        if data.len() > Self::ENTRY_BYTES_MAX {
            return Err(ProposeError::TooLarge { bytes: data.len() });
        }
        assert!(!data.is_empty(), "an empty entry is Raft's own");
        self.check_leading()?;

        self.raw.propose(Vec::new(), data.into()).map_err(|_| ProposeError::Busy)?;
        Ok(self.raw.raft.raft_log.last_index())
    }

    pub(super) fn check_leading(&self) -> Result<(), ProposeError> {
        let raft = &self.raw.raft;
        let epoch = LeaderEpoch(raft.term as i32);

        // A caller that has not learned of this term yet would have computed its entry from an outdated state.
        let is_reported = self.reported_leadership == Some(Leadership::Leading { epoch });
        if is_reported && raft.state == StateRole::Leader && !self.stopped {
            return Ok(());
        }

        Err(ProposeError::NotLeader { leader: self.leader() })
    }

    /// The leader, if it is known. This node names itself only once it has applied the entries of all earlier terms.
    pub fn leader(&self) -> Option<NodeId> {
        match self.leadership() {
            Leadership::Leading { .. } => Some(self.replica.node),
            Leadership::Following { leader, .. } => leader,
        }
    }

    /// Whether a leadership transfer is in progress. Proposals are rejected meanwhile.
    pub fn is_resigning(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }

    /// Starts a leadership transfer, as before a controlled shutdown. Returns whether it did.
    pub fn resign(&mut self) -> bool {
        if self.check_leading().is_err() {
            return false;
        }

        let Some(successor) = self.best_successor() else { return false };
        self.raw.transfer_leader(successor);
        true
    }

    /// The Raft id of the active voter that has the least to catch up. The highest id breaks a tie.
    fn best_successor(&self) -> Option<u64> {
        let mut candidates = Vec::new();
        for (id, progress) in self.raw.raft.prs().iter() {
            let is_other_voter = *id != self.id && self.members.conf_state.voters.contains(id);
            if is_other_voter && progress.recent_active {
                candidates.push((progress.matched, *id));
            }
        }

        candidates.into_iter().max().map(|(_, id)| id)
    }
}
