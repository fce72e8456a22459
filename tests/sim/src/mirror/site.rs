//! One cluster of three brokers, all in sync, and its faults.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_codec::stored::metadata::{PartitionChangeRecord, RegisterBrokerRecord};
use stream_coordinator::{GroupCommand, GroupReply, Groups, Machine};
use stream_log::LogReader;
use stream_metadata::commands::mirror::{AlterMirrors, TopicTransition, Transition};
use stream_metadata::commands::{AllocateProducerIds, CreateTopics, NewTopic};
use stream_metadata::config_def::StaticConfig;
use stream_metadata::{Command, Controller, MetadataImage, MetadataRecord, Reply, TopicImage, encode_entry, features};
use stream_types::mirror::{GroupScope, LocalGroup, MirrorState};
use stream_types::{NodeId, Now, Offset, PartitionIndex, ProducerId, WallMillis};

use super::node::Node;
use super::{PARTITIONS, TOPIC};
use crate::random::{Random, Stream};
use crate::trace::Trace;
use crate::violation::{Checked, promise};

const BROKERS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];

pub(super) struct Site {
    random: Random,
    pub(super) image: Arc<MetadataImage>,
    pub(super) nodes: Vec<Node>,
    groups: Groups<()>,
    /// From a block that a broker got while it was the only one.
    next_producer_id: i64,
}

impl Site {
    pub(super) fn new(cluster_id: &str, now: Now, random: &mut Random) -> Site {
        let mut groups = Groups::new(Arc::new(crate::broker::groups::config()), random.draw());
        drop(groups.loaded(now));
        let (random, image) =
            (Random::new(random.draw(), Stream::Machines), Arc::new(MetadataImage::empty(cluster_id)));
        let mut site = Site { random, image, nodes: Vec::new(), groups, next_producer_id: 0 };
        site.commit(&features::bootstrap_records());
        site.commit(&BROKERS.map(|id| {
            RegisterBrokerRecord { broker_id: id.get(), broker_epoch: 0, fenced: false, ..Default::default() }.into()
        }));
        site
    }

    pub(super) fn step(&mut self, now: Now, trace: &mut Trace) -> Checked {
        let Some(topic) = self.topic() else { return Ok(()) };
        for (id, index) in BROKERS.into_iter().flat_map(|id| PARTITIONS.map(|index| (id, index))).skip(self.nodes.len())
        {
            self.nodes.push(Node::create(now, id, index, &self.image, self.random.draw())?);
        }
        let victim = self.random.below(self.nodes.len() as u64) as usize;
        if self.random.chance(80) {
            self.nodes[victim].lags_until = WallMillis(now.wall.0 + self.random.between(200, 1_500) as i64);
        } else if self.random.chance(50) {
            let (partition_id, leader) = (self.nodes[victim].index.get(), self.random.pick(&BROKERS).get());
            trace.note(format_args!("{}: broker {leader} leads partition {partition_id}", self.image.cluster_id()));
            self.commit(&[
                PartitionChangeRecord { topic_id: topic.id, partition_id, leader, ..Default::default() }.into()
            ]);
            if self.random.chance(400) {
                self.nodes[victim].crash(now, &self.image)?;
            }
        }
        for node in self.nodes.iter_mut().filter(|node| node.lags_until <= now.wall) {
            node.apply(now, &self.image, trace)?;
        }
        for node in self.nodes.iter().filter(|node| node.lags_until <= now.wall) {
            self.replicas(node.index).try_for_each(|leader| node.follow(now, leader))?;
        }
        Ok(())
    }

    pub(super) fn topic(&self) -> Option<Arc<TopicImage>> {
        self.image.topic(TOPIC).cloned()
    }

    pub(super) fn state(&self) -> Option<MirrorState> {
        self.image.mirror_state(TOPIC)
    }

