//! The cases in which an election by log comparison is known to pass over committed records, or over their deletion
//! (docs/adr/2026-12-25-election-by-log-comparison.md). The oracle permits a loss in these and in no others.

use stream_log::LogReader;
use stream_metadata::image::{DiskState, PartitionImage};
use stream_types::{LeaderEpoch, NodeId, Offset};

use super::Replication;
use super::config::Partition;

impl Replication<'_> {
    /// Tells the history of an election by log comparison. A restored volume can pass for one of the two intact disks that end the
    /// wait for the third replica.
    pub(super) fn observe_election(&mut self, partition: Partition, old: &PartitionImage, new: &PartitionImage) {
        if old.leader.is_some() || new.leader.is_none_or(|leader| old.has_all(leader)) {
            return;
        }
        self.trace.outcome("replication/logs-compared");
        self.history_mut(partition).was_compared = true;
        let is_intact = |node: &&NodeId| old.recovery.of(**node).disk >= DiskState::Intact;
        let witnesses: Vec<_> = old.replicas.iter().filter(is_intact).map(|node| self.machine(*node)).collect();
        let is_one_absent = self.control.image().offline_replicas(new).next().is_some();
        if is_one_absent && witnesses.len() >= 2 && witnesses.iter().any(|machine| machine.has_restored_volume) {
            self.note(format_args!("{partition:?}: a restored volume may have passed for an intact disk"));
            self.history_mut(partition).accept_loss(new.leader_epoch);
            self.has_had_disaster = true;
        }
    }

    /// How much of what a replica holds an election knows of: records fetched while it was fenced lie beyond its bound.
    pub(super) fn known_to_controller(&self, partition: Partition, node: NodeId, held: Offset) -> Offset {
        let bound = partition.state(self.control.image()).recovery.of(node).bound;
        bound.filter(|_| self.machine(node).has_fetched_while_fenced).map_or(held, |bound| held.min(bound.end_offset))
    }
}

/// Whether an uncommitted tail wins against the committed records, because its last epoch is later than theirs.
pub(super) fn tail_outranks(tail: Option<LeaderEpoch>, committed: Option<LeaderEpoch>) -> bool {
    tail.zip(committed).is_some_and(|(tail, committed)| tail > committed)
}

/// Whether a replica that missed a deletion wins against those that have it, because of an uncommitted tail.
pub(super) fn tail_undoes_deletion(log: &LogReader, common_end: Offset, deleted_below: Offset) -> bool {
    log.log_start() < deleted_below && log.log_end() > common_end
}
