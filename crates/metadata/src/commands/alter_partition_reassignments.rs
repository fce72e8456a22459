//! AlterPartitionReassignments (KIP-455): a partition gets other replicas.
//!
//! - Those that it has and those that it is to have hold it together until the new ones are in sync; then the old ones go.
//! - A reassignment that lowers the replication factor also waits until every remaining replica is in the ISR. Otherwise it would trade
//!   in-sync replicas for ones that are down. If they are all in sync already, it completes in one record.
//! - One that keeps a single replica waits until that has verified its log: the others may be the only intact copies.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::PartitionChangeRecord;
use stream_types::{ErrorCode, NodeId, PartitionIndex, TopicPartition, Uuid};

use super::leadership::{NO_LEADER, change_of};
use super::{ApiError, Controller, Decision};
use crate::image::{PartitionImage, TopicImage};
use crate::record::MetadataRecord;

/// The replicas that partitions are to have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AlterPartitionReassignments {
    /// What is to move.
    pub partitions: Vec<PartitionReassignment>,
    /// Whether a partition may get more or fewer replicas than it has.
    pub allow_replication_factor_change: bool,
}

/// Of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartitionReassignment {
    /// The partition.
    pub partition: TopicPartition,
    /// The replicas to be, the preferred leader first; `None` to stay with those that it had.
    pub replicas: Option<Vec<i32>>,
}

/// One answer for each partition asked for, in the order of the request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AlterPartitionReassignmentsReply {
    /// Why the partition stays where it is, if it does.
    pub results: Vec<Result<(), ApiError>>,
}

/// Who holds a partition, and who is in sync.
struct Settled {
    replicas: Vec<NodeId>,
    isr: Vec<NodeId>,
}

impl Controller {
    /// Begins reassignments, and ends those that are taken back.
    pub fn alter_partition_reassignments(
        &self,
        command: &AlterPartitionReassignments,
    ) -> Decision<AlterPartitionReassignmentsReply> {
        let mut records = Vec::new();
        let mut answered: HashMap<&TopicPartition, (&PartitionReassignment, Result<(), ApiError>)> = HashMap::new();
        let mut results = Vec::with_capacity(command.partitions.len());
        for wanted in &command.partitions {
            let result = match answered.get(&wanted.partition) {
                Some((first, result)) if *first == wanted => result.clone(),
                Some(_) => {
                    let message = format!("partition {} has two plans in this request", wanted.partition);
                    Err(ApiError::new(ErrorCode::InvalidRequest, message))
                }
                None => {
                    let reassigned = self.reassign(wanted, command.allow_replication_factor_change);
                    let result = reassigned.map(|record| records.extend(record));
                    answered.insert(&wanted.partition, (wanted, result.clone()));
                    result
                }
            };
            results.push(result);
        }
        Decision { records, reply: AlterPartitionReassignmentsReply { results } }
    }

