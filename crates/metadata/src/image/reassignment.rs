//! What a partition's reassignment waits for (KIP-455).
//!
//! A replica that is both being added and being removed belongs to a plan that was cancelled or replaced.

use stream_types::NodeId;

use super::PartitionImage;

impl PartitionImage {
    /// The number of its replicas, without those that a reassignment is adding.
    pub fn replication_factor(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding_replicas.len())
    }

    /// The replicas that it has once the reassignment ends, the preferred leader first.
    pub fn target_replicas(&self) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().copied().filter(|replica| !self.removing_replicas.contains(replica))
    }

    /// The one replica that a reassignment keeps, if that is one of several from before it.
    pub fn only_survivor(&self) -> Option<NodeId> {
        let mut kept = self.target_replicas();
        let survivor = kept.next().filter(|first| kept.next().is_none() && !self.adding_replicas.contains(first));
        survivor.filter(|_| self.replication_factor() > 1)
    }

    /// The members of the ISR that stay. None without a reassignment, or while that waits for a replica to catch up.
    pub fn remaining_isr(&self) -> Vec<NodeId> {
        if self.is_reassigning() && self.has_target_in_sync() { self.isr_of_target() } else { Vec::new() }
    }

    /// Whether every new replica is in sync. If the replication factor goes down, all that stay have to be: otherwise in-sync replicas
    /// would be traded for ones that are down.
    pub(crate) fn has_target_in_sync(&self) -> bool {
        let lowers_factor = self.removing_replicas.len() > self.adding_replicas.len();
        let mut required =
            self.target_replicas().filter(|replica| lowers_factor || self.adding_replicas.contains(replica));
        required.all(|replica| self.isr.contains(&replica))
    }

    pub(crate) fn isr_of_target(&self) -> Vec<NodeId> {
        self.isr.iter().copied().filter(|member| !self.removing_replicas.contains(member)).collect()
    }

    /// Whether the reassignment removes a replica that may be one of two that have synced a committed record.
    pub(crate) fn removes_electable_replica(&self) -> bool {
        self.removing_replicas.iter().any(|replica| self.has_all(*replica) || self.last_known_elr.contains(replica))
    }
}
