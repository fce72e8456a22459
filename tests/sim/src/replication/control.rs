//! The controller's decisions, and every image that came of them.

use std::sync::Arc;

use stream_controller::QuorumController;
use stream_log::disk::memory::{Loss, MemoryDisk};
use stream_metadata::controller::{CreateTopics, NewTopic, RegisterBroker};
use stream_metadata::{Command, Endpoint, MetadataImage, PartitionImage, Reply, SecurityProtocol};
use stream_partition::Assignment;
use stream_types::{NodeId, Now, PartitionIndex, Uuid};

use super::BROKERS;
use super::broker::directory;
use crate::cluster::{self, CLUSTER, alone};
use crate::random::Random;
use crate::violation::{Checked, promise};

pub(super) const TOPIC: &str = "orders";
/// Changes before the metadata log begins with a snapshot.
const SNAPSHOT_ENTRIES: u64 = 20;

/// When a controller fails that has been told to change something.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    /// Nothing of it is written.
    Undone,
    /// It is in the log, and nobody has heard of it.
    Unanswered,
}

/// The active controller: a quorum of one, and whoever comes after it has its metadata log, as another voter would.
#[derive(Debug)]
pub(super) struct Control {
    /// Every image that was published.
    images: Vec<Arc<MetadataImage>>,
    random: Random,
    disk: MemoryDisk,
    /// Nobody after a failure, until the next is elected.
    active: Option<QuorumController<u64>>,
}

impl Control {
    /// Three brokers that were there once, and a topic on all of them.
    pub(super) fn new(mut random: Random) -> Control {
        let disk = cluster::formatted(random.draw());
        let mut control = Control { images: vec![Arc::default()], random, disk, active: None };
        let start = Now::default();
        control.elect(start).expect("nothing was published");
        for id in 1..=BROKERS {
            let Command::RegisterBroker(command) = registration(NodeId(id), 0, directory(NodeId(id), 0), true) else {
                unreachable!("it is one")
            };
            control.decide(start, &Command::RegisterBroker(RegisterBroker { fenced: false, ..command }), None);
        }
        let mut topic = NewTopic::new(TOPIC, -1, -1);
        topic.assignments.push((0, (1..=BROKERS).collect()));
        topic.configs.push(("min.insync.replicas".to_owned(), Some("2".to_owned())));
        let command = CreateTopics { topics: vec![topic], validate_only: false };
        control.decide(start, &Command::CreateTopics(command), None);
        // This is where everybody begins.
        control.images.drain(..control.images.len() - 1);
        control
    }

    pub(super) fn version(&self) -> usize {
        self.images.len() - 1
    }

    pub(super) fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// The next controller goes on with what is in the log: all that was published, and perhaps what nobody has heard of.
    pub(super) fn elect(&mut self, now: Now) -> Checked {
        let mut next = alone::open(&self.disk, self.random.draw(), SNAPSHOT_ENTRIES);
        while next.leading().is_none() {
            next.tick(now);
            while !next.advance(now, &mut self.random).expect("the disk does what it should").is_idle {}
        }
        let committed = Arc::clone(next.committed());
        let newest = &self.images[self.version()];
        let epochs = |image: &MetadataImage| {
            let partition = image.topic(TOPIC).and_then(|topic| topic.partition(PartitionIndex(0)));
            partition.map(|partition| (partition.leader_epoch, partition.partition_epoch))
        };
        promise!(
            epochs(&committed) >= epochs(newest),
            "a new controller does not know what the one before it published"
        );
        self.active = Some(next);
        self.publish(committed);
        Ok(())
    }

    /// What a command is answered; nothing where there is no controller, or where it fails over this command.
    pub(super) fn decide(&mut self, now: Now, command: &Command, failure: Option<Failure>) -> Option<Reply> {
        let mut active = self.active.take()?;
        active.decide(now, &mut self.random, command.clone(), 0);
        if failure == Some(Failure::Undone) {
            self.disk.crash(Loss::Random);
            return None;
        }
        let mut reply = None;
        loop {
            let turn = active.advance(now, &mut self.random).expect("the disk does what it should");
            reply = turn.replies.into_iter().next().map(|parked| parked.reply).or(reply);
            if turn.is_idle {
                break;
            }
        }
        if failure == Some(Failure::Unanswered) {
            self.disk.crash(Loss::Random);
            return None;
        }
        self.publish(Arc::clone(active.committed()));
        self.active = Some(active);
        reply
    }

    fn publish(&mut self, image: Arc<MetadataImage>) {
        if image != self.images[self.version()] {
            self.images.push(image);
        }
    }

    pub(super) fn topic_id(&self) -> Uuid {
        self.images[0].topic(TOPIC).expect("it was created").id
    }

    pub(super) fn partition(&self) -> &PartitionImage {
        self.partition_at(self.version())
    }

    pub(super) fn partition_at(&self, version: usize) -> &PartitionImage {
        self.images[version].topic(TOPIC).and_then(|topic| topic.partition(PartitionIndex(0))).expect("it was created")
    }

    pub(super) fn assignment_at(&self, version: usize) -> Assignment {
        let image = self.partition_at(version);
        Assignment {
            leader: image.leader,
            leader_epoch: image.leader_epoch,
            partition_epoch: image.partition_epoch,
            replicas: image.replicas.clone(),
            isr: image.isr.clone(),
            has_eligible: !image.eligible_leader_replicas.is_empty(),
        }
    }

    /// The epoch of a broker's registration, and whether it is fenced.
    pub(super) fn registration_at(&self, version: usize, node: NodeId) -> Option<(i64, bool)> {
        self.images[version].broker(node).map(|broker| (broker.epoch, broker.fenced))
    }

    pub(super) fn epoch_at(&self, version: usize, node: NodeId) -> i64 {
        self.registration_at(version, node).map_or(-1, |(epoch, _)| epoch)
    }

    pub(super) fn describe(&self) -> String {
        let PartitionImage { leader, leader_epoch, partition_epoch, isr, .. } = self.partition();
        let eligible = &self.partition().eligible_leader_replicas;
        format!(
            "leader {leader:?} in {leader_epoch}, isr {isr:?}, eligible {eligible:?}, partition epoch {partition_epoch}"
        )
    }
}

/// What a broker says at its start.
pub(super) fn registration(node: NodeId, life: u64, directory: Uuid, is_whole: bool) -> Command {
    let mut incarnation = [node.get() as u8; 16];
    incarnation[..8].copy_from_slice(&life.to_be_bytes());
    Command::RegisterBroker(RegisterBroker {
        broker_id: node,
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
        log_dirs: vec![directory],
        fenced: true,
        is_whole,
        disks: None,
    })
}

pub(super) fn name(command: &Command) -> String {
    let text = format!("{command:?}");
    text.split(['(', ' ']).next().unwrap_or_default().to_owned()
}
