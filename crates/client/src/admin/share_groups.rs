//! ShareGroupDescribe, and the start offsets of share groups (KIP-932).

use std::collections::BTreeMap;

use stream_types::ErrorCode;
use stream_wire::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    AlterShareGroupOffsetsResponse,
};
use stream_wire::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic, DeleteShareGroupOffsetsResponse,
};
use stream_wire::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsResponse,
};
use stream_wire::share_group_describe::{Member, ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use super::find_coordinator::{CoordinatorKey, group_name};
use crate::client::Client;
use crate::error::ClientError;
use crate::{CommittedOffset, DescribedGroup, GroupMember, ListedGroup};

/// The group type, and the protocol type.
const SHARE: &str = "share";

/// A share group's position in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareOffset {
    /// Every record below is finished. `None` until the first fetch.
    pub start_offset: Option<i64>,
    /// Of the last leader that has served the group.
    pub leader_epoch: Option<i32>,
    /// The unfinished offsets, if the broker knows.
    pub lag: Option<u64>,
}

impl ShareOffset {
    /// The start offset in the role of a committed offset.
    pub fn as_committed(self) -> Option<CommittedOffset> {
        Some(CommittedOffset { offset: self.start_offset?, metadata: String::new(), leader_epoch: self.leader_epoch })
    }
}

impl ListedGroup {
    /// Whether it is a share group.
    pub fn is_share(&self) -> bool {
        self.group_type.eq_ignore_ascii_case(SHARE)
    }
}

impl DescribedGroup {
    /// Whether it is a share group. A classic group has no epoch, whatever its members call their protocol.
    pub fn is_share(&self) -> bool {
        self.protocol_type == SHARE && self.group_epoch.is_some()
    }
}

