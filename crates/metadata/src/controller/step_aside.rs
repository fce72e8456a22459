//! A broker has no room for some partitions, or their records are damaged: others take over, as long as there are any.

use serde::{Deserialize, Serialize};
use stream_types::{NodeId, PartitionIndex, Uuid, planted};

use super::leadership::change_of;
use super::register_broker::BrokerReply;
use super::{Controller, Decision};
use crate::features::is_recovery_enabled;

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
}

impl Controller {
    /// Takes the broker out of leadership and in-sync replicas where another one can lead. Where none can it stays: what is there can
    /// still be read.
    pub fn step_aside(&self, command: &StepAside) -> Decision<BrokerReply> {
        let before = match self.registration(command.broker_id, command.broker_epoch) {
            Ok(before) => before,
            Err(error) => return Decision::nothing(Err(error)),
        };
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
            let mut is_changed = self.step_down(before.id, command.has_records, topic, partition, &mut record);
            if let Some(leader) = partition.leader.filter(|leader| *leader != before.id)
                && !command.has_records
                && is_recovery_enabled(&self.image)
                && !planted::is("a-discarded-replica-rejoins-the-isr")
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
}
