//! A broker has no room for some partitions, their records are damaged, or it cannot serve them: others take over, as long as there are any.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stream_types::{LeaderEpoch, NodeId, PartitionIndex, Uuid};

use super::leadership::{Departure, change_of};
use super::register_broker::BrokerReply;
use super::{Controller, Decision};
use crate::record::MetadataRecord;

/// A broker can do nothing more for these partitions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StepAside {
    /// The broker.
    pub broker_id: NodeId,
    /// The registration that is meant.
    pub broker_epoch: i64,
    /// Whether it still has what it had.
    pub has_records: bool,
    /// Those that it leads, or is in sync with.
    pub partitions: Vec<(Uuid, PartitionIndex)>,
    /// Set if its replicas are intact, and it only cannot lead them. `partitions` then replaces its last such report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unserved: Option<Unserved>,
    /// A replica that the broker knows to be intact. It leads next, if it may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<NodeId>,
}

/// Why a broker should not lead some partitions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unserved {
    /// What is wrong.
    pub obstacle: Obstacle,
    /// Those that it gives up now, each with the epoch in which it leads.
    pub yielded: Vec<(Uuid, PartitionIndex, LeaderEpoch)>,
}

/// What keeps a leader from serving.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Obstacle {
    /// No other replica of these partitions fetches from the broker.
    NoFetches,
    /// No broker at all does.
    Unreachable,
    /// Reads of these logs keep failing.
    FailingReads,
    /// The syncs of their log directory stay seconds behind. Only from `hanzo.version` 7.
    SlowSyncs,
}

/// What only the active controller knows about possible leaders. It is not in the metadata log.
#[derive(Clone, Debug, Default)]
pub struct Candidates {
    /// The brokers that may take over from a leader that is alive.
    pub responsive: BTreeSet<NodeId>,
    /// The replicas that report an [`Obstacle`] other than slow syncs.
    pub obstructed: BTreeSet<(NodeId, Uuid, PartitionIndex)>,
    /// Those with slow syncs. They are still better than a leader that cannot serve.
    pub slow: BTreeSet<(NodeId, Uuid, PartitionIndex)>,
}

impl Controller {
    /// For StepAside and preferred elections.
    #[must_use]
    pub fn with_candidates(self, candidates: Candidates) -> Controller {
        Controller { candidates, ..self }
    }

    /// Takes the broker out of leadership and in-sync replicas where another one can lead. Where none can it stays: what is there can
    /// still be read.
    pub fn step_aside(&self, command: &StepAside) -> Decision<BrokerReply> {
        let before = match self.registration(command.broker_id, command.broker_epoch) {
            Ok(before) => before,
            Err(error) => return Decision::nothing(Err(error)),
        };
        if let Some(Unserved { obstacle, yielded }) = &command.unserved {
            let records = yielded.iter().filter_map(|led| self.elect_successor(before.id, *obstacle, *led)).collect();
            return Decision { records, reply: Ok(before.epoch) };
        }
        let mut records = Vec::new();
        for (topic_id, index) in &command.partitions {
            let topic = self.image.topics().by_id(*topic_id);
            // Its topic may be deleted.
            let Some((topic, partition)) = topic.and_then(|topic| Some((topic, topic.partition(*index)?))) else {
                continue;
            };
            // A damaged log may not even open, and then no replica could join the ISR.
            let is_complete = |replica: &NodeId| {
                partition.isr.contains(replica) || (!command.has_records && partition.has_all(*replica))
            };
            let mut others = partition.replicas.iter().filter(|replica| **replica != before.id && is_complete(replica));
            if !others.any(|replica| self.may_lead(*replica, partition)) {
                continue;
            }
            let mut record = change_of(*topic_id, *index);
            let departure = Departure { broker: before.id, keeps: command.has_records, successor: command.successor };
            let mut is_changed = self.depart(departure, topic, partition, &mut record);
            if let Some(leader) = partition.leader.filter(|leader| *leader != before.id)
                && !command.has_records
            {
                // A new leader epoch voids the follower's earlier fetches, which could put it back into the ISR with an empty log.
                record.leader = leader.get();
                is_changed = true;
            }
            if is_changed {
                records.push(record.into());
            }
        }
        Decision { records, reply: Ok(before.epoch) }
    }

    /// Elects an in-sync replica that is known to be better off. Without one the leader stays, and shrinks the ISR.
    fn elect_successor(
        &self,
        leader: NodeId,
        obstacle: Obstacle,
        (topic_id, index, epoch): (Uuid, PartitionIndex, LeaderEpoch),
    ) -> Option<MetadataRecord> {
        let topic = self.image.topics().by_id(topic_id)?;
        let partition = topic.partition(index).filter(|led| led.leader == Some(leader) && led.leader_epoch == epoch)?;

        let is_slow = |replica: &NodeId| self.candidates.slow.contains(&(*replica, topic_id, index));
        let is_better = |replica: &NodeId| {
            *replica != leader
                && partition.isr.contains(replica)
                && self.may_lead(*replica, partition)
                && self.candidates.responsive.contains(replica)
                && !self.candidates.obstructed.contains(&(*replica, topic_id, index))
                && !(obstacle == Obstacle::SlowSyncs && is_slow(replica))
        };
        let successors: Vec<NodeId> = partition.replicas.iter().copied().filter(is_better).collect();
        let mut record = change_of(topic_id, index);
        record.leader = successors.iter().copied().min_by_key(is_slow)?.get();

        // A leader that two followers cannot reach may not reach them either, and would hold up their commits. With one follower the
        // fault may be on either side, so both stay electable.
        if matches!(obstacle, Obstacle::NoFetches | Obstacle::Unreachable) && successors.len() > 1 {
            record.isr = Some(partition.isr.iter().filter(|node| **node != leader).map(|node| node.get()).collect());
            self.note_eligible(topic, partition, &mut record, None);
        }
        Some(record.into())
    }
}
