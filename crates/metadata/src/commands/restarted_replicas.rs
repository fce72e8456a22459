//! What a broker's restart means for its replicas: those whose disk is not provably current leave the ISR and the ELR.

use stream_types::{NodeId, PartitionIndex, Uuid};

use super::leadership::{NO_LEADER, change_of};
use super::{Controller, RegisterBroker};
use crate::features::is_durable_by_default;
use crate::image::{DiskState, PartitionImage, TopicImage, holds};
use crate::record::MetadataRecord;
use crate::recovery::{directory_claim, disk_state};

/// What a registration says about one replica.
#[derive(Clone, Copy)]
struct Restarted {
    disk: DiskState,
    has_log: bool,
}

impl Controller {
    /// The changes to partitions when a new process registers. A single node registers unfenced, and leads at once.
    pub(super) fn restart_replicas(&self, command: &RegisterBroker) -> Vec<MetadataRecord> {
        let broker = command.broker_id;
        let is_restored = command.disks.iter().flat_map(|claim| &claim.directories).any(|directory| directory.is_copy);
        let mut records = Vec::new();
        for (topic, index, partition) in self.partitions().filter(|(_, _, one)| one.replicas.contains(&broker)) {
            let restarted = self.check_replica(command, topic, index, partition);
            let is_trusted = self.is_trusted(command, (topic.id, index), partition, restarted);

            let mut recovery = partition.recovery.clone();
            recovery.update(broker, |evidence| {
                (evidence.has_reported, evidence.position) = (false, None);
                evidence.bound = evidence.bound.filter(|_| command.fenced);
                // A later clean restart does not bring back what an earlier one lacked.
                let leaves_now = partition.has_all(broker) && !is_trusted;
                if leaves_now || !partition.has_all(broker) && restarted.disk < evidence.disk {
                    evidence.disk = restarted.disk;
                }
            });
            // The metadata may come from the same backup, and the other replicas from newer ones.
            for replica in partition.replicas.iter().filter(|_| is_restored) {
                recovery.update(*replica, |other| {
                    (other.has_reported, other.position) = (false, None);
                    other.bound = other.bound.filter(|_| !partition.has_all(broker));
                });
            }
            if recovery != partition.recovery {
                records.push(recovery.to_record(topic.id, index).into());
            }

            let mut change = change_of(topic.id, index);
            if !is_trusted && partition.replicas == [broker] {
                records.push(await_sole_replica(topic.id, index, broker));
            } else if !command.fenced && is_trusted {
                records.extend(self.lead_partition_again(broker, &command.log_dirs, topic, index, partition));
            } else if self.step_down(broker, is_trusted, topic, partition, &mut change) {
                records.push(change.into());
            }
        }
        records
    }

    /// An unfenced broker replicates again, so its logs outgrow their bounds. An empty change drops the bound, and its new partition
    /// epoch invalidates a report of one that is still in flight.
    pub(super) fn expire_bounds(&self, broker: NodeId) -> Vec<MetadataRecord> {
        let catches_up = |partition: &PartitionImage| {
            partition.leader.is_some() && partition.replicas.contains(&broker) && !partition.isr.contains(&broker)
        };
        let partitions = self.partitions().filter(|(_, _, partition)| catches_up(partition));
        partitions.map(|(topic, index, _)| change_of(topic.id, index).into()).collect()
    }

    fn check_replica(
        &self,
        command: &RegisterBroker,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
    ) -> Restarted {
        let assigned = partition.directory_of(command.broker_id);
        let has_directory = holds(&command.log_dirs, assigned.unwrap_or(Uuid::ZERO));
        let Some(claim) = &command.disks else {
            let disk = if command.is_whole && has_directory { DiskState::Current } else { DiskState::Unverified };
            return Restarted { disk, has_log: has_directory };
        };
        let Some(directory) = directory_claim(claim, &topic.name, index, assigned) else {
            let disk = if claim.has_missing_directories { DiskState::Unverified } else { DiskState::Stale };
            return Restarted { disk, has_log: false };
        };
        let disk = disk_state(directory, self.image.broker(command.broker_id).map(|previous| &**previous));

        // Restored metadata may have a lower level than the disk's last process had, and 0.9.0 cannot read that state.
        let is_too_new = disk == DiskState::Synced && !is_durable_by_default(&self.image);
        let disk = if has_directory && !is_too_new { disk } else { disk.min(DiskState::Unverified) };
        Restarted { disk, has_log: has_directory }
    }

    /// Whether the replica keeps its place in the ISR or the ELR.
    fn is_trusted(
        &self,
        command: &RegisterBroker,
        id: (Uuid, PartitionIndex),
        partition: &PartitionImage,
        Restarted { disk, has_log }: Restarted,
    ) -> bool {
        let has_own_log = has_log && disk > DiskState::Stale;
        if partition.replicas.len() > 1 {
            return disk == DiskState::Current;
        }
        if command.fenced {
            return has_own_log;
        }
        // A single node also lacks the logs of a topic that it was creating when it crashed.
        let was_removed = command.disks.as_ref().is_some_and(|claim| claim.removed_logs.contains(&id));
        has_log || disk > DiskState::Stale || !was_removed
    }
}

/// Leaves a partition without a leader until its only replica reports. There is nothing to compare, but the election records where the
/// log ends then.
pub(super) fn await_sole_replica(topic_id: Uuid, index: PartitionIndex, replica: NodeId) -> MetadataRecord {
    let mut change = change_of(topic_id, index);
    change.leader = NO_LEADER;
    change.isr = Some(Vec::new());
    change.last_known_elr = Some(vec![replica.get()]);
    change.into()
}
