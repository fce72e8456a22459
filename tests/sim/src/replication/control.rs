//! The active controller, and every image that it has published.

use std::fmt::Write;
use std::sync::Arc;

use stream_controller::QuorumController;
use stream_log::disk::memory::{Loss, MemoryDisk};
use stream_metadata::controller::{CreateTopics, FenceBroker, NewTopic, RegisterBroker};
use stream_metadata::{Command, Endpoint, MetadataImage, PartitionImage, Reply, SecurityProtocol};
use stream_types::{NodeId, Now, Uuid};

use super::config::{Config, NODES};
use super::machine::Machine;
use super::process::ProcessEvent;
use super::{Event, Replication};
use crate::cluster::{self, CLUSTER, alone};
use crate::random::Random;
use crate::violation::{Checked, promise};

/// Entries between two snapshots of the metadata log.
pub(super) const SNAPSHOT_ENTRIES: u64 = 40;

/// When a controller fails during a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    BeforeCommit,
    /// No broker has heard of the change.
    AfterCommit,
}

/// A quorum of one. The next controller has the same metadata log, as another voter would.
#[derive(Debug)]
pub(super) struct Control {
    images: Vec<Arc<MetadataImage>>,
    random: Random,
    disk: MemoryDisk,
    /// `None` from a failure until the next election.
    active: Option<QuorumController<u64>>,
}

impl Control {
    /// A cluster in which these brokers have registered once, and the topics exist.
    pub(super) fn new(mut random: Random, config: Config, machines: &[Machine]) -> Control {
        let disk = cluster::formatted(random.draw());
        let mut control = Control { images: vec![Arc::default()], random, disk, active: None };
        let start = Now::default();
        control.elect(start);
        for command in first_commands(config, machines) {
            control.decide(start, &command, None);
        }
        control.images.drain(..control.version());
        control
    }

    /// From now on it only keeps the images of another quorum, beginning with this one.
    pub(super) fn hand_over(&mut self, image: Arc<MetadataImage>) {
        (self.images, self.active) = (vec![image], None);
    }

    pub(super) fn version(&self) -> usize {
        self.images.len() - 1
    }

    pub(super) fn image(&self) -> &Arc<MetadataImage> {
        self.image_at(self.version())
    }

    pub(super) fn image_at(&self, version: usize) -> &Arc<MetadataImage> {
        &self.images[version]
    }

    fn elect(&mut self, now: Now) {
        let mut next = alone::open(&self.disk, self.random.draw(), SNAPSHOT_ENTRIES);
        while next.leading().is_none() {
            next.tick(now);
            while !next.advance(now, &mut self.random).expect("no disk fault is injected").is_idle {}
        }
        self.publish(next);
    }

    /// `None` if there is no controller, or if it fails during this command.
    fn decide(&mut self, now: Now, command: &Command, failure: Option<Failure>) -> Option<Reply> {
        let mut active = self.active.take()?;
        active.decide(now, &mut self.random, command.clone(), 0);
        let (mut reply, mut is_done) = (None, failure == Some(Failure::BeforeCommit));
        while !is_done {
            let turn = active.advance(now, &mut self.random).expect("no disk fault is injected");
            assert!(turn.refused.is_empty(), "the controller cannot apply its own decision: {:?}", turn.refused);
            reply = turn.replies.into_iter().next().map(|parked| parked.reply).or(reply);
            is_done = turn.is_idle;
        }
        if failure.is_some() {
            self.disk.crash(Loss::Random);
            return None;
        }
        self.publish(active);
        reply
    }

    fn publish(&mut self, active: QuorumController<u64>) {
        if !Arc::ptr_eq(active.committed(), self.image()) {
            self.images.push(Arc::clone(active.committed()));
        }
        self.active = Some(active);
    }

    pub(super) fn is_active(&self) -> bool {
        self.active.is_some()
    }
}

