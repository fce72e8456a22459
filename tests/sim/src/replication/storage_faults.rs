//! The scenario `damaged-replica`: one broker, the victim, gets the faults of `storage`, a sync that fails, and a clock a month ahead.
//!
//! A file is damaged only while another replica of every partition is complete. All other invariants then hold unchanged: nothing is
//! lost, nothing wrong is served, and every replica is intact in the end.

use std::path::Path;

use stream_coordinator::Notice;
use stream_log::disk::Disk;
use stream_log::{LogReader, ReadBound};
use stream_metadata::features::is_recovery_enabled;
use stream_partition::{OpenPlan, Replica};
use stream_replica::{ClockCheck, PartitionKey, Repair, RepairStep, VoterClocks};

use super::Replication;
use super::config::{NODES, Partition};
use super::control::Control;
use super::faults::Exit;
use super::machine::LOG_DIRS;
use super::process::{Process, Token};
use crate::random::{Random, Stream};
use crate::storage::{self, read_all};
use crate::violation::{Checked, Violation};

/// What the scenario aims for, beside `storage::outcomes`.
pub const STORAGE_OUTCOMES: &[&str] = &[
    "storage/clock-ahead",
    "storage/found-by-a-consumer",
    "storage/reopened",
    "storage/sync-failed",
    "storage/unopened",
];

const MONTH_MILLIS: u64 = 30 * 24 * 3600 * 1000;

/// A replica whose log does not open.
#[derive(Debug)]
pub(super) struct Unopened {
    pub(super) replica: Replica<Token>,
    pub(super) plan: OpenPlan,
    pub(super) repair: Option<Repair>,
}

/// Whether a consumer gets all records, and no file has a bad sector.
pub(super) fn is_readable(disk: &dyn Disk, reader: &LogReader) -> bool {
    let files = storage::files(disk, &reader.dir());
    read_all(reader, ReadBound::LogEnd).1.is_ok() && files.iter().all(|path| disk.read(path, usize::MAX).is_ok())
}

/// Whether a coordinator could not load its partition because that is damaged. The broker then knows of the damage.
pub(super) fn has_met_damage(process: &mut Process, partition: Partition, notice: &Notice) -> bool {
    let hosted = process.replicas.get_mut(&partition);
    let damaged = hosted.filter(|hosted| hosted.is_unreadable && matches!(notice, Notice::LoadFailed(_)));
    damaged.map(|hosted| hosted.is_damaged = true).is_some()
}

