//! The move of one partition, and what the reassignments in progress mean for a new plan.

use std::collections::BTreeMap;

use stream_client::{NewReplicas, Partition, Reassignment, Topic};

/// A partition that gets other replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Its replicas.
    pub from: Vec<i32>,
    /// Its target replicas, the preferred leader first.
    pub to: Vec<i32>,
    /// What each new replica has to copy; none if the partition was not measured.
    pub size_bytes: Option<i64>,
    is_taken_back: bool,
    /// Nobody leads it.
    is_offline: bool,
}

impl Move {
    pub(super) fn new(topic: &str, partition: &Partition, to: Vec<i32>) -> Move {
        Move {
            topic: topic.to_owned(),
            partition: partition.index,
            from: partition.replicas.clone(),
            to,
            size_bytes: None,
            is_taken_back: false,
            is_offline: partition.leader < 0,
        }
    }

    pub(super) fn taken_back(moving: Reassignment) -> Move {
        let Reassignment { topic, partition, replicas, adding, .. } = moving;
        let to = replicas.iter().copied().filter(|replica| !adding.contains(replica)).collect();
        Move { topic, partition, from: replicas, to, size_bytes: None, is_taken_back: true, is_offline: false }
    }

    /// A reassignment in progress, with its target unchanged.
    pub(super) fn continued(moving: &Reassignment) -> Move {
        let (topic, from) = (moving.topic.clone(), moving.replicas.clone());
        Move {
            topic,
            partition: moving.partition,
            from,
            to: target(moving),
            size_bytes: None,
            is_taken_back: false,
            is_offline: false,
        }
    }

    /// Whether the broker gets a replica, or keeps one because the reassignment is cancelled.
    pub(super) fn assigns_to(&self, broker: i32) -> bool {
        self.to.contains(&broker) && (self.is_taken_back || !self.from.contains(&broker))
    }

    /// A partition that moves, if nobody leads it.
    pub fn stuck(moving: &Reassignment, topics: &[Topic]) -> Option<Move> {
        let topic = topics.iter().find(|topic| topic.name == moving.topic)?;
        let is_offline = topic.partition(moving.partition)?.leader < 0;
        let from = moving.replicas.iter().copied().filter(|replica| !moving.adding.contains(replica)).collect();
        let (topic, to) = (moving.topic.clone(), moving.replicas.clone());
        is_offline.then_some(Move {
            topic,
            partition: moving.partition,
            from,
            to,
            size_bytes: None,
            is_taken_back: false,
            is_offline,
        })
    }

    /// Whether it is to get a replica, and there is none to copy it from.
    pub fn is_stuck(&self) -> bool {
        self.is_offline && self.to.iter().any(|replica| !self.from.contains(replica))
    }

    /// What its new replicas have to copy together.
    pub fn copied_bytes(&self) -> i64 {
        let added = self.to.iter().filter(|replica| !self.from.contains(replica)).count();
        self.size_bytes.unwrap_or(0) * added as i64
    }

    pub(super) fn request(&self) -> NewReplicas {
        let replicas = (!self.is_taken_back).then(|| self.to.clone());
        NewReplicas { topic: self.topic.clone(), partition: self.partition, replicas }
    }
}

/// During a reassignment Metadata lists the old and the new replicas together. A plan starts from the target instead.
pub(super) fn assume_completed(topics: &mut [Topic], reassignments: &[Reassignment]) {
    let by_partition: BTreeMap<(&str, i32), &Reassignment> =
        reassignments.iter().map(|moving| ((moving.topic.as_str(), moving.partition), moving)).collect();
    for topic in topics {
        for partition in &mut topic.partitions {
            if let Some(moving) = by_partition.get(&(topic.name.as_str(), partition.index)) {
                partition.replicas = target(moving);
            }
        }
    }
}

/// Takes `removed` out of the replicas that the cluster is adding to its own topics. For when no broker can replace them:
/// the topics grow again when one joins.
pub(super) fn cancel_growth(topics: &mut [Topic], reassignments: &[Reassignment], removed: &[i32]) -> Vec<Move> {
    let mut moves = Vec::new();
    for moving in reassignments.iter().filter(|moving| moving.removing.is_empty()) {
        let is_cancelled = |id: &i32| removed.contains(id) && moving.adding.contains(id);
        if let Some(topic) = topics.iter_mut().find(|topic| topic.name == moving.topic && grows_with_cluster(topic))
            && let Some(partition) = topic.partitions.iter_mut().find(|partition| partition.index == moving.partition)
            && partition.replicas.iter().any(is_cancelled)
        {
            partition.replicas.retain(|id| !is_cancelled(id));
            moves.push(Move { to: partition.replicas.clone(), ..Move::continued(moving) });
        }
    }
    moves
}

fn grows_with_cluster(topic: &Topic) -> bool {
    topic.is_internal || topic.name == "_schemas"
}

fn target(moving: &Reassignment) -> Vec<i32> {
    moving.replicas.iter().copied().filter(|replica| !moving.removing.contains(replica)).collect()
}
