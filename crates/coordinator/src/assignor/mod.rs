//! Server-side assignors (KIP-848): pure functions from subscriptions and the previous assignment to the next assignment.
//!
//! In a consumer group, every partition of a subscribed topic goes to exactly one member that subscribes to the topic.

mod range;
pub(crate) mod simple;
pub(crate) mod sticky;
#[cfg(test)]
mod tests;
mod uniform;

use std::sync::Arc;

use stream_types::Uuid;

/// A topic id and a partition number.
pub type TopicPartition = (Uuid, i32);

/// A sorted list of distinct partitions.
pub(crate) type Partitions = Arc<[TopicPartition]>;

/// An assignment strategy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Assignor {
    /// Balances the number of partitions per member, and moves as few as possible.
    Uniform,
    /// Gives each member a contiguous range of each topic, so that topics of equal size are co-partitioned.
    Range,
}

/// What an assignor works on.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct GroupSpec {
    /// The subscribed topics with their partition counts, sorted by id.
    pub(crate) topics: Vec<(Uuid, i32)>,
    /// The distinct subscriptions, each a sorted list of indexes into `topics`.
    pub(crate) subscriptions: Vec<Vec<usize>>,
    /// In the order in which ranges are given out.
    pub(crate) members: Vec<MemberSpec>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MemberSpec {
    /// An index into [`GroupSpec::subscriptions`].
    pub(crate) subscription: usize,
    /// The member's previous target assignment. It may name partitions that no longer exist.
    pub(crate) previous: Partitions,
}

impl Assignor {
    /// The name that clients and `group.consumer.assignors` use.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// Parses an item of `group.consumer.assignors`: a name, or the name of Kafka's class.
    pub fn from_config(text: &str) -> Option<Assignor> {
        match text {
            "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => Some(Assignor::Uniform),
            "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some(Assignor::Range),
            _ => None,
        }
    }

    /// The partitions of each member, in the order of `spec.members`.
    pub(crate) fn assign(self, spec: &GroupSpec) -> Vec<Partitions> {
        match self {
            Assignor::Uniform => uniform::assign(spec),
            Assignor::Range => range::assign(spec),
        }
    }
}

impl GroupSpec {
    /// An estimate of the steps that an assignment takes.
    pub(crate) fn cost(&self) -> usize {
        let partitions: usize = self.topics.iter().map(|(_, count)| usize::try_from(*count).unwrap_or(0)).sum();
        partitions + (0..self.members.len()).map(|member| self.topics_of(member).len()).sum::<usize>()
    }

    fn topics_of(&self, member: usize) -> &[usize] {
        &self.subscriptions[self.members[member].subscription]
    }

    /// The members that subscribe to each topic, in order.
    fn subscribers(&self) -> Vec<Vec<usize>> {
        let mut subscribers = vec![Vec::new(); self.topics.len()];
        for member in 0..self.members.len() {
            for topic in self.topics_of(member) {
                subscribers[*topic].push(member);
            }
        }
        subscribers
    }
}