impl Client {
    /// As [`Client::describe_group`], and also for a share or streams group.
    ///
    /// # Errors
    /// The same.
    pub async fn describe_any_group(&self, group: &str) -> Result<DescribedGroup, ClientError> {
        match self.describe_group(group).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
                match self.find_share_group(group).await? {
                    Some(described) => Ok(described),
                    None => self.find_streams_group(group).await?.ok_or(error),
                }
            }
            described => described,
        }
    }

    /// The share group with this id; `None` also in a cluster without share groups.
    ///
    /// # Errors
    /// Kafka's other errors for the group, or when its coordinator does not respond.
    pub async fn find_share_group(&self, group: &str) -> Result<Option<DescribedGroup>, ClientError> {
        if group.is_empty() {
            return Ok(None);
        }
        match self.describe_share_group(group).await {
            Err(ClientError::Unsupported { .. }) => Ok(None),
            Err(error) if matches!(error.code(), Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)) => {
                Ok(None)
            }
            described => described.map(Some),
        }
    }

    /// A share group and its members.
    ///
    /// # Errors
    /// Kafka's error for the group, or when its coordinator does not respond.
    pub async fn describe_share_group(&self, group: &str) -> Result<DescribedGroup, ClientError> {
        let request = |_| ShareGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
        let check = |response: &ShareGroupDescribeResponse| {
            response
                .groups
                .iter()
                .try_for_each(|it| ClientError::check(group_name(group), it.error_code, it.error_message.as_deref()))
        };
        let (coordinator, response) =
            self.call_coordinator_of(CoordinatorKey::Group(group), i16::MAX, request, check).await?;
        let described = response.groups.into_iter().next().unwrap_or_default();
        Ok(DescribedGroup {
            group_id: group.to_owned(),
            state: described.group_state.to_string(),
            protocol_type: SHARE.to_owned(),
            assignor: described.assignor_name.to_string(),
            coordinator,
            group_epoch: Some(described.group_epoch),
            assignment_epoch: Some(described.assignment_epoch),
            members: described.members.into_iter().map(member).collect(),
            statuses: Vec::new(),
        })
    }

    /// The start offsets of a share group, or the committed offsets of another group.
    ///
    /// # Errors
    /// Kafka's error for the group, or when its coordinator does not respond.
    pub async fn group_positions(
        &self,
        group: &str,
        is_share: bool,
    ) -> Result<BTreeMap<(String, i32), CommittedOffset>, ClientError> {
        if !is_share {
            return self.committed_offsets(group).await;
        }
        let offsets = self.share_offsets(group).await?.into_iter();
        Ok(offsets.filter_map(|(partition, offset)| Some((partition, offset.as_committed()?))).collect())
    }

    /// Sets either, for a group without members. A missing group is created.
    ///
    /// # Errors
    /// Kafka's error for the group or for the first partition that has one, or when the coordinator does not respond.
    pub async fn set_group_positions(
        &self,
        group: &str,
        is_share: bool,
        offsets: &BTreeMap<(String, i32), i64>,
    ) -> Result<(), ClientError> {
        if !is_share || offsets.is_empty() {
            return self.set_committed_offsets(group, offsets).await;
        }
        let mut by_topic: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (&(ref topic, partition_index), &start_offset) in offsets {
            by_topic
                .entry(topic)
                .or_default()
                .push(AlterShareGroupOffsetsRequestPartition { partition_index, start_offset });
        }
        let topics = by_topic
            .into_iter()
            .map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic { topic_name: name.into(), partitions });
        let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics: topics.collect() };
        let check = |response: &AlterShareGroupOffsetsResponse| {
            ClientError::check(group_name(group), response.error_code, response.error_message.as_deref())?;
            response.responses.iter().try_for_each(|topic| {
                check_partitions(
                    group,
                    &topic.topic_name,
                    topic.partitions.iter().map(|it| (it.partition_index, it.error_code)),
                )
            })
        };
        self.call_coordinator(group, i16::MAX, |_| request.clone(), check).await.map(drop)
    }

    /// Every partition in which a share group has state.
    ///
    /// # Errors
    /// Kafka's error for the group or for the first partition that has one, or when the coordinator does not respond.
    pub async fn share_offsets(&self, group: &str) -> Result<BTreeMap<(String, i32), ShareOffset>, ClientError> {
        let request = |_| DescribeShareGroupOffsetsRequest {
            groups: vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None }],
        };
        let check = |response: &DescribeShareGroupOffsetsResponse| {
            let Some(found) = response.groups.first() else { return Ok(()) };
            ClientError::check(group_name(group), found.error_code, found.error_message.as_deref())?;
            found.topics.iter().try_for_each(|topic| {
                check_partitions(
                    group,
                    &topic.topic_name,
                    topic.partitions.iter().map(|it| (it.partition_index, it.error_code)),
                )
            })
        };
        let response = self.call_coordinator(group, i16::MAX, request, check).await?;
        let mut offsets = BTreeMap::new();
        for topic in response.groups.iter().flat_map(|group| &group.topics) {
            for partition in &topic.partitions {
                let offset = ShareOffset {
                    start_offset: Some(partition.start_offset).filter(|offset| *offset >= 0),
                    leader_epoch: Some(partition.leader_epoch).filter(|epoch| *epoch >= 0),
                    lag: u64::try_from(partition.lag).ok(),
                };
                offsets.insert((topic.topic_name.to_string(), partition.partition_index), offset);
            }
        }
        Ok(offsets)
    }

    /// Deletes the state of a share group without members in these topics. Each has its own result.
    ///
    /// # Errors
    /// Kafka's error for the whole group, or when its coordinator does not respond.
    pub async fn delete_share_offsets(
        &self,
        group: &str,
        topics: &[String],
    ) -> Result<BTreeMap<String, Result<(), ClientError>>, ClientError> {
        let request = |_| DeleteShareGroupOffsetsRequest {
            group_id: group.into(),
            topics: topics.iter().map(|name| DeleteShareGroupOffsetsRequestTopic { topic_name: name.into() }).collect(),
        };
        let check = |response: &DeleteShareGroupOffsetsResponse| {
            ClientError::check(group_name(group), response.error_code, response.error_message.as_deref())
        };
        let results =
            self.call_coordinator(group, i16::MAX, request, check).await?.responses.into_iter().map(|topic| {
                let what = format!("topic '{}'", topic.topic_name);
                (topic.topic_name.into(), ClientError::check(what, topic.error_code, topic.error_message.as_deref()))
            });
        Ok(results.collect())
    }
}

/// Of partitions with their error codes.
fn check_partitions(
    group: &str,
    topic: &str,
    mut partitions: impl Iterator<Item = (i32, i16)>,
) -> Result<(), ClientError> {
    let Some((index, code)) = partitions.find(|(_, code)| *code != 0) else { return Ok(()) };
    ClientError::check(format!("group '{group}', partition {topic}-{index}"), code, None)
}

fn member(member: Member) -> GroupMember {
    let topics = member.assignment.topic_partitions.iter();
    let assignment =
        topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_name.to_string(), *index)));
    GroupMember {
        member_id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: assignment.collect(),
        epoch: Some(member.member_epoch),
        ..GroupMember::default()
    }
}
