//! Leaders ask for other in-sync replicas. Outcomes: done, INVALID_UPDATE_VERSION, FENCED_LEADER_EPOCH, INELIGIBLE_REPLICA.

use stream_metadata::commands::{AlterPartition, AlterPartitionReply, InSyncReplicas};
use stream_metadata::{Command, MetadataImage, PartitionImage};
use stream_types::{ErrorCode, LeaderEpoch, NodeId, PartitionEpoch};

use super::{Table, any_topic, unexpected};
use crate::random::Random;

pub(super) const OUTCOMES: Table = &[
    ("alter-partition/done", |random, image| {
        let (command, partition) = asked(random, image)?;
        let is_active = |id: &NodeId| image.broker(*id).is_some_and(|broker| broker.is_active());
        let may_be = |id: &&NodeId| partition.isr.contains(id) || is_active(id);
        let isr =
            partition.replicas.iter().filter(may_be).filter(|id| Some(**id) == partition.leader || random.chance(600));
        Some(with(command, |wanted| wanted.isr = isr.copied().collect()))
    }),
    ("alter-partition/invalid-update-version", |random, image| {
        let (command, _) = asked(random, image)?;
        Some(with(command, |wanted| wanted.partition_epoch = PartitionEpoch(wanted.partition_epoch.get() - 1)))
    }),
    ("alter-partition/fenced-leader-epoch", |random, image| {
        let (command, _) = asked(random, image)?;
        Some(with(command, |wanted| wanted.leader_epoch = LeaderEpoch(wanted.leader_epoch.get() - 1)))
    }),
    ("alter-partition/ineligible-replica", |random, image| {
        let (command, partition) = asked(random, image)?;
        let is_fenced = |id: &&NodeId| image.broker(**id).is_none_or(|broker| !broker.is_active());
        let fenced = partition.replicas.iter().filter(is_fenced).find(|id| !partition.isr.contains(id))?;
        Some(with(command, |wanted| wanted.isr.push(*fenced)))
    }),
];

pub(super) fn outcome(reply: &AlterPartitionReply) -> &'static str {
    match reply.results.first().map(|result| result.as_ref().map_err(|error| error.code)) {
        Some(Ok(())) => "alter-partition/done",
        Some(Err(ErrorCode::InvalidUpdateVersion)) => "alter-partition/invalid-update-version",
        Some(Err(ErrorCode::FencedLeaderEpoch)) => "alter-partition/fenced-leader-epoch",
        Some(Err(ErrorCode::IneligibleReplica)) => "alter-partition/ineligible-replica",
        Some(Err(code)) => unexpected(code),
        None => "not aimed for",
    }
}

/// What the leader of some partition asks that wants everything as it is.
fn asked<'a>(random: &mut Random, image: &'a MetadataImage) -> Option<(AlterPartition, &'a PartitionImage)> {
    let topic = any_topic(random, image)?;
    let led: Vec<_> = topic.partitions.iter().filter(|(_, partition)| partition.leader.is_some()).collect();
    if led.is_empty() {
        return None;
    }
    let (index, partition) = *random.pick(&led);
    let broker_id = partition.leader?;
    let wanted = InSyncReplicas {
        topic_id: topic.id,
        index: *index,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr: partition.isr.clone(),
        joining: Vec::new(),
        incomplete: None,
        ends_reassignment: partition.is_reassigning() && random.chance(500),
    };
    let broker_epoch = image.broker(broker_id)?.epoch;
    Some((AlterPartition { broker_id, broker_epoch, partitions: vec![wanted] }, partition))
}

fn with(mut command: AlterPartition, change: impl FnOnce(&mut InSyncReplicas)) -> Command {
    change(&mut command.partitions[0]);
    Command::AlterPartition(command)
}
