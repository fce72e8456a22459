//! AlterPartitionReassignments (KIP-455): a partition gets other replicas.
//!
//! - Those that it has and those that it is to have hold it together until the new ones are in sync; then the old ones go.
//! - A reassignment that lowers the replication factor also waits until every remaining replica is in the ISR. Otherwise it would trade
//!   in-sync replicas for ones that are down.
//! - One that keeps a single replica waits until that has verified its log: the others may be the only intact copies.
//! - From `hanzo.version` 7, an electable replica is removed only when the leader reports that the remaining ones have synced every
//!   committed record. That holds for a cancellation too.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::PartitionChangeRecord;
use stream_types::{ErrorCode, NodeId, PartitionIndex, TopicPartition, Uuid};

use super::leadership::{NO_LEADER, change_of};
use super::{ApiError, Controller, Decision};
use crate::features::is_durable_by_default;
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
        let planned = match &wanted.replicas {
            Some(target) => self.planned(name, partition, target, may_change_factor)?,
            None => cancelled(name, partition)?,
        };
        if !planned.is_reassigning() && planned.replicas == partition.replicas && !partition.is_reassigning() {
            return Ok(None);
        }

        let mut record = change_of(topic.id, name.partition);
        let has_waited =
            wanted.replicas.is_none() || (self.has_live_target(&planned) && planned.only_survivor().is_none());
        if has_waited && !self.awaits_leader(&planned) {
            self.settle(partition, &planned, &mut record);
            self.note_eligible(topic, partition, &mut record, None);
        } else {
            record.directories = Some(self.directories(partition, &planned.replicas));
            record.replicas = Some(ids(&planned.replicas));
            record.adding_replicas = Some(ids(&planned.adding_replicas));
            record.removing_replicas = Some(ids(&planned.removing_replicas));
        }
        Ok(Some(record.into()))
    }

    /// The partition while it moves to `target`.
    fn planned(
        &self,
        name: &TopicPartition,
        partition: &PartitionImage,
        target: &[i32],
        may_change_factor: bool,
    ) -> Result<PartitionImage, ApiError> {
        let target = self.checked_assignment(name.partition.get(), target, None)?;

        // Those that are still to come do not count: they may be in nobody's plan any more.
        let held = without(&partition.replicas, &partition.adding_replicas);
        if !may_change_factor && target.len() != held.len() {
            let message = format!("{name} has {} replicas, and would have {}", held.len(), target.len());
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
        }

        let removing_replicas = without(&partition.replicas, &target);
        let replicas = [&target[..], &removing_replicas].concat();
        // What an earlier plan was adding must not begin to count for `min.insync.replicas`. 0.9.0 would wait for it to catch up.
        let adding_replicas = without(if is_durable_by_default(&self.image) { &replicas } else { &target }, &held);
        Ok(PartitionImage { replicas, adding_replicas, removing_replicas, ..partition.clone() })
    }

    /// Ends a reassignment if the ISR that its leader wants allows it; whether it does. `is_confirmed`: the leader reports that the
    /// remaining replicas have synced every committed record, and that it has verified its log if it is the only one.
    pub(super) fn complete(
        &self,
        partition: &PartitionImage,
        isr: &[NodeId],
        is_confirmed: bool,
        record: &mut PartitionChangeRecord,
    ) -> bool {
        if !partition.is_reassigning() {
            return false;
        }

        let after = PartitionImage { isr: isr.to_vec(), ..partition.clone() };
        let is_verified = after.only_survivor().is_none_or(|survivor| is_confirmed && after.leader == Some(survivor));
        // A replica that leaves the ISR now may still have the second copy.
        let is_synced = is_confirmed || !(self.awaits_leader(partition) || self.awaits_leader(&after));
        if !(self.has_live_target(&after) && is_verified && is_synced) {
            return false;
        }

        self.settle(partition, &after, record);
        true
    }

    /// The only survivor of a reassignment has verified its log.
    pub(super) fn keep_verified(
        &self,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
        survivor: NodeId,
    ) -> Option<MetadataRecord> {
        if !self.has_live_target(partition) {
            return None;
        }

        let mut record = change_of(topic.id, index);
        if !is_durable_by_default(&self.image) {
            self.settle(partition, partition, &mut record);
            self.note_eligible(topic, partition, &mut record, None);
            return Some(record.into());
        }

        // As the leader it knows both that its log is intact and that it is synced, and ends the reassignment with one report.
        record.leader = survivor.get();
        (partition.leader != Some(survivor) && self.may_lead(survivor, partition)).then(|| record.into())
    }

    /// Whether the replicas that a reassignment waits for are in sync, and one of those that stay can lead.
    fn has_live_target(&self, planned: &PartitionImage) -> bool {
        planned.has_target_in_sync() && planned.isr_of_target().iter().any(|member| self.is_active(*member))
    }

    fn awaits_leader(&self, planned: &PartitionImage) -> bool {
        is_durable_by_default(&self.image) && planned.removes_electable_replica()
    }

    /// Leaves the partition with the target replicas of `planned`.
    fn settle(&self, partition: &PartitionImage, planned: &PartitionImage, record: &mut PartitionChangeRecord) {
        let replicas: Vec<NodeId> = planned.target_replicas().collect();
        let isr = planned.isr_of_target();
        record.directories = Some(self.directories(partition, &replicas));
        record.replicas = Some(ids(&replicas));
        record.isr = Some(ids(&isr));
        record.adding_replicas = Some(Vec::new());
        record.removing_replicas = Some(Vec::new());

        if partition.leader.is_none_or(|leader| !replicas.contains(&leader)) {
            let mut in_order = replicas.iter().filter(|replica| isr.contains(replica));
            let next = in_order.find(|replica| self.may_lead(**replica, partition));
            // Nobody led, and nobody can now: nothing to say.
            if next.is_some() || partition.leader.is_some() {
                record.leader = next.map_or(NO_LEADER, |next| next.get());
            }
        } else if let Some(leader) = partition.leader.filter(|_| !planned.removing_replicas.is_empty()) {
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

/// The partition while it returns to the replicas that it had before its reassignment.
fn cancelled(name: &TopicPartition, partition: &PartitionImage) -> Result<PartitionImage, ApiError> {
    if !partition.is_reassigning() {
        return Err(ApiError::new(ErrorCode::NoReassignmentInProgress, format!("{name} is not being reassigned")));
    }

    let planned = PartitionImage { removing_replicas: partition.adding_replicas.clone(), ..partition.clone() };
    if planned.isr_of_target().is_empty() {
        let message = format!("only new replicas of {name} are in sync: without them records would be lost");
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(planned)
}

fn without(nodes: &[NodeId], others: &[NodeId]) -> Vec<NodeId> {
    nodes.iter().copied().filter(|node| !others.contains(node)).collect()
}

fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.get()).collect()
}