impl Replication<'_> {
    /// Whether the controller fails during the next command. Its successor is elected soon.
    pub(super) fn next_controller_failure(&mut self) -> Option<Failure> {
        if !self.is_storm || !self.control.is_active() || !self.control_random.chance(6) {
            return None;
        }
        self.schedule.at(self.millis + self.control_random.between(1, 1_200), Event::ElectController);
        let failure = *self.control_random.pick(&[Failure::BeforeCommit, Failure::AfterCommit]);
        self.note(format_args!("the controller fails: {failure:?}"));
        self.trace.outcome("replication/controller-failed");
        Some(failure)
    }

    pub(super) fn elect_controller(&mut self) -> Checked {
        let before = Arc::clone(self.control.image());
        self.control.elect(self.control_clock.now(self.millis));
        for &partition in self.config.partitions() {
            let (old, new) = (partition.state(&before), partition.state(self.control.image()));
            promise!(new.partition_epoch >= old.partition_epoch, "a new controller lacks a published change");
        }
        self.note(format_args!("a new controller is active"));
        self.distribute_image(&before);
        Ok(())
    }

    /// A broker's session has expired.
    pub(super) fn fence(&mut self, command: FenceBroker) {
        let failure = self.next_controller_failure();
        let fence = Command::FenceBroker(command.clone());
        let is_taken =
            if self.voters.is_some() { self.propose(&fence, None) } else { self.decide(&fence, failure).is_some() };
        if !is_taken {
            self.schedule.at(self.millis + 50, Event::Fence(command));
        }
    }

    pub(super) fn publish_image(&mut self, image: Arc<MetadataImage>) {
        let before = Arc::clone(self.control.image());
        self.control.images.push(image);
        self.distribute_image(&before);
    }

    /// Voters commit later, so they give no reply here.
    pub(super) fn decide(&mut self, command: &Command, failure: Option<Failure>) -> Option<Reply> {
        if self.voters.is_some() {
            self.propose(command, None);
            return None;
        }
        let before = Arc::clone(self.control.image());
        let reply = self.control.decide(self.control_clock.now(self.millis), command, failure);
        if !Arc::ptr_eq(&before, self.control.image()) {
            match command {
                Command::RegisterBroker(command) => self.note(format_args!("RegisterBroker {}", command.broker_id)),
                Command::ReportLogs(command) => self.note(format_args!("ReportLogs {}", command.broker_id)),
                Command::AlterPartition(command) => self.note(format_args!("AlterPartition {}", command.broker_id)),
                command => self.note(format_args!("{command:?}")),
            }
            self.distribute_image(&before);
        }
        reply
    }

    /// The newest image reaches each running broker, some time later.
    fn distribute_image(&mut self, before: &MetadataImage) {
        let (image, version) = (Arc::clone(self.control.image()), self.control.version());
        for &partition in self.config.partitions() {
            let (old, new) = (partition.state(before), partition.state(&image));
            if old != new {
                self.note(format_args!("{partition:?}: {}", describe(new)));
                self.changed.push(partition);
                self.observe_election(partition, old, new);
            }
            if old.isr != new.isr {
                self.isr_changed_at[partition as usize] = self.millis;
            }
            self.has_destroyed_data |= new.replicas.len() < old.replicas.len();
        }
        for node in NODES {
            let Machine { cut_until, life, .. } = *self.machine(node);
            let arrival = self.travel(&[]).unwrap_or(self.millis + 500).max(cut_until + 1);
            self.schedule.at(arrival, Event::Process { node, life, event: ProcessEvent::Image { version } });
        }
    }
}

/// Registers the brokers and creates the topics.
pub(super) fn first_commands(config: Config, machines: &[Machine]) -> Vec<Command> {
    let (mut topics, mut replicas) = (Vec::new(), NODES.map(NodeId::get));
    for partitions in config.partitions().chunk_by(|one, next| one.topic() == next.topic()) {
        let mut topic = NewTopic::new(partitions[0].topic(), -1, -1);
        topic.configs.push(("min.insync.replicas".to_owned(), Some(config.min_insync_replicas.to_string())));
        if config.is_tiered(partitions[0]) {
            topic.configs.push(("remote.storage.enable".to_owned(), Some("true".to_owned())));
        }
        for partition in partitions {
            topic.assignments.push((partition.index().get(), replicas.to_vec()));
            replicas.rotate_left(1);
        }
        topics.push(topic);
    }
    let register = |machine| Command::RegisterBroker(RegisterBroker { fenced: false, ..registration(machine) });
    machines
        .iter()
        .map(register)
        .chain([Command::CreateTopics(CreateTopics { topics, validate_only: false })])
        .collect()
}

/// A registration of the machine's current process, with no claim about its disks.
pub(super) fn registration(machine: &Machine) -> RegisterBroker {
    let mut incarnation = [machine.node.get() as u8; 16];
    incarnation[..8].copy_from_slice(&machine.life.to_be_bytes());
    RegisterBroker {
        broker_id: machine.node,
        cluster_id: CLUSTER.to_owned(),
        incarnation_id: Uuid(incarnation),
        endpoints: vec![Endpoint {
            name: "PLAINTEXT".to_owned(),
            host: "localhost".to_owned(),
            port: 9092,
            security_protocol: SecurityProtocol::Plaintext,
        }],
        features: stream_metadata::features::supported(),
        rack: None,
        log_dirs: machine.directories.iter().map(|directory| directory.id).collect(),
        fenced: true,
        is_whole: false,
        disks: None,
        authenticates_clients: false,
    }
}

pub(super) fn describe(state: &PartitionImage) -> String {
    let mut text = format!("leader {} in epoch {}", state.leader.map_or(-1, NodeId::get), state.leader_epoch);
    let sets = [
        ("replicas", &state.replicas),
        ("adding", &state.adding_replicas),
        ("removing", &state.removing_replicas),
        ("ISR", &state.isr),
        ("ELR", &state.eligible_leader_replicas),
        ("last known ELR", &state.last_known_elr),
    ];
    for (name, nodes) in sets.into_iter().filter(|(_, nodes)| !nodes.is_empty()) {
        let _ = write!(text, ", {name} {:?}", nodes.iter().map(|node| node.get()).collect::<Vec<_>>());
    }
    for node in state.replicas.iter().filter(|node| !state.isr.contains(node)) {
        let evidence = state.recovery.of(*node);
        let _ = write!(text, "; {node} {:?}", evidence.disk);
        for (name, position) in [("bound", evidence.bound), ("reports", evidence.position)] {
            if let Some(position) = position {
                let _ = write!(text, " {name} {}@{}", position.end_offset, position.last_epoch);
            }
        }
    }
    text
}
