//! ReportReplica: a replica has found something out that changes its partition.
//!
//! A report counts only in the leader epoch in which it was made. The broker repeats it while it holds.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use stream_types::recovery::{AcceptedLoss, Election};
use stream_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};

use super::leadership::change_of;
use super::register_broker::BrokerReply;
use super::{ApiError, Controller, Decision};
use crate::image::{PartitionImage, PartitionRecovery, TopicImage};
use crate::record::MetadataRecord;

/// What a broker has found out about one of its replicas.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReportReplica {
    /// The broker.
    pub broker_id: NodeId,
    /// Its registration.
    pub broker_epoch: i64,
    /// The topic.
    pub topic_id: Uuid,
    /// The partition's number.
    pub index: PartitionIndex,
    /// The epoch in which it looked.
    pub leader_epoch: LeaderEpoch,
    /// What it found.
    pub report: ReplicaReport,
}

/// The content of a [`ReportReplica`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReplicaReport {
    /// From a follower: the leader lacks committed records of it, and has committed no others in their place.
    LeaderIsIncomplete,
    /// From the leader: it is about to give up records that other replicas may have.
    AcceptsLoss {
        /// The first of them.
        offset: Offset,
        /// Those replicas.
        replicas: Vec<NodeId>,
    },
    /// From the one replica that a reassignment keeps: it has read its whole log, and that is intact.
    Verified,
    /// From the leader: no copy has these first offsets of its log, and its log start is about to pass them.
    LosesBeginning(Range<Offset>),
    /// From the leader: DeleteRecords has named this offset, which may lie within a lost beginning.
    DeletedBelow(Offset),
}

impl Controller {
    /// Draws the consequence of a report.
    pub fn report_replica(&self, command: &ReportReplica) -> Decision<BrokerReply> {
        match self.check_report(command) {
            Ok(records) => Decision { records, reply: Ok(command.broker_epoch) },
            Err(error) => Decision::nothing(Err(error)),
        }
    }

    fn check_report(&self, command: &ReportReplica) -> Result<Vec<MetadataRecord>, ApiError> {
        let (replica, index) = (self.registration(command.broker_id, command.broker_epoch)?.id, command.index);
        let topic = self.image.topics().by_id(command.topic_id);
        let (topic, partition) = topic
            .and_then(|topic| Some((topic, topic.partition(index)?)))
            .filter(|(_, it)| it.leader_epoch == command.leader_epoch && it.replicas.contains(&replica))
            .ok_or_else(|| ApiError::new(ErrorCode::FencedLeaderEpoch, "the partition has changed since"))?;
        let leads = partition.leader == Some(replica);
        let changed = |change: &dyn Fn(&mut PartitionRecovery)| {
            let mut recovery = partition.recovery.clone();
            change(&mut recovery);
            Vec::from_iter((recovery != partition.recovery).then(|| recovery.to_record(topic.id, index).into()))
        };
        match &command.report {
            ReplicaReport::LosesBeginning(offsets) if leads && !offsets.is_empty() => {
                Ok(changed(&|recovery| recovery.lose_beginning(offsets.clone())))
            }
            ReplicaReport::DeletedBelow(offset) if leads => Ok(changed(&|recovery| recovery.delete_below(*offset))),
            ReplicaReport::LeaderIsIncomplete if !leads => Ok(self.replace_leader(topic, index, partition, replica)),
            ReplicaReport::AcceptsLoss { offset, replicas } if leads && !replicas.contains(&replica) => {
                Ok(self.accept_loss(topic, index, partition, *offset, replicas))
            }
            ReplicaReport::Verified if partition.only_survivor() == Some(replica) => {
                Ok(Vec::from_iter(self.keep_verified(topic, index, partition, replica)))
            }
            _ => Err(ApiError::new(ErrorCode::InvalidRequest, format!("broker {replica} has another role"))),
        }
    }

    fn replace_leader(
        &self,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
        follower: NodeId,
    ) -> Vec<MetadataRecord> {
        let Some(leader) = partition.leader.filter(|_| self.may_lead(follower, partition)) else { return Vec::new() };
        let mut change = change_of(topic.id, index);
        if partition.has_all(follower) {
            self.step_down(leader, false, topic, partition, &mut change);
            return vec![change.into()];
        }
        // It is only known to have more than the leader. As after any comparison, the others set aside what it lacks.
        (change.leader, change.isr) = (follower.get(), Some(vec![follower.get()]));
        (change.eligible_leader_replicas, change.last_known_elr) = (Some(Vec::new()), Some(Vec::new()));
        let mut recovery = partition.recovery.without_witnesses().unwrap_or_else(|| partition.recovery.clone());
        let log_start = recovery.election.map_or(Offset::ZERO, |earlier| earlier.log_start);
        recovery.election = Some(Election { leader_epoch: next_epoch(partition), log_start });
        vec![recovery.to_record(topic.id, index).into(), change.into()]
    }

    /// The replicas leave the ISR and the ELR. The new leader epoch voids their fetches, so each sees the loss before it joins again.
    fn accept_loss(
        &self,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
        offset: Offset,
        replicas: &[NodeId],
    ) -> Vec<MetadataRecord> {
        let loss = AcceptedLoss { leader_epoch: next_epoch(partition), offset: offset.max(Offset::ZERO) };
        let mut after = partition.clone();
        replicas.iter().for_each(|replica| after.recovery.update(*replica, |evidence| evidence.accept_loss(loss)));
        after.isr.retain(|member| !replicas.contains(member));
        after.eligible_leader_replicas.retain(|member| !replicas.contains(member));
        let ids = |nodes: &[NodeId]| Some(nodes.iter().map(|node| node.get()).collect());
        let mut change = change_of(topic.id, index);
        change.leader = partition.leader.map_or(change.leader, NodeId::get);
        (change.isr, change.eligible_leader_replicas) = (ids(&after.isr), ids(&after.eligible_leader_replicas));
        vec![after.recovery.to_record(topic.id, index).into(), change.into()]
    }
}

fn next_epoch(partition: &PartitionImage) -> LeaderEpoch {
    LeaderEpoch(partition.leader_epoch.get().saturating_add(1))
}
