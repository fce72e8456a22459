//! Faults of the network, of processes and of machines.
//!
//! A fault is *tolerated* if the flush policy or another complete replica covers it: then no committed record may be lost. Any other
//! is a *disaster*, which only some seeds have. After a disaster the oracle looks at what the disks still hold.

use stream_log::disk::memory::{Fault, Loss};
use stream_metadata::controller::FenceBroker;
use stream_replica::FlushPolicy;
use stream_types::NodeId;

use super::config::{NODES, Partition};
use super::machine::Machine;
use super::process::ProcessEvent;
use super::{Event, Replication};

/// After this time as the only in-sync replica, a leader has synced what it acknowledged together with others.
const SOLE_REPLICA_SYNC_MILLIS: u64 = 500;

/// How a process ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Exit {
    ControlledShutdown,
    Kill,
    PowerLoss,
}

impl Replication<'_> {
    pub(super) fn inject_fault(&mut self) {
        let mut pause = self.fault_random.between(50, 1_500 * self.config.calm());
        let node = *self.fault_random.pick(&NODES);
        match self.fault_random.below(if self.config.victim.is_some() { 45 } else { 27 }) {
            27..42 => self.stop_victim(),
            42.. => self.fail_sync_of_victim(),
            0..6 => self.cut_off(node),
            6..9 => self.fence_later(node, 1),
            9..12 => self.stop(node, Exit::Kill),
            12..15 => self.stop(node, Exit::ControlledShutdown),
            15..18 if self.config.has_disasters => self.fail_power_during_a_write(node),
            15..20 => self.stop(node, Exit::PowerLoss),
            20..22 => self.damage_log(node),
            22..24 => pause += self.pass_leadership_around(),
            _ => pause += self.stop_all(),
        }
        self.schedule.at(self.millis + pause, Event::Fault);
    }

    pub(super) fn kill_leader(&mut self) {
        if let Some(leader) = self.fault_random.pick(self.config.partitions()).state(self.control.image()).leader {
            self.stop(leader, Exit::Kill);
        }
    }

    /// Separates a broker from the other nodes. Clients still reach it.
    fn cut_off(&mut self, node: NodeId) {
        let until = self.millis + self.fault_random.between(20, 1_500);
        self.machine_mut(node).cut_until = until;
        self.note(format_args!("broker {node} is cut off until {until}"));
        self.trace.outcome("replication/cut-off");
        let session_timeout = self.fault_random.between(100, 900);
        self.fence_later(node, session_timeout);
    }

    /// Fences three successive leaders of an offsets partition. The third lags, so the others have a tail to truncate. Returns how
    /// long that takes.
    fn pass_leadership_around(&mut self) -> u64 {
        let shard = self.fault_random.below(self.groups.len() as u64) as usize;
        let state = Partition::OFFSETS[shard].state(self.control.image());
        let mut succession = state.replicas.clone();
        succession.sort_by_key(|node| Some(*node) != state.leader);
        let [first, second, third] = succession[..] else { return 0 };
        let (now, duration) = (self.millis, self.fault_random.between(400, 900));
        self.note(format_args!("broker {third} lags while brokers {first} and {second} are fenced"));
        self.machine_mut(third).cut_until = now + 250;
        self.groups[shard].pause = now + 200..now + duration;
        for (node, delay) in [(first, 200), (second, 215), (third, duration)] {
            self.fence_later(node, delay);
        }
        duration
    }

    /// Stops every broker in the same way. They start in any order; returns the time until the last does.
    fn stop_all(&mut self) -> u64 {
        let exit = *self.fault_random.pick(&[Exit::ControlledShutdown, Exit::Kill, Exit::PowerLoss]);
        self.trace.outcome("replication/all-stopped");
        let mut longest = 0;
        for node in NODES {
            let downtime = self.fault_random.between(50, 1_200);
            longest = longest.max(downtime);
            self.keep_down(node, downtime);
            self.stop(node, exit);
        }
        longest
    }

    pub(super) fn stop(&mut self, node: NodeId, exit: Exit) {
        let machine = self.machine(node);
        match exit {
            Exit::ControlledShutdown if machine.serving().is_some() => {
                let event = Event::Process { node, life: machine.life, event: ProcessEvent::ShutDown };
                self.schedule.at(self.millis + self.fault_random.below(30), event);
            }
            Exit::PowerLoss if self.config.has_disasters || self.tolerates_power_loss(node) => {
                self.end_process(node, exit)
            }
            _ if machine.process.is_some() => self.end_process(node, Exit::Kill),
            _ => {}
        }
    }

    fn fail_power_during_a_write(&mut self, node: NodeId) {
        let operations = self.fault_random.below(200);
        let machine = self.machine_mut(node);
        if machine.process.is_some() {
            machine.disk.inject(machine.disk.operations() + operations, Fault::PowerLoss);
            machine.is_power_failing = true;
        }
    }

    /// The broker detects a checksum error in one of its logs.
    fn damage_log(&mut self, node: NodeId) {
        let partition = *self.fault_random.pick(self.config.partitions());
        if self.tolerates_disk_loss(node)
            && let Some(process) = &mut self.machine_mut(node).process
            && let Some(hosted) = process.replicas.get_mut(&partition)
        {
            hosted.is_damaged = true;
            self.note(format_args!("{partition:?}: the log of broker {node} is damaged"));
        }
    }

    /// Ends the process, if one runs, and schedules the next. What a killed process has not synced stays in the page cache.
    pub(super) fn end_process(&mut self, node: NodeId, exit: Exit) {
        let is_tolerated = self.tolerates_power_loss(node);
        let damageable = self.damageable_partitions(node);
        let machine = self.machine_mut(node);
        machine.disk.take_sync_failure();
        let exit = if std::mem::take(&mut machine.is_power_failing) { Exit::PowerLoss } else { exit };
        if let Some(process) = machine.process.take().filter(|_| machine.disk.has_power()) {
            let ends = process.replicas.iter().map(|(partition, hosted)| (*partition, hosted.reader().synced_offset()));
            machine.durable_ends.extend(ends);
        }
        let when = if machine.disk.has_power() { "" } else { " during a write" };
        self.note(format_args!("broker {node} ends: {exit:?}{when}"));
        self.trace.outcome(match exit {
            Exit::ControlledShutdown => "replication/controlled-shutdown",
            Exit::Kill => "replication/killed",
            Exit::PowerLoss => "replication/power-loss",
        });
        if let Some(voters) = &mut self.voters {
            voters.stop(node, exit);
        }
        if exit == Exit::PowerLoss {
            let loss = *self.fault_random.pick(&[Loss::Random, Loss::Random, Loss::Everything]);
            let machine = self.machine_mut(node);
            machine.disk.crash(loss);
            machine.boot_id += 1;
            self.last_power_loss = self.millis;
            self.record_destruction(node, is_tolerated);
        }
        let session_timeout = self.network_random.between(1, 900);
        self.fence_later(node, session_timeout);
        let downtime_max = *self.fault_random.pick(&[40, 40, 800, 800, 2_500]);
        let downtime = self.fault_random.between(1, downtime_max);
        self.keep_down(node, downtime);
        if let Some(partitions) = damageable {
            self.damage_a_file(node, &partitions);
        } else if self.is_storm && self.config.victim.is_none() {
            self.service_disks(node, exit);
        }
    }

    pub(super) fn record_destruction(&mut self, node: NodeId, is_tolerated: bool) {
        self.machine_mut(node).has_lost_records = true;
        self.has_destroyed_data = true;
        self.has_had_disaster |= !is_tolerated;
    }

    fn keep_down(&mut self, node: NodeId, downtime: u64) {
        let until = self.machine(node).down_until.max(self.millis + downtime);
        self.machine_mut(node).down_until = until;
        self.schedule.at(until, Event::Start { node });
    }

    fn fence_later(&mut self, node: NodeId, delay: u64) {
        let broker_epoch = self.control.image().broker(node).expect("no broker is unregistered").epoch;
        self.schedule.at(self.millis + delay, Event::Fence(FenceBroker { broker_id: node, broker_epoch }));
    }

    fn tolerates_power_loss(&self, node: NodeId) -> bool {
        let has_synced = |partition: Partition| {
            self.config.flush_policy == FlushPolicy::Auto
                && self.machine(node).serving().is_some()
                && partition.state(self.control.image()).isr == [node]
                && self.millis > self.isr_changed_at[partition as usize] + SOLE_REPLICA_SYNC_MILLIS
        };
        let is_covered = |partition| self.has_other_complete_replica(node, partition) || has_synced(partition);
        self.config.flush_policy == FlushPolicy::Always || self.config.partitions().iter().copied().all(is_covered)
    }

    pub(super) fn tolerates_disk_loss(&self, node: NodeId) -> bool {
        self.config.partitions().iter().copied().all(|partition| self.has_other_complete_replica(node, partition))
    }

    fn has_other_complete_replica(&self, node: NodeId, partition: Partition) -> bool {
        let state = partition.state(self.control.image());
        let mut others = self.machines.iter().filter(|machine| machine.node != node);
        others.clone().all(Machine::is_intact) && others.any(|machine| state.has_all(machine.node))
    }
}

impl Machine {
    /// Whether it has every record that the controller counts on.
    pub(super) fn is_intact(&self) -> bool {
        let mut replicas = self.process.iter().flat_map(|process| process.replicas.values());
        !self.has_lost_records && !self.has_damaged_files && replicas.all(|hosted| !hosted.is_damaged)
    }
}
