//! When a damaged replica may be discarded: only when the controller cannot elect it, and another replica leads.

use stream_types::{LeaderEpoch, NodeId};

/// The next step for a damaged replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairStep {
    /// Keep the log: no other replica is known to have its records.
    Wait,
    /// Ask the controller to remove this replica from the leadership, the ISR and the eligible leader replicas.
    StepAside,
    /// Discard the log and replicate it again.
    Discard {
        /// The broker that has all committed records.
        leader: NodeId,
    },
}

/// The repair of one damaged replica, which has stopped fetching.
#[derive(Clone, Copy, Debug)]
pub struct Repair {
    node: NodeId,
    /// Until this leader epoch ends, a delayed Fetch or AlterPartition can put the replica back into the ISR.
    last_fetch_epoch: LeaderEpoch,
}

impl Repair {
    /// Begins in `leader_epoch`. Stepping aside ends that epoch.
    pub fn new(node: NodeId, leader_epoch: LeaderEpoch) -> Repair {
        Repair { node, last_fetch_epoch: leader_epoch }
    }

    /// Decides from the partition's leader, its epoch, the ISR and the eligible leader replicas.
    pub fn step(&self, leader: Option<NodeId>, epoch: LeaderEpoch, isr: &[NodeId], eligible: &[NodeId]) -> RepairStep {
        let node = self.node;
        if leader == Some(node) || isr.contains(&node) || eligible.contains(&node) {
            let has_successor = isr.iter().chain(eligible).any(|replica| *replica != node);
            return if has_successor { RepairStep::StepAside } else { RepairStep::Wait };
        }
        match leader {
            None => RepairStep::Wait,
            Some(_) if epoch <= self.last_fetch_epoch => RepairStep::StepAside,
            Some(leader) => RepairStep::Discard { leader },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_discarded_only_when_it_is_not_electable_and_another_leads() {
        let (me, other, epoch) = (NodeId(1), NodeId(2), LeaderEpoch(5));
        let repair = Repair::new(me, LeaderEpoch(4));
        assert_eq!(repair.step(Some(me), epoch, &[me], &[]), RepairStep::Wait);
        assert_eq!(repair.step(Some(me), epoch, &[me], &[other]), RepairStep::StepAside);
        assert_eq!(repair.step(None, epoch, &[], &[other]), RepairStep::Wait);
        assert_eq!(repair.step(Some(me), epoch, &[me, other], &[]), RepairStep::StepAside);
        assert_eq!(repair.step(Some(other), epoch, &[other], &[me]), RepairStep::StepAside);
        assert_eq!(repair.step(Some(other), epoch, &[other], &[]), RepairStep::Discard { leader: other });
    }

    #[test]
    fn a_replica_is_kept_while_its_last_fetch_counts() {
        let (me, other, epoch) = (NodeId(1), NodeId(2), LeaderEpoch(4));
        assert_eq!(Repair::new(me, epoch).step(Some(other), epoch, &[other], &[]), RepairStep::StepAside);
    }
}
