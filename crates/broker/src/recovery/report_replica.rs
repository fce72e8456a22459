//! What a replica tells the controller so that no committed record is given up by a guess, and the truncation that may follow.

use std::sync::Arc;

use stream_log::LogError;
use stream_metadata::commands::{ReplicaReport, ReportReplica};
use stream_metadata::{Command, PartitionImage, Reply};
use stream_types::recovery::AcceptedLoss;
use stream_types::{ErrorCode, LeaderEpoch, Offset};

use crate::broker::Broker;
use crate::replication::log_ranges;
use crate::storage::partitions::{Partition, blocking};

/// Returns when this broker's image has the consequence. The error is for the operator.
pub(super) async fn send(
    broker: &Broker,
    partition: &Partition,
    leader_epoch: LeaderEpoch,
    report: ReplicaReport,
) -> Result<(), String> {
    outcome(broker.controller.submit(command(broker, partition, leader_epoch, report)).await)
}

pub(super) fn command(
    broker: &Broker,
    partition: &Partition,
    leader_epoch: LeaderEpoch,
    report: ReplicaReport,
) -> Command {
    let (broker_id, broker_epoch) = (broker.node_id(), broker.broker_epoch());
    let (topic_id, index) = (partition.topic_id, partition.id.partition);
    Command::ReportReplica(ReportReplica { broker_id, broker_epoch, topic_id, index, leader_epoch, report })
}

/// The error is for the operator.
pub(super) fn outcome(submitted: Result<Reply, ErrorCode>) -> Result<(), String> {
    match submitted {
        Ok(Reply::ReportReplica(Ok(_))) => Ok(()),
        Ok(Reply::ReportReplica(Err(refusal))) => Err(format!("the controller has refused: {refusal}")),
        Ok(_) => Err("the controller has sent an unexpected response".to_owned()),
        Err(error) => Err(format!("the controller has not answered: {error}")),
    }
}

/// For a follower whose leader lacks its committed records from `offset` on. The leader yields, unless it has committed others there.
pub(super) async fn replace_leader(
    broker: &Broker,
    partition: &Partition,
    assigned: &PartitionImage,
    offset: Offset,
) -> Result<(), String> {
    let Some(leader) = assigned.leader else { return Ok(()) };
    let of_leader = log_ranges::request(broker, leader, partition, offset..offset).await;
    let committed_end = of_leader.map_err(|error| format!("broker {leader} has not answered: {error}"))?.high_watermark;
    if committed_end > offset {
        return Err(format!(
            "broker {leader} has acknowledged other records there, up to offset {}",
            committed_end.plus(-1)
        ));
    }
    send(broker, partition, assigned.leader_epoch, ReplicaReport::LeaderIsIncomplete).await
}

/// Sets a follower's records from `offset` on aside, which the operator has given up; whether that was possible now.
pub(super) async fn truncate(
    broker: &Arc<Broker>,
    partition: &Arc<Partition>,
    offset: Offset,
    loss: Option<AcceptedLoss>,
) -> Result<bool, LogError> {
    let (log_dirs, replica, now) = (Arc::clone(&broker.log_dirs), Arc::clone(partition), broker.clock.now());
    let is_done = blocking(move || {
        let mut writer = replica.writer();
        let note_end = |end| log_dirs.write_end(&replica, end);
        let truncated = writer.truncate_accepted(now, (offset, loss), log_dirs.first_dirty(&replica), note_end);
        replica.report_set_aside(writer.log());
        truncated
    })
    .await?;
    if is_done {
        partition.recovery(|state| state.has_loss = true);
        // The leader may wait for this sync before the follower joins the ISR.
        partition.sync_at_once();
        broker.replication.reconnect();
    }
    Ok(is_done)
}
