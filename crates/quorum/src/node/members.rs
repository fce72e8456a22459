//! Who decides: learners join, listed voters are promoted, operators add and remove.

use std::collections::BTreeSet;

use raft::ProgressState;
use raft::eraftpb::ConfChangeV2;
use serde::{Deserialize, Serialize};
use stream_types::NodeId;

use super::{Leadership, Node};
use crate::change::{Change, Step};
use crate::entry::Kind;
use crate::error::ProposeError;
use crate::membership::{MEMBERS_MAX, Standing};
use crate::replica::Replica;

/// What an operator changes about who decides.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MemberChange {
    /// A learner votes from now on.
    Promote(Replica),
    /// A voter votes no more.
    RemoveVoter(Replica),
    /// A learner that is gone for good is forgotten.
    Forget(Replica),
}

impl Node {
    /// Whether the log names other members, as far as it has been written here; asked before [`Node::advance`] has applied it.
    pub fn knows_others(&self) -> bool {
        let log = self.raw.store();
        let mut members: BTreeSet<u64> = self.members.replicas.keys().copied().collect();
        let entries = (log.base().index + 1..=log.last().index).filter_map(|index| log.entry(index));
        let changes = entries.filter(|entry| matches!(Kind::of(entry), Kind::Change));
        for step in
            changes.filter_map(|entry| Change::decode(entry.context.clone()).ok()).flat_map(|change| change.steps)
        {
            match step {
                Step::AddVoter(replica) | Step::AddLearner(replica) => members.insert(replica.raft_id()),
                Step::Remove(id) => members.remove(&id),
            };
        }
        members.iter().any(|id| *id != self.id)
    }

    /// Proposes what an operator wants.
    pub fn change_members(&mut self, change: MemberChange) -> Result<u64, ProposeError> {
        match change {
            MemberChange::Promote(replica) => self.promote(&[replica]),
            MemberChange::RemoveVoter(replica) => self.remove_voter(replica),
            MemberChange::Forget(replica) => self.remove_learner(replica),
        }
    }

    /// Adds a replica that copies the log and decides nothing. A learner of the same node that it
    /// replaces (its disk was wiped) is dropped in the same step.
    pub fn add_learner(&mut self, replica: Replica) -> Result<u64, ProposeError> {
        self.check_change()?;
        if self.members.replicas.contains_key(&replica.raft_id()) {
            return Err(ProposeError::DuplicateReplica);
        }
        if self.members.replicas.len() >= MEMBERS_MAX {
            return Err(ProposeError::Busy);
        }
        let mut steps = vec![Step::AddLearner(replica)];
        for (id, _) in self.members.replicas_of(replica.node) {
            if self.members.standing(id) == Standing::Learner {
                steps.push(Step::Remove(id));
            }
        }
        self.propose_change(&Change::of(steps))
    }

    /// Makes learners voters, all in one (joint) step, which also removes the voters of the same nodes that they replace.
    pub fn promote(&mut self, replicas: &[Replica]) -> Result<u64, ProposeError> {
        self.check_change()?;
        let mut steps = Vec::with_capacity(replicas.len());
        for replica in replicas {
            match self.members.standing(replica.raft_id()) {
                Standing::Stranger => return Err(ProposeError::UnknownReplica),
                Standing::Voter => return Err(ProposeError::DuplicateReplica),
                Standing::Learner => steps.push(Step::AddVoter(*replica)),
            }
            let replaced = self.members.replicas_of(replica.node).filter(|(_, other)| other != replica);
            steps.extend(replaced.map(|(id, _)| Step::Remove(id)));
        }
        self.propose_change(&Change::of(steps))
    }

    /// Removes a voter. It may come back as a learner, but is not promoted again by itself.
    pub fn remove_voter(&mut self, replica: Replica) -> Result<u64, ProposeError> {
        self.check_change()?;
        let id = replica.raft_id();
        if self.members.standing(id) != Standing::Voter {
            return Err(ProposeError::UnknownReplica);
        }
        if self.members.is_sole_voter(id) {
            return Err(ProposeError::LastVoter);
        }
        self.propose_change(&Change { steps: vec![Step::Remove(id)], barred: vec![id] })
    }

    /// Removes a learner. If it still runs, it comes back by itself.
    pub fn remove_learner(&mut self, replica: Replica) -> Result<u64, ProposeError> {
        self.check_change()?;
        let id = replica.raft_id();
        if self.members.standing(id) != Standing::Learner {
            return Err(ProposeError::UnknownReplica);
        }
        self.propose_change(&Change::of(vec![Step::Remove(id)]))
    }

    fn check_change(&self) -> Result<(), ProposeError> {
        self.check_leading()?;
        if self.raw.raft.has_pending_conf() || self.members.is_joint() {
            return Err(ProposeError::ChangeInProgress);
        }
        Ok(())
    }

    fn propose_change(&mut self, change: &Change) -> Result<u64, ProposeError> {
        self.raw.propose_conf_change(change.encode(), change.to_raft()).map_err(|_| ProposeError::Busy)?;
        Ok(self.raw.raft.raft_log.last_index())
    }

    /// What a leader does for the membership by itself. Returns whether it proposed something.
    pub(super) fn lead_members(&mut self) -> bool {
        if !matches!(self.leadership(), Leadership::Leading { .. }) || self.raw.raft.has_pending_conf() {
            return false;
        }
        if self.members.is_joint() {
            // A leader that fell before it left the joint configuration leaves it to its successor.
            return self.raw.propose_conf_change(Vec::new(), ConfChangeV2::default()).is_ok();
        }
        if self.check_leading().is_err() {
            return false;
        }
        let ready = self.ready_to_promote();
        !ready.is_empty() && self.promote(&ready).is_ok()
    }

    /// The listed voters that are learners and hold all that is committed. While there is one voter and the list names several
    /// more, one alone has to wait for the next: with two voters, losing either would stop every change.
    fn ready_to_promote(&self) -> Vec<Replica> {
        let committed = self.raw.raft.raft_log.committed;
        let members = &self.members;
        let is_ready = |id: &u64| {
            self.raw.raft.prs().get(*id).is_some_and(|progress| {
                // A learner that caught up through a snapshot stays in the probing state until the next entry.
                progress.recent_active && progress.state != ProgressState::Snapshot && progress.matched >= committed
            })
        };
        // A voter that an operator added is not listed, and replaces its wiped disk all the same.
        let is_to_vote = |node: NodeId| {
            self.config.voters.contains(&node)
                || members.replicas_of(node).any(|(id, _)| members.standing(id) == Standing::Voter)
        };
        let learners = members.conf_state.learners.iter().filter(|id| !members.barred.contains(id) && is_ready(id));
        let ready: Vec<Replica> = learners
            .filter_map(|id| members.replicas.get(id).copied())
            .filter(|replica| is_to_vote(replica.node) && !self.has_live_twin(*replica))
            .collect();
        let nodes = |ids: &[u64]| -> BTreeSet<NodeId> {
            ids.iter().filter_map(|id| members.replicas.get(id)).map(|replica| replica.node).collect()
        };
        let voters = nodes(&members.conf_state.voters);
        let barred: Vec<u64> = members.barred.iter().copied().collect();
        let barred = nodes(&barred);
        let expected = self.config.voters.iter().filter(|node| !barred.contains(node)).count();
        let after =
            voters.iter().copied().chain(ready.iter().map(|replica| replica.node)).collect::<BTreeSet<_>>().len();
        if voters.len() == 1 && after == 2 && expected > 2 { Vec::new() } else { ready }
    }
}
