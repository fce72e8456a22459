//! When a damaged replica may be discarded: only when the controller cannot elect it, and another replica leads.

use stream_types::NodeId;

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

/// Decides about the damaged replica on `node`, from the partition's leader, ISR and eligible leader replicas.
pub fn repair_step(node: NodeId, leader: Option<NodeId>, isr: &[NodeId], eligible: &[NodeId]) -> RepairStep {
    if leader == Some(node) || isr.contains(&node) || eligible.contains(&node) {
        let has_successor = isr.iter().any(|replica| *replica != node);
        return if has_successor { RepairStep::StepAside } else { RepairStep::Wait };
    }
    leader.map_or(RepairStep::Wait, |leader| RepairStep::Discard { leader })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_discarded_only_when_it_is_not_electable_and_another_leads() {
        let (me, other) = (NodeId(1), NodeId(2));
        assert_eq!(repair_step(me, Some(me), &[me], &[other]), RepairStep::Wait);
        assert_eq!(repair_step(me, None, &[], &[other]), RepairStep::Wait);
        assert_eq!(repair_step(me, Some(me), &[me, other], &[]), RepairStep::StepAside);
        assert_eq!(repair_step(me, Some(other), &[other], &[me]), RepairStep::StepAside);
        assert_eq!(repair_step(me, Some(other), &[other], &[]), RepairStep::Discard { leader: other });
    }
}
