//! Requests of a broker to the coordinator of an archive's group. They travel as a NodeMessage with JSON, because brokers have
//! ClusterAction on each other but need no permission on groups.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_codec::Str;
use stream_coordinator::group::streams::{StreamsCommand, StreamsReply};
use stream_coordinator::{CommitOffsets, CommitPartition, CommitTopic, DescribeGroup, GroupCommand, GroupReply};
use stream_rpc::{CallError, Lane, NodeRequest, Route, json_content};
use stream_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition, Uuid};
use stream_wire::node_message::MessageKind;
use tokio::time::timeout;

use super::StoreState;
use crate::coordinators::shards::OFFSETS_TOPIC;

const ROUTE: Route = Route { lane: Lane::ArchiveGroup, timeout: Duration::from_secs(5) };

/// A request about the group that reports an archive's progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum ArchiveGroupRequest {
    /// Fails with NON_EMPTY_GROUP if the group has members.
    CheckEmpty { group: String },
    /// Commits offsets that never expire.
    Commit { group: String, topic_id: Uuid, offsets: Vec<(PartitionIndex, Offset)> },
}

impl ArchiveGroupRequest {
    pub(crate) fn group(&self) -> &str {
        let (ArchiveGroupRequest::CheckEmpty { group } | ArchiveGroupRequest::Commit { group, .. }) = self;
        group
    }
}

json_content!(ArchiveGroupRequest);

impl NodeRequest for ArchiveGroupRequest {
    const KIND: MessageKind = MessageKind::ArchiveGroup;
    type Response = ();
}

impl StoreState {
    /// Sends the request to the group's coordinator, once.
    ///
    /// # Errors
    /// The coordinator's, or COORDINATOR_NOT_AVAILABLE.
    pub(crate) async fn call_archive_group(&self, request: &ArchiveGroupRequest) -> Result<(), ErrorCode> {
        let unavailable = ErrorCode::CoordinatorNotAvailable;
        let partition =
            TopicPartition::new(OFFSETS_TOPIC, self.groups.partition_of(request.group()).ok_or(unavailable)?);
        let local =
            || async { timeout(ROUTE.timeout, self.serve_archive_group(request)).await.map_err(|_| unavailable)? };
        self.context.router.call_leader(&partition, ROUTE, None, request, local).await.map_err(|error| match error {
            CallError::Rejected(code, _) => code,
            _ => unavailable,
        })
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
                GroupCommand::Streams(StreamsCommand::Describe(group_id.clone())),
                GroupCommand::DescribeConsumer(group_id),
            ],
            ArchiveGroupRequest::Commit { topic_id, offsets, .. } => {
                let image = self.context.image();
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
        GroupReply::Streams(StreamsReply::Describe(Ok(group))) if !group.members.is_empty() => {
            Err(ErrorCode::NonEmptyGroup)
        }
        GroupReply::CommitOffsets(reply) => {
            let mut errors = reply.topics.iter().flat_map(|topic| &topic.partitions).map(|result| result.error);
            errors.find(|error| !error.is_none()).map_or(Ok(()), Err)
        }
        _ => Ok(()),
    }
}
