//! Hands partitions over to their other replicas.

use stream_metadata::Command;
use stream_metadata::commands::StepAside;
use stream_types::{NodeId, PartitionIndex, Uuid};

use super::Broker;

impl Broker {
    /// Gives up the leadership and the ISR membership of these partitions. `has_records`: the local records are intact. `successor`: a
    /// replica that is known to be intact. What fails now is retried.
    pub(crate) async fn step_aside(
        &self,
        has_records: bool,
        partitions: Vec<(Uuid, PartitionIndex)>,
        successor: Option<NodeId>,
    ) {
        let (broker_id, broker_epoch) = (self.node_id(), self.broker_epoch());
        let command = StepAside { broker_id, broker_epoch, has_records, partitions, unserved: None, successor };
        let _ = self.controller.submit(Command::StepAside(command)).await;
    }
}