    pub(super) fn replicas(&self, index: PartitionIndex) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |node| node.index == index)
    }

    /// Once it knows that it leads.
    pub(super) fn leader(&self, index: PartitionIndex) -> Option<&Node> {
        let epoch = self.topic()?.partitions[&index].leader_epoch;
        self.replicas(index).find(|node| node.replica.leader_epoch() == epoch)
    }

    /// The leader's log, once ListOffsets would report its end.
    pub(super) fn settled_log(&self, index: PartitionIndex) -> Option<Arc<LogReader>> {
        self.leader(index).filter(|node| node.replica.is_settled()).map(|node| Arc::clone(node.log()))
    }

    pub(super) fn create_topic(&mut self, now: Now) {
        let topics = vec![NewTopic::new(TOPIC, PARTITIONS.len() as i32, 3)];
        self.decide(now, &Command::CreateTopics(CreateTopics { topics, validate_only: false }));
    }

    pub(super) fn alter(&mut self, now: Now, command: AlterMirrors) -> Checked {
        let reply = self.decide(now, &Command::AlterMirrors(command));
        promise!(reply == Reply::AlterMirrors(Ok(Vec::new())), "the controller refuses: {reply:?}");
        let mut restored = MetadataImage::empty(self.image.cluster_id());
        promise!(
            restored.replay_all(&self.image.to_records()).is_ok() && restored == *self.image,
            "a snapshot differs from its image"
        );
        Ok(())
    }

    pub(super) fn transition(&mut self, now: Now, transition: Transition) -> Checked {
        let topic_id = self.topic().expect("it exists").id;
        self.alter(now, AlterMirrors::Transitions(vec![TopicTransition { topic_id, epoch: None, transition }]))
    }

    pub(super) fn issue_producer_id(&mut self, now: Now) -> ProducerId {
        let allocate = Command::AllocateProducerIds(AllocateProducerIds { broker_id: BROKERS[0], broker_epoch: 0 });
        if !self.image.may_issue_producer_id(self.next_producer_id)
            && let Reply::AllocateProducerIds(Ok(block)) = self.decide(now, &allocate)
        {
            self.next_producer_id = block.first.get();
        }
        self.next_producer_id += 1;
        ProducerId(self.next_producer_id - 1)
    }

    pub(super) fn call_groups(&mut self, now: Now, command: GroupCommand) -> GroupReply {
        let mut step = self.groups.handle(now, command, ());
        for record in &step.records {
            self.groups.replay(Offset::ZERO, &record.key, record.value.as_ref()).expect("it has just made the record");
        }
        step.replies.pop().expect("these commands wait for nothing").1
    }

    pub(super) fn groups(&mut self, now: Now, since: WallMillis) -> BTreeMap<String, LocalGroup> {
        let scope =
            GroupScope { topics: self.topic().map(|topic| (TOPIC.to_owned(), topic.id)).into_iter().collect(), since };
        let GroupReply::ListMirrored(groups) = self.call_groups(now, GroupCommand::ListMirrored(Arc::new(scope)))
        else {
            unreachable!("a reply is of its command's kind")
        };
        groups.into_iter().map(|group| (group.id.clone(), group)).collect()
    }

    /// By group and partition.
    pub(super) fn offsets(&mut self, now: Now) -> BTreeMap<(String, PartitionIndex), Offset> {
        let groups = self.groups(now, now.wall);
        groups
            .iter()
            .flat_map(|(id, group)| group.offsets.iter().map(|(it, own)| ((id.clone(), it.partition), own.offset)))
            .collect()
    }

    fn decide(&mut self, now: Now, command: &Command) -> Reply {
        let controller =
            Controller::new(Arc::clone(&self.image), Arc::new(StaticConfig::new(BROKERS[0], BTreeMap::new())));
        let decision = controller.handle(now, &mut self.random, command);
        self.commit(&decision.records);
        decision.reply
    }

    fn commit(&mut self, records: &[MetadataRecord]) {
        encode_entry(records)
            .and_then(|entry| Arc::make_mut(&mut self.image).replay_entry(entry))
            .expect("they fit the image");
    }
}
