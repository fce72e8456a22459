//! The operator: reassigns partitions, elects leaders, deletes records, and backs up, wipes and restores disks.
//!
//! Invariant: requesting a reassignment does not make a writable partition refuse acks=all.

use std::sync::Arc;

use stream_metadata::controller::{AlterPartitionReassignments, ElectLeaders, ElectionType, PartitionReassignment};
use stream_metadata::{Command, PartitionImage};
use stream_types::NodeId;

use super::config::{NODES, Partition};
use super::faults::Exit;
use super::machine::{Machine, Snapshot};
use super::process::ProcessEvent;
use super::{Event, Replication};
use crate::violation::{Checked, promise};

impl Replication<'_> {
    pub(super) fn operate(&mut self) -> Checked {
        self.schedule.at(self.millis + self.operator_random.between(50, 700), Event::Operate);
        let (node, partition) =
            (*self.operator_random.pick(&NODES), *self.operator_random.pick(self.config.partitions()));
        match self.operator_random.below(20) {
            0..6 => return self.reassign(partition),
            6..10 => self.elect_leaders(ElectionType::Preferred, None),
            10..12 if self.config.has_disasters => self.accept_loss(partition),
            12..14 => self.back_up(node),
            // DeleteRecords would take records from the named group.
            _ if self.config.has_guarantees => self.elect_leaders(ElectionType::Preferred, None),
            _ => {
                if let Some(leader) = self.find_leader(Partition::Events) {
                    self.send(leader, &[], ProcessEvent::DeleteRecords);
                }
            }
        }
        Ok(())
    }

    /// Moves a partition to two or three replicas, or cancels its reassignment.
    fn reassign(&mut self, partition: Partition) -> Checked {
        // The controller would trade a complete replica for one whose loss it cannot know of yet.
        if !self.machines.iter().all(Machine::is_intact) {
            return Ok(());
        }
        let before = Arc::clone(self.control.image());
        let mut target = NODES.map(NodeId::get).to_vec();
        target.rotate_left(self.operator_random.below(3) as usize);
        target.truncate(*self.operator_random.pick(&[2, 3, 3]));
        let cancels = partition.state(&before).is_reassigning() && self.operator_random.chance(500);
        let partitions =
            vec![PartitionReassignment { partition: partition.id(), replicas: (!cancels).then_some(target) }];
        let command = AlterPartitionReassignments { partitions, allow_replication_factor_change: true };
        self.decide(&Command::AlterPartitionReassignments(command), None);
        let is_writable =
            |state: &PartitionImage| state.leader.is_some() && state.isr.len() >= self.config.min_insync_replicas;
        let after = partition.state(self.control.image());
        promise!(
            cancels || is_writable(after) || !is_writable(partition.state(&before)),
            "{partition:?}: a reassignment left too few in-sync replicas for acks=all"
        );
        if after.is_reassigning() {
            self.trace.outcome("replication/reassignment-pending");
        }
        Ok(())
    }

    fn elect_leaders(&mut self, election: ElectionType, partition: Option<Partition>) {
        let partitions = partition.map(|partition| vec![partition.id()]);
        self.decide(&Command::ElectLeaders(ElectLeaders { election, partitions }), None);
    }

    /// Lets a partition continue without the replicas that it waits for.
    fn accept_loss(&mut self, partition: Partition) {
        let before = partition.state(self.control.image()).leader_epoch;
        self.elect_leaders(ElectionType::Unclean, Some(partition));
        let epoch = partition.state(self.control.image()).leader_epoch;
        if epoch > before {
            self.trace.outcome("replication/unclean-election");
            self.history_mut(partition).accept_loss(epoch);
            self.has_had_disaster = true;
            self.reassign_to_running_brokers(partition);
        }
    }

    /// The broker that is down may have the last copy of some records.
    fn reassign_to_running_brokers(&mut self, partition: Partition) {
        let image = Arc::clone(self.control.image());
        let running = NODES.into_iter().filter(|node| image.broker(*node).is_some_and(|broker| broker.is_active()));
        let target: Vec<i32> = running.map(NodeId::get).collect();
        if target.len() == 2 && self.machines.iter().all(Machine::is_intact) {
            let partitions = vec![PartitionReassignment { partition: partition.id(), replicas: Some(target) }];
            let command = AlterPartitionReassignments { partitions, allow_replication_factor_change: true };
            self.decide(&Command::AlterPartitionReassignments(command), None);
        }
    }

    fn back_up(&mut self, node: NodeId) {
        self.note(format_args!("broker {node} is backed up"));
        let machine = self.machine_mut(node);
        machine.backup = Some(machine.snapshot());
    }

    /// What may happen to the disks of a broker that has just stopped: to one log directory, or to all.
    pub(super) fn service_disks(&mut self, node: NodeId, exit: Exit) {
        let is_tolerated = self.tolerates_disk_loss(node);
        if !(is_tolerated || self.config.has_disasters) || self.operator_random.chance(750) {
            if exit == Exit::ControlledShutdown {
                self.back_up(node);
            }
            return;
        }
        let (mut snapshots, backup) = (self.machine(node).snapshot(), self.machine(node).backup.clone());
        let random = &mut self.operator_random;
        let one = random.below(snapshots.len() as u64) as usize;
        let dirs = if random.chance(250) { one..one + 1 } else { 0..snapshots.len() };
        let outcome = match (random.below(6), backup) {
            (0..2, Some(backup)) => {
                snapshots[dirs.clone()].clone_from_slice(&backup[dirs.clone()]);
                snapshots[dirs.clone()].iter_mut().for_each(|snapshot| snapshot.directory.file_id = random.draw());
                "replication/files-restored"
            }
            // A restored volume can pass for an intact disk and lose committed records.
            (2..4, Some(backup)) if !self.config.has_transactions && !self.config.is_combined => {
                snapshots[dirs.clone()].clone_from_slice(&backup[dirs.clone()]);
                "replication/volume-restored"
            }
            (0 | 4, _) => {
                for partition in self.config.partitions().iter().copied().filter(|_| random.chance(700)) {
                    snapshots[dirs.clone()].iter_mut().for_each(|snapshot| snapshot.remove(partition));
                }
                "replication/logs-lost"
            }
            _ => {
                snapshots[dirs.clone()].fill_with(|| Snapshot::empty(random));
                "replication/disk-replaced"
            }
        };
        let seed = random.draw();
        self.machine_mut(node).has_restored_volume |= outcome == "replication/volume-restored";
        self.machine_mut(node).install(&snapshots, seed);
        self.note(format_args!("broker {node}: {outcome}, directories {dirs:?}"));
        self.trace.outcome(outcome);
        self.record_destruction(node, is_tolerated);
    }
}