impl Replication<'_> {
    /// Chooses the victim.
    #[must_use]
    pub fn with_storage_faults(mut self, seed: u64) -> Self {
        let victim = *self.fault_random.pick(&NODES);
        (self.config.victim, self.config.has_disasters) = (Some(victim), false);
        // Otherwise the victim can become the only replica that is known to be complete, and the partition waits for an operator.
        self.config.min_insync_replicas = 2;
        self.control = Control::new(Random::new(seed, Stream::Machines), self.config, &self.machines);
        if self.fault_random.chance(300) {
            self.machine_mut(victim).clock.ahead_by = MONTH_MILLIS;
            self.trace.outcome("storage/clock-ahead");
        }
        self
    }

    /// Every broker is a voter here.
    pub(super) fn check_clock(&self, process: &Process) -> ClockCheck {
        let (now, mut clocks) = (self.now(process), VoterClocks::default());
        self.machines
            .iter()
            .for_each(|machine| clocks.record(now, machine.node, Some(machine.clock.now(self.millis).wall)));
        clocks.check(now, process.node, &NODES)
    }

    pub(super) fn stop_victim(&mut self) {
        let exit = *self.fault_random.pick(&[Exit::ControlledShutdown, Exit::ControlledShutdown, Exit::Kill]);
        if let Some(victim) = self.config.victim.filter(|victim| self.damageable_partitions(*victim).is_some()) {
            self.stop(victim, exit);
        }
    }

    pub(super) fn fail_sync_of_victim(&mut self) {
        if let Some(machine) =
            self.config.victim.map(|victim| self.machine(victim)).filter(|machine| machine.serving().is_some())
        {
            machine.disk.fail_next_sync();
        }
    }

    /// If a file of this broker may be damaged when it stops: the partitions whose records it may be. The oracle has to know those.
    pub(super) fn damageable_partitions(&self, node: stream_types::NodeId) -> Option<Vec<Partition>> {
        let process = self.machine(node).serving().filter(|_| self.is_storm && self.config.victim == Some(node))?;
        let is_settled = |partition: &Partition| !partition.state(self.control.image()).is_reassigning();
        // Two faults at once can hide each other.
        let has_recovered = process.has_checkpointed
            && process.unopened.is_empty()
            && process.dirs.reassigned().is_empty()
            && process.replicas.values().all(|hosted| !hosted.is_damaged && !hosted.is_unreadable);
        let may_damage =
            has_recovered && self.tolerates_disk_loss(node) && self.config.partitions().iter().all(is_settled);
        let known = process.replicas.iter().filter(|(partition, hosted)| {
            hosted.reader().log_end() <= self.history(**partition).end()
                && partition.state(self.control.image()).replicas.contains(&node)
        });
        may_damage.then(|| known.map(|(partition, _)| *partition).collect())
    }

    pub(super) fn damage_a_file(&mut self, node: stream_types::NodeId, partitions: &[Partition]) {
        let machine = &mut self.machines[node.get() as usize - 1];
        let is_allowed = |path: &Path| {
            let dir = path.parent().expect("it is in a directory");
            LOG_DIRS.iter().any(|root| dir == Path::new(root))
                || partitions.iter().any(|partition| dir.ends_with(partition.id().to_string()))
        };
        let mut files: Vec<_> = LOG_DIRS[..machine.directories.len()]
            .iter()
            .flat_map(|dir| storage::files(&machine.disk, Path::new(dir)))
            .collect();
        files.retain(|path| is_allowed(path));
        let is_compacted = |path: &Path| {
            let mut compacted = partitions.iter().filter(|partition| partition.log_config().compact);
            compacted.any(|partition| path.parent().is_some_and(|dir| dir.ends_with(partition.id().to_string())))
        };
        if machine.versions.damage(&machine.disk, &files, is_compacted, &mut self.fault_random, self.trace).is_some() {
            machine.has_damaged_files = true;
            machine.durable_ends.clear();
        }
    }

    /// Sooner or later a consumer reads every record.
    pub(super) fn find_damage(&mut self, process: &mut Process) {
        for hosted in process.replicas.values_mut().filter(|hosted| hosted.is_unreadable && !hosted.is_damaged) {
            if self.fault_random.chance(60) {
                hosted.is_damaged = true;
                self.trace.outcome("storage/found-by-a-consumer");
            }
        }
    }

    /// Takes the next step for each log that does not open. Returns those that have to step aside.
    pub(super) fn repair_unopened(&mut self, process: &mut Process) -> Result<Vec<PartitionKey>, Violation> {
        let mut step_aside = Vec::new();
        for (partition, mut unopened) in std::mem::take(&mut process.unopened) {
            let (state, is_enabled) = (partition.state(&process.image), is_recovery_enabled(&process.image));
            let repair = unopened.repair.get_or_insert(Repair::new(process.node, state.leader_epoch, is_enabled));
            match repair.step(state.leader, state.leader_epoch, &state.isr, &state.eligible_leader_replicas) {
                RepairStep::Discard { .. } => {
                    self.reopen(process, partition, unopened)?;
                    continue;
                }
                RepairStep::StepAside => step_aside.push((unopened.replica.topic_id, unopened.replica.id.partition)),
                RepairStep::Wait => {}
            }
            process.unopened.insert(partition, unopened);
        }
        Ok(step_aside)
    }

    fn reopen(&mut self, process: &mut Process, partition: Partition, mut unopened: Unopened) -> Checked {
        process.dirs.discard_unopened(&unopened.replica, &mut unopened.plan)?;
        self.trace.outcome("storage/reopened");
        self.open_log(process, partition, unopened.replica, unopened.plan)
    }
}