    pub(super) fn reassign(
        &self,
        wanted: &PartitionReassignment,
        may_change_factor: bool,
    ) -> Result<Option<MetadataRecord>, ApiError> {
        let name = &wanted.partition;
        let found = self.image.topic(&name.topic).and_then(|topic| Some((topic, topic.partition(name.partition)?)));
        let Some((topic, partition)) = found else {
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("partition {name} does not exist")));
        };
        let mut record = change_of(topic.id, name.partition);
        let Some(target) = &wanted.replicas else {
            let before = taken_back(name, partition)?;
            self.settle(partition, &before, &mut record);
            self.note_eligible(topic, partition, &mut record, None);
            return Ok(Some(record.into()));
        };
        let target = self.checked_assignment(name.partition.get(), target, None)?;
        // Those that are still to come do not count: they may be in nobody's plan any more.
        let held = without(&partition.replicas, &partition.adding_replicas);
        if !may_change_factor && target.len() != held.len() {
            let message = format!("{name} has {} replicas, and would have {}", held.len(), target.len());
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
        }
        let adding = without(&target, &held);
        let removing = without(&partition.replicas, &target);
        if adding.is_empty() && removing.is_empty() && target == partition.replicas && !partition.is_reassigning() {
            return Ok(None);
        }
        if let Some(settled) = self.settled(&target, &partition.isr, &adding, &removing) {
            self.settle(partition, &settled, &mut record);
            self.note_eligible(topic, partition, &mut record, None);
            return Ok(Some(record.into()));
        }
        let replicas = [&target[..], &removing].concat();
        record.directories = Some(self.directories(partition, &replicas));
        record.replicas = Some(ids(&replicas));
        record.adding_replicas = Some(ids(&adding));
        record.removing_replicas = Some(ids(&removing));
        Ok(Some(record.into()))
    }

    /// Ends a reassignment if these in-sync replicas allow it; whether they do.
    pub(super) fn complete(
        &self,
        partition: &PartitionImage,
        isr: &[NodeId],
        record: &mut PartitionChangeRecord,
    ) -> bool {
        if !partition.is_reassigning() {
            return false;
        }
        let target = without(&partition.replicas, &partition.removing_replicas);
        let Some(settled) = self.settled(&target, isr, &partition.adding_replicas, &partition.removing_replicas) else {
            return false;
        };
        self.settle(partition, &settled, record);
        true
    }

    /// Ends the reassignment whose only survivor has verified its log, if that is in sync.
    pub(super) fn keep_verified(
        &self,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
        survivor: NodeId,
    ) -> Option<MetadataRecord> {
        let settled = self.settled(&[survivor], &partition.isr, &[], &[])?;
        let mut record = change_of(topic.id, index);
        self.settle(partition, &settled, &mut record);
        self.note_eligible(topic, partition, &mut record, None);
        Some(record.into())
    }

    /// The partition with the replicas of `target` alone, if that is safe: every new one is in sync (all of them, if the replication
    /// factor goes down), and one of them can lead.
    fn settled(&self, target: &[NodeId], isr: &[NodeId], adding: &[NodeId], removing: &[NodeId]) -> Option<Settled> {
        let isr: Vec<NodeId> = isr.iter().copied().filter(|member| target.contains(member)).collect();
        let lowers_factor = removing.len() > adding.len();
        let required = if lowers_factor { target } else { adding };
        let is_unverified = lowers_factor && (target.len(), adding.len()) == (1, 0);
        let is_safe = required.iter().all(|replica| isr.contains(replica))
            && isr.iter().any(|member| self.is_active(*member))
            && !is_unverified;
        is_safe.then(|| Settled { replicas: target.to_vec(), isr })
    }

    fn settle(&self, partition: &PartitionImage, settled: &Settled, record: &mut PartitionChangeRecord) {
        let Settled { replicas, isr } = settled;
        record.directories = Some(self.directories(partition, replicas));
        record.replicas = Some(ids(replicas));
        record.isr = Some(ids(isr));
        record.adding_replicas = Some(Vec::new());
        record.removing_replicas = Some(Vec::new());
        if partition.leader.is_none_or(|leader| !replicas.contains(&leader)) {
            let mut in_order = replicas.iter().filter(|replica| isr.contains(replica));
            let next = in_order.find(|replica| self.may_lead(**replica, partition));
            // Nobody led, and nobody can now: nothing to say.
            if next.is_some() || partition.leader.is_some() {
                record.leader = next.map_or(NO_LEADER, |next| next.get());
            }
        } else if let Some(leader) = partition.leader.filter(|_| !without(&partition.replicas, replicas).is_empty()) {
            // A new leader epoch, as in Kafka. A replica that is added again must not join the ISR by its earlier fetches.
            record.leader = leader.get();
        }
    }

    fn directories(&self, partition: &PartitionImage, replicas: &[NodeId]) -> Vec<Uuid> {
        let place =
            |replica: &NodeId| partition.directory_of(*replica).unwrap_or_else(|| self.only_directory(*replica));
        replicas.iter().map(place).collect()
    }
}

/// The partition as it was before its reassignment.
fn taken_back(name: &TopicPartition, partition: &PartitionImage) -> Result<Settled, ApiError> {
    if !partition.is_reassigning() {
        return Err(ApiError::new(ErrorCode::NoReassignmentInProgress, format!("{name} is not being reassigned")));
    }
    let replicas = without(&partition.replicas, &partition.adding_replicas);
    let isr = without(&partition.isr, &partition.adding_replicas);
    if isr.is_empty() {
        let message = format!("only new replicas of {name} are in sync: without them records would be lost");
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(Settled { replicas, isr })
}

fn without(nodes: &[NodeId], others: &[NodeId]) -> Vec<NodeId> {
    nodes.iter().copied().filter(|node| !others.contains(node)).collect()
}

fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.get()).collect()
}
