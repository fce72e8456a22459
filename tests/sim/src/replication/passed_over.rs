//! Committed records that an election has passed over.
//!
//! Invariant: a replica that truncates them sets them aside and reports it, unless the leader has deleted their offsets by then.
//!
//! Without the operator, an election may pass over records that a disk still holds only if a restored volume
//! passed for an intact disk, or the winner ends in a later epoch (docs/contributors/adr/2026-12-25-election-by-log-comparison.md).

use stream_codec::batch::{BatchHeader, HEADER_BYTES};
use stream_log::SetAside;
use stream_log::disk::Disk;
use stream_metadata::image::{DiskState, PartitionImage};
use stream_types::{LeaderEpoch, NodeId, Offset};

use super::Replication;
use super::config::Partition;
use crate::violation::{Checked, Violation, promise};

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

    /// Checks that the reported files hold the passed-over records that a follower has just removed.
    pub(super) fn audit_set_aside(
        &mut self,
        partition: Partition,
        node: NodeId,
        mut removed: Vec<(Offset, LeaderEpoch)>,
        reports: &[SetAside],
    ) -> Checked {
        if removed.is_empty() {
            return Ok(());
        }
        for report in reports {
            let batches =
                read_headers(&self.machine(node).disk, report).map_err(|error| Violation(error.to_string()))?;
            for batch in batches {
                let offsets = batch.base_offset..batch.next_offset();
                removed.retain(|(offset, epoch)| !offsets.contains(offset) || *epoch != batch.partition_leader_epoch);
            }
        }
        promise!(
            removed.is_empty(),
            "{partition:?}: broker {node} did not set the committed records {removed:?} aside"
        );
        self.trace.outcome("replication/records-set-aside");
        Ok(())
    }
}

fn read_headers(disk: &dyn Disk, report: &SetAside) -> std::io::Result<Vec<BatchHeader>> {
    let mut headers = Vec::new();
    for entry in disk.list(&report.dir)? {
        let (bytes, mut position) = (disk.read(&report.dir.join(entry.name), 1 << 24)?, 0);
        while let Some(Ok(header)) = bytes.get(position..position + HEADER_BYTES).map(BatchHeader::parse) {
            position += header.size();
            headers.extend((position <= bytes.len()).then_some(header));
        }
    }
    Ok(headers)
}
