//! Hands partitions over to their other replicas.

use stream_metadata::Command;
use stream_metadata::commands::StepAside;
use stream_types::{PartitionIndex, Uuid};

use super::Broker;

impl Broker {
    /// Gives up the leadership and the ISR membership of these partitions. `has_records`: the local records are intact. What fails now
    /// is retried.
    pub(crate) async fn step_aside(&self, has_records: bool, partitions: Vec<(Uuid, PartitionIndex)>) {
        let (broker_id, broker_epoch) = (self.node_id(), self.broker_epoch());
        let command = StepAside { broker_id, broker_epoch, has_records, partitions, unserved: None };
        let _ = self.controller.submit(Command::StepAside(command)).await;
    }
}
