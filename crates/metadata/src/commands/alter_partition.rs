//! AlterPartition (KIP-497): a leader wants other replicas in sync.
//!
//! - What it asks rests on the partition epoch that it knows: whoever has missed a change is INVALID_UPDATE_VERSION.
//! - A reassignment whose new replicas are now all in sync ends with it, unless it waits for the leader to report their syncs.
//! - Only brokers that are not fenced become in-sync replicas (KIP-841): INELIGIBLE_REPLICA. Who is fenced after that leaves by itself.
//! - So is one that has registered again since its leader saw it catch up (KIP-903): it may have lost records with its power or its disk.
//! - A follower that its leader reports as incomplete leaves the ISR and the eligible leader replicas.
//! - A leader counts with what it has asked for until the partition epoch changes. So every refusal has a newer one, or makes one.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use stream_types::{ErrorCode, LeaderEpoch, NodeId, PartitionEpoch, PartitionIndex, Uuid};

use super::leadership::{RECOVERED, change_of};
use super::{ApiError, Controller, Decision};
use crate::image::{LeaderRecoveryState, PartitionImage};
use crate::record::MetadataRecord;

/// The in-sync replicas that a leader wants.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AlterPartition {
    /// The leader.
    pub broker_id: NodeId,
    /// Its registration.
    pub broker_epoch: i64,
    /// What it wants.
    pub partitions: Vec<InSyncReplicas>,
}

/// Of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InSyncReplicas {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition's number.
    pub index: PartitionIndex,
    /// The epoch in which the broker leads.
    pub leader_epoch: LeaderEpoch,
    /// What the wish rests on.
    pub partition_epoch: PartitionEpoch,
    /// The in-sync replicas to be.
    pub isr: Vec<NodeId>,
    /// Those of them that join, each with the registration in which it has caught up.
    #[serde(default)]
    pub joining: Vec<(NodeId, i64)>,
    /// A follower that lacks committed records. `isr` is without it.
    #[serde(default)]
    pub incomplete: Option<NodeId>,
    /// The replicas that a reassignment keeps have synced every committed record. Only from `hanzo.version` 7.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ends_reassignment: bool,
}

/// One answer for each partition asked for, in the order of the request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AlterPartitionReply {
    /// Why the in-sync replicas stay as they are, if they do.
    pub results: Vec<Result<(), ApiError>>,
}

impl Controller {
    /// Changes in-sync replicas as their leader asks.
    pub fn alter_partition(&self, command: &AlterPartition) -> Decision<AlterPartitionReply> {
        if let Err(error) = self.registration(command.broker_id, command.broker_epoch) {
            let results = command.partitions.iter().map(|_| Err(error.clone())).collect();
            return Decision::nothing(AlterPartitionReply { results });
        }
        let mut records = Vec::new();
        let mut answered = HashSet::new();
        let mut answer = |wanted: &InSyncReplicas| {
            if !answered.insert((wanted.topic_id, wanted.index)) {
                return Err(ApiError::new(ErrorCode::InvalidRequest, "a partition is in the request more than once"));
            }
            let altered = self.alter_isr(command.broker_id, wanted);
            if altered.as_ref().is_err_and(|refusal| refusal.code == ErrorCode::IneligibleReplica) {
                // The same request may come again, when the broker is back: with a new partition epoch it is too late then.
                records.push(change_of(wanted.topic_id, wanted.index).into());
            }
            let change = altered?;
            if !wanted.joining.is_empty() {
                records.extend(self.end_witnesses(wanted));
            }
            records.push(change);
            Ok(())
        };
        let results = command.partitions.iter().map(&mut answer).collect();
        Decision { records, reply: AlterPartitionReply { results } }
    }

    /// A replica joins by its log end. Together with one that left earlier, it could lack records that were committed in between.
    fn end_witnesses(&self, wanted: &InSyncReplicas) -> Option<MetadataRecord> {
        let partition = self.image.topics().by_id(wanted.topic_id)?.partition(wanted.index)?;
        Some(partition.recovery.without_witnesses()?.to_record(wanted.topic_id, wanted.index).into())
    }

