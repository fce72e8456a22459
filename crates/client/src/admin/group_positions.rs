//! The offsets of many groups of one coordinator, in one request.

use std::collections::BTreeMap;

use stream_wire::ApiKey;
use stream_wire::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use stream_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};

use super::find_coordinator::group_name;
use super::offset_fetch::{BY_NAME, SEVERAL_GROUPS};
use crate::client::{Client, Target};
use crate::error::ClientError;

/// A group's position in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupPosition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The committed offset, or a share group's start offset; -1 if there is none.
    pub offset: i64,
    /// A share group's unfinished offsets, if the broker knows them.
    pub lag: Option<u64>,
    /// Kafka's error for this partition.
    pub error_code: i16,
}

/// Each group has its own result.
pub type PositionsByGroup = BTreeMap<String, Result<Vec<GroupPosition>, ClientError>>;

impl Client {
    /// The committed offsets of these groups. Brokers before Kafka 3.0 need a request for each.
    ///
    /// # Errors
    /// When the coordinator does not respond.
    pub async fn committed_positions(
        &self,
        coordinator: i32,
        groups: &[&str],
    ) -> Result<PositionsByGroup, ClientError> {
        let target = Target::Node(coordinator);
        let connection = self.connection(target, self.config().timeout).await?;
        if connection.version(ApiKey::OffsetFetch, BY_NAME)? < SEVERAL_GROUPS {
            return self.committed_one_by_one(target, groups).await;
        }
        let all_of = |id: &&str| OffsetFetchRequestGroup { group_id: (*id).into(), topics: None, ..Default::default() };
        let request = |_| OffsetFetchRequest { groups: groups.iter().map(all_of).collect(), ..Default::default() };
        let mut found = BTreeMap::new();
        for group in self.call_versioned(target, BY_NAME, request).await?.groups {
            let positions = group.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| GroupPosition {
                    topic: topic.name.to_string(),
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                    lag: None,
                    error_code: partition.error_code,
                })
            });
            let checked = ClientError::check(group_name(&group.group_id), group.error_code, None);
            found.insert(group.group_id.to_string(), checked.map(|()| positions.collect()));
        }
        Ok(found)
    }

    /// The start offsets and lags of these share groups.
    ///
    /// # Errors
    /// When the coordinator does not respond.
    pub async fn share_positions(&self, coordinator: i32, groups: &[&str]) -> Result<PositionsByGroup, ClientError> {
        let all_of = |id: &&str| DescribeShareGroupOffsetsRequestGroup { group_id: (*id).into(), topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: groups.iter().map(all_of).collect() };
        let mut found = BTreeMap::new();
        for group in self.call(Target::Node(coordinator), &request).await?.groups {
            let positions = group.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| GroupPosition {
                    topic: topic.topic_name.to_string(),
                    partition: partition.partition_index,
                    offset: partition.start_offset,
                    lag: u64::try_from(partition.lag).ok(),
                    error_code: partition.error_code,
                })
            });
            let checked = ClientError::check(group_name(&group.group_id), group.error_code, None);
            found.insert(group.group_id.to_string(), checked.map(|()| positions.collect()));
        }
        Ok(found)
    }

    async fn committed_one_by_one(&self, target: Target, groups: &[&str]) -> Result<PositionsByGroup, ClientError> {
        let mut found = BTreeMap::new();
        for &group in groups {
            let request = |_| OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() };
            let response = self.call_versioned(target, SEVERAL_GROUPS - 1, request).await?;
            let positions = response.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| GroupPosition {
                    topic: topic.name.to_string(),
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                    lag: None,
                    error_code: partition.error_code,
                })
            });
            let checked = ClientError::check(group_name(group), response.error_code, None);
            found.insert(group.to_owned(), checked.map(|()| positions.collect()));
        }
        Ok(found)
    }
}
