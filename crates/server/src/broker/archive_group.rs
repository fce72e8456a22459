//! Requests of a broker to the coordinator of an archive's group. They travel as a NodeMessage with JSON, because brokers have
//! ClusterAction on each other but need no permission on groups.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_codec::Str;
use stream_coordinator::{CommitOffsets, CommitPartition, CommitTopic, DescribeGroup, GroupCommand, GroupReply};
use stream_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Uuid};
use tokio::time::timeout;

use super::Broker;
use crate::broker_links::Traffic;
use crate::coordinator::OFFSETS_TOPIC;

const RESPONSE_MAX: Duration = Duration::from_secs(5);

/// A request about the group that reports an archive's progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum ArchiveGroupRequest {
    /// Fails with NON_EMPTY_GROUP if the group has members.
    CheckEmpty { group: String },
    /// Commits offsets that never expire.
    Commit { group: String, topic_id: Uuid, offsets: Vec<(PartitionIndex, Offset)> },
}

impl ArchiveGroupRequest {
    /// The kind of NodeMessage.
    pub(crate) const MESSAGE_KIND: i8 = 80;

    pub(crate) fn group(&self) -> &str {
        let (ArchiveGroupRequest::CheckEmpty { group } | ArchiveGroupRequest::Commit { group, .. }) = self;
        group
    }
}

impl Broker {
    /// Sends the request to the group's coordinator, once.
    ///
    /// # Errors
    /// The coordinator's, or COORDINATOR_NOT_AVAILABLE.
    pub(crate) async fn ask_archive_group(&self, request: &ArchiveGroupRequest) -> Result<(), ErrorCode> {
        let (image, unavailable) = (self.image(), ErrorCode::CoordinatorNotAvailable);
        let index = self.groups.partition_of(request.group());
        let node = index.and_then(|index| image.topic(OFFSETS_TOPIC)?.partition(index)?.leader).ok_or(unavailable)?;
        if node == self.node_id() {
            return timeout(RESPONSE_MAX, self.serve_archive_group(request)).await.map_err(|_| unavailable)?;
        }
        let (listener, security) = (&self.config.inter_broker_listener_name, &self.config.cluster.broker_security);
        let connection = self.links.to(&image, node, Traffic::ArchiveGroup, listener, security).await;
        let connection = connection.map_err(|_| unavailable)?;
        let content = serde_json::to_vec(request).map_err(|_| ErrorCode::UnknownServerError)?;
        let kind = ArchiveGroupRequest::MESSAGE_KIND;
        let response = connection.node_message(self.node_id().get(), kind, content.into(), RESPONSE_MAX).await;
        response.map(drop).map_err(|error| error.code().unwrap_or(unavailable))
    }

    /// Serves the request as the group's coordinator.
    ///
    /// # Errors
    /// Kafka's error code.
    pub(crate) async fn serve_archive_group(&self, request: &ArchiveGroupRequest) -> Result<(), ErrorCode> {
        let group_id = Str::from(request.group());
        let commands = match request {
            ArchiveGroupRequest::CheckEmpty { .. } => vec![
                GroupCommand::Describe(DescribeGroup { group_id: group_id.clone(), unknown_is_error: false }),
                GroupCommand::DescribeConsumer(group_id),
            ],
            ArchiveGroupRequest::Commit { topic_id, offsets, .. } => {
                let image = self.image();
                let topic = image.topics().by_id(*topic_id).ok_or(ErrorCode::UnknownTopicId)?;
                let partitions = offsets.iter().map(|(partition, offset)| CommitPartition {
                    partition: *partition,
                    offset: *offset,
                    leader_epoch: LeaderEpoch::NONE,
                    metadata: None,
                });
                let (name, partitions) = (Str::from(&*topic.name), partitions.collect());
                let topics = vec![CommitTopic { name, topic_id: topic.id, partitions }];
                let commit = CommitOffsets { group_id, retention_time_ms: i64::MAX, topics, ..Default::default() };
                vec![GroupCommand::CommitOffsets(commit)]
            }
        };
        for command in commands {
            check(self.groups.submit(request.group(), command).wait().await?)?;
        }
        Ok(())
    }
}

fn check(reply: GroupReply) -> Result<(), ErrorCode> {
    match reply {
        GroupReply::Describe(group) if !group.members.is_empty() => Err(ErrorCode::NonEmptyGroup),
        GroupReply::DescribeConsumer(Ok(group)) if !group.members.is_empty() => Err(ErrorCode::NonEmptyGroup),
        GroupReply::CommitOffsets(reply) => {
            let mut errors = reply.topics.iter().flat_map(|topic| &topic.partitions).map(|result| result.error);
            errors.find(|error| !error.is_none()).map_or(Ok(()), Err)
        }
        _ => Ok(()),
    }
}