    fn alter_isr(&self, broker: NodeId, wanted: &InSyncReplicas) -> Result<MetadataRecord, ApiError> {
        let refused = |code, message: String| Err(ApiError::new(code, message));
        let InSyncReplicas { topic_id, index, leader_epoch, partition_epoch, isr, joining, incomplete, .. } = wanted;
        let topic = self.image.topics().by_id(*topic_id);
        let Some((topic, partition)) = topic.and_then(|topic| Some((topic, topic.partition(*index)?))) else {
            return refused(ErrorCode::UnknownTopicId, format!("there is no partition {index} of a topic {topic_id}"));
        };
        let name = format!("{}-{index}", topic.name);
        if partition.leader != Some(broker) || partition.leader_epoch != *leader_epoch {
            let message = format!("broker {broker} does not lead {name} in epoch {leader_epoch}");
            return refused(ErrorCode::FencedLeaderEpoch, message);
        }
        // The partition epoch does not matter here: the change that the leader has missed may be the one that made the follower electable.
        if let Some(follower) = *incomplete {
            if follower == broker {
                return refused(ErrorCode::InvalidRequest, format!("broker {broker} is not a follower of {name}"));
            }
            let mut record = change_of(*topic_id, *index);
            self.step_down(follower, false, topic, partition, &mut record);
            // A new leader epoch voids the follower's earlier fetches, a pending proposal to add it, and a repeat of this request.
            record.leader = broker.get();
            return Ok(record.into());
        }
        if partition.partition_epoch != *partition_epoch {
            let known = partition.partition_epoch;
            let message = format!("{name} has changed since: its partition epoch is {known}, not {partition_epoch}");
            return refused(ErrorCode::InvalidUpdateVersion, message);
        }
        let distinct: HashSet<&NodeId> = isr.iter().collect();
        if !isr.contains(&broker) || distinct.len() < isr.len() {
            let message = format!("the ISR of {name} must contain its leader and no duplicates");
            return refused(ErrorCode::InvalidRequest, message);
        }
        if let Some(stranger) = isr.iter().find(|member| !partition.replicas.contains(member)) {
            return refused(ErrorCode::InvalidRequest, format!("broker {stranger} is not a replica of {name}"));
        }
        let joins = |member: &&NodeId| !partition.isr.contains(member);
        if let Some(fenced) = isr.iter().filter(joins).find(|member| !self.is_active(**member)) {
            let message = format!("broker {fenced} is not available, and cannot be in sync for {name}");
            return refused(ErrorCode::IneligibleReplica, message);
        }
        let is_another = |(member, epoch): &&(NodeId, i64)| self.registration(*member, *epoch).is_err();
        if let Some((again, _)) = joining.iter().find(is_another) {
            let message = format!("broker {again} has registered again since it caught up with {name}");
            return refused(ErrorCode::IneligibleReplica, message);
        }
        let mut record = change_of(*topic_id, *index);
        if partition.leader_recovery_state == LeaderRecoveryState::Recovering {
            record.leader_recovery_state = RECOVERED;
        }
        // A reassignment that completes here must see the new disks of its replicas too.
        record.directories = self.found_again(partition, isr);
        let directories = record.directories.as_ref().unwrap_or(&partition.directories).clone();
        let partition = &PartitionImage { directories, ..PartitionImage::clone(partition) };
        if !self.complete(partition, isr, wanted.ends_reassignment, &mut record) {
            record.isr = Some(isr.iter().map(|member| member.get()).collect());
        }
        self.note_eligible(topic, partition, &mut record, None);
        Ok(record.into())
    }

    /// The places of replicas, where one that joins has a new disk: it could not have caught up without one.
    fn found_again(&self, partition: &PartitionImage, isr: &[NodeId]) -> Option<Vec<Uuid>> {
        let has_moved = |(at, replica): (usize, &NodeId)| {
            let directory = partition.directories.get(at).copied().unwrap_or(Uuid::ZERO);
            let holds = self.image.broker(*replica).is_none_or(|broker| broker.has_online_dir(directory));
            isr.contains(replica) && !partition.isr.contains(replica) && !holds
        };
        let mut directories = partition.directories.clone();
        let mut is_changed = false;
        for (at, replica) in partition.replicas.iter().enumerate().filter(|one| has_moved(*one)) {
            if let Some(place) = directories.get_mut(at) {
                *place = self.only_directory(*replica);
                is_changed = true;
            }
        }
        is_changed.then_some(directories)
    }
}
