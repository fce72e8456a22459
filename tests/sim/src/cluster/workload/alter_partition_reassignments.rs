//! Partitions get other replicas. Outcomes: done, NO_REASSIGNMENT_IN_PROGRESS, INVALID_REPLICA_ASSIGNMENT, INVALID_REPLICATION_FACTOR.

use stream_metadata::commands::{AlterPartitionReassignments, AlterPartitionReassignmentsReply, PartitionReassignment};
use stream_metadata::{Command, MetadataImage, PartitionImage};
use stream_types::{ErrorCode, TopicPartition};

use super::{Table, any_topic, unexpected};
use crate::random::Random;

pub(super) const OUTCOMES: Table = &[
    ("reassign/done", |random, image| {
        let (name, _) = any_partition(random, image)?;
        let registered: Vec<i32> = image.brokers().map(|broker| broker.id.get()).collect();
        let first = *random.pick(&registered);
        let others = registered.iter().copied().filter(|id| *id != first && random.chance(500));
        Some(reassign(name, Some([first].into_iter().chain(others).collect()), true))
    }),
    ("reassign/no-reassignment-in-progress", |random, image| {
        let (name, partition) = any_partition(random, image)?;
        (!partition.is_reassigning()).then(|| reassign(name, None, true))
    }),
    ("reassign/invalid-replica-assignment", |random, image| {
        let (name, _) = any_partition(random, image)?;
        Some(reassign(name, Some(vec![99]), true))
    }),
    ("reassign/invalid-replication-factor", |random, image| {
        let (name, partition) = any_partition(random, image)?;
        let registered: Vec<i32> = image.brokers().map(|broker| broker.id.get()).collect();
        let held = partition.replicas.len() - partition.adding_replicas.len();
        (registered.len() != held).then(|| reassign(name, Some(registered), false))
    }),
];

pub(super) fn outcome(reply: &AlterPartitionReassignmentsReply) -> &'static str {
    match reply.results.first().map(|result| result.as_ref().map_err(|error| error.code)) {
        Some(Ok(())) => "reassign/done",
        Some(Err(ErrorCode::NoReassignmentInProgress)) => "reassign/no-reassignment-in-progress",
        Some(Err(ErrorCode::InvalidReplicaAssignment)) => "reassign/invalid-replica-assignment",
        Some(Err(ErrorCode::InvalidReplicationFactor)) => "reassign/invalid-replication-factor",
        Some(Err(code)) => unexpected(code),
        None => "not aimed for",
    }
}

fn any_partition<'a>(random: &mut Random, image: &'a MetadataImage) -> Option<(TopicPartition, &'a PartitionImage)> {
    let topic = any_topic(random, image)?;
    let partitions: Vec<_> = topic.partitions.iter().collect();
    let (index, partition) = *random.pick(&partitions);
    Some((TopicPartition::new(&*topic.name, *index), partition))
}

fn reassign(partition: TopicPartition, replicas: Option<Vec<i32>>, allow_replication_factor_change: bool) -> Command {
    Command::AlterPartitionReassignments(AlterPartitionReassignments {
        partitions: vec![PartitionReassignment { partition, replicas }],
        allow_replication_factor_change,
    })
}
