//! Internal topics are created with no more replicas than there are brokers, and get the others when brokers join.
//!
//! A partition with one replica grows whenever it can. One with several grows only when a broker joins for the first time or the topic is
//! new, so that an operator can lower the replication factor.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use stream_types::{NodeId, TopicPartition, Uuid};

use super::alter_partition_reassignments::PartitionReassignment;
use super::drained_brokers::undrained_brokers;
use super::placement::Cost;
use super::replica_limit::Room;
use super::{Controller, Decision};
use crate::config_def::MinInsyncReplicas;
use crate::image::{BrokerRegistration, MetadataImage, PartitionImage, SCHEMAS_TOPIC, TopicImage, grows_with_cluster};

/// How many replicas `_schemas` has where there are enough brokers.
pub const SCHEMAS_REPLICATION_FACTOR: usize = 3;

/// How many replicas the cluster's own topics are to have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GrowInternalTopics {
    /// `offsets.topic.replication.factor`; fewer while there are fewer brokers.
    pub replication_factor: usize,
    /// `transaction.state.log.replication.factor`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transactions_replication_factor: Option<usize>,
    /// `share.coordinator.state.topic.replication.factor`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share_replication_factor: Option<usize>,
    /// Whether partitions grow that have several replicas already.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub includes_replicated: bool,
}

impl GrowInternalTopics {
    fn target(&self, topic: &TopicImage, broker_count: usize) -> usize {
        broker_count.min(match &*topic.name {
            SCHEMAS_TOPIC => SCHEMAS_REPLICATION_FACTOR,
            "__transaction_state" => self.transactions_replication_factor.unwrap_or(self.replication_factor),
            "__share_group_state" => self.share_replication_factor.unwrap_or(self.replication_factor),
            _ => self.replication_factor,
        })
    }

    /// A reassignment that only adds replicas is extended: the next broker may join before it ends.
    fn applies_to(&self, partition: &PartitionImage, target: usize) -> bool {
        let count = partition.replicas.len();
        count < target && partition.removing_replicas.is_empty() && (count == 1 || self.includes_replicated)
    }
}

/// Decides for one broker when to send [`GrowInternalTopics`].
#[derive(Debug)]
pub struct InternalTopicGrowth {
    command: GrowInternalTopics,
    seen_brokers: BTreeSet<NodeId>,
    seen_topics: BTreeSet<Uuid>,
}

impl InternalTopicGrowth {
    /// Begins with the image at the broker's start. `joining` is the broker itself, if this is its first start.
    pub fn new(replication_factor: usize, image: &MetadataImage, joining: Option<NodeId>) -> InternalTopicGrowth {
        InternalTopicGrowth {
            command: GrowInternalTopics {
                replication_factor,
                transactions_replication_factor: None,
                share_replication_factor: None,
                includes_replicated: false,
            },
            seen_brokers: image.brokers().map(|broker| broker.id).filter(|id| Some(*id) != joining).collect(),
            seen_topics: own_topics(image).map(|topic| topic.id).collect(),
        }
    }

    /// Gives `__transaction_state` a replication factor of its own.
    #[must_use]
    pub fn with_transactions(mut self, replication_factor: usize) -> InternalTopicGrowth {
        self.command.transactions_replication_factor = Some(replication_factor);
        self
    }

    /// Gives `__share_group_state` a replication factor of its own.
    #[must_use]
    pub fn with_share_state(mut self, replication_factor: usize) -> InternalTopicGrowth {
        self.command.share_replication_factor = Some(replication_factor);
        self
    }

    /// The command that is due. It is repeated until [`InternalTopicGrowth::completed`].
    pub fn poll(&mut self, image: &MetadataImage) -> Option<GrowInternalTopics> {
        let active = || undrained_brokers(image).filter(|broker| broker.is_active());
        for broker in active() {
            self.command.includes_replicated |= self.seen_brokers.insert(broker.id);
        }
        for topic in own_topics(image) {
            self.command.includes_replicated |= self.seen_topics.insert(topic.id);
        }
        let can_grow = |broker_count: usize| {
            own_topics(image).any(|topic| {
                let target = self.command.target(topic, broker_count);
                topic.partitions.values().any(|partition| self.command.applies_to(partition, target))
            })
        };
        if can_grow(active().count()) {
            return Some(self.command.clone());
        }
        // Otherwise a fenced broker is awaited.
        if !can_grow(undrained_brokers(image).count()) {
            self.command.includes_replicated = false;
        }
        None
    }

    /// The controller has carried out the command on an image at least as new as `image`.
    pub fn completed(&mut self, image: &MetadataImage) {
        // Work may be left for a fenced broker.
        self.command.includes_replicated = image.brokers().any(|broker| !broker.is_active());
    }
}

/// What brokers have of a topic already.
#[derive(Default)]
struct Load {
    replicas: BTreeMap<NodeId, usize>,
    preferred: BTreeMap<NodeId, usize>,
    /// By first and second replica: the second takes over when the first fails.
    successors: BTreeMap<(NodeId, NodeId), usize>,
}

impl Load {
    fn add(&mut self, replicas: &[NodeId]) {
        replicas.iter().for_each(|replica| *self.replicas.entry(*replica).or_default() += 1);
        replicas.iter().take(1).for_each(|first| *self.preferred.entry(*first).or_default() += 1);
        if let [first, second, ..] = *replicas {
            *self.successors.entry((first, second)).or_default() += 1;
        }
    }
}

fn own_topics(image: &MetadataImage) -> impl Iterator<Item = &TopicImage> {
    let candidates = image.topics().iter_from("_").take_while(|topic| topic.name.starts_with('_'));
    candidates.map(|topic| &**topic).filter(|topic| grows_with_cluster(&topic.name))
}

impl Controller {
    /// Adds replicas to partitions of internal topics that have too few; returns to how many.
    pub fn grow_internal_topics(&self, command: &GrowInternalTopics) -> Decision<usize> {
        let brokers: Vec<&BrokerRegistration> = undrained_brokers(&self.image).collect();
        let live_count = brokers.iter().filter(|broker| broker.is_active()).count();
        let mut room = Room::of(&self.image);
        let mut records = Vec::new();
        for topic in own_topics(&self.image) {
            let count = command.target(topic, live_count);
            let min_isr = MinInsyncReplicas::of(&self.image, &self.config, &topic.name).for_replicas(count);
            let growth = Growth { image: &self.image, brokers: &brokers, count, min_isr };
            let mut load = Load::default();
            let (short, others): (Vec<_>, Vec<_>) =
                topic.partitions.iter().partition(|(_, one)| command.applies_to(one, count));
            others.iter().for_each(|(_, partition)| load.add(&partition.replicas));
            for (index, partition) in short {
                let replicas = growth.more_replicas(partition, &load, &mut room);
                load.add(&replicas);
                let wanted = PartitionReassignment {
                    partition: TopicPartition::new(&*topic.name, *index),
                    replicas: Some(replicas.iter().map(|replica| replica.get()).collect()),
                };
                // What cannot be now is tried again.
                records.extend(self.reassign(&wanted, true).ok().flatten());
            }
        }
        let grown = records.len();
        Decision { records, reply: grown }
    }
}

/// How one topic grows.
struct Growth<'a> {
    image: &'a MetadataImage,
    /// Those that may get a replica.
    brokers: &'a [&'a BrokerRegistration],
    /// The replicas that each partition is to have.
    count: usize,
    min_isr: usize,
}

impl Growth<'_> {
    /// The partition's replicas, and further brokers by the rules for new partitions; among equals, those that have
    /// least of the topic. The live replica that is preferred least often leads.
    fn more_replicas(&self, partition: &PartitionImage, load: &Load, room: &mut Room) -> Vec<NodeId> {
        let rack_of = |id: NodeId| self.image.broker(id).and_then(|broker| broker.rack.as_ref());
        let is_fenced = |id: NodeId| self.image.broker(id).is_none_or(|broker| !broker.is_active());

        let mut replicas = partition.replicas.clone();
        while replicas.len() < self.count {
            let fenced_count = replicas.iter().filter(|id| is_fenced(**id)).count();
            let cost = |id: &NodeId| {
                let cost = Cost {
                    is_retired: false,
                    is_ruled_out: is_fenced(*id) && self.count - fenced_count <= self.min_isr,
                    lacks_room: !room.has(*id),
                    wastes_room: false,
                    replicas_in_rack: replicas.iter().filter(|replica| rack_of(**replica) == rack_of(*id)).count(),
                    is_fenced: is_fenced(*id),
                };
                (cost, load.replicas.get(id).copied().unwrap_or(0), *id)
            };
            let free = self.brokers.iter().map(|broker| broker.id).filter(|id| !replicas.contains(id));
            let Some(next) = free.min_by_key(cost) else { break };
            replicas.push(next);
            room.take(&[next]);
        }

        replicas.sort_by_key(|id| (is_fenced(*id), load.preferred.get(id).copied().unwrap_or(0), *id));
        if let [first, followers @ ..] = &mut replicas[..] {
            followers.sort_by_key(|follower| load.successors.get(&(*first, *follower)).copied().unwrap_or(0));
        }
        replicas
    }
}
