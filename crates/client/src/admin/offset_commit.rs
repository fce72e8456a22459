//! OffsetCommit, of a member or, with no member, of an administrator.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_wire::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};

use crate::client::Client;
use crate::error::ClientError;

/// The last version that names topics.
const BY_NAME: i16 = 9;
/// The last version that says how long offsets are kept.
const KEPT_FOR: i16 = 4;

/// Who commits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Committer {
    pub(crate) group: String,
    pub(crate) generation: i32,
    pub(crate) member_id: String,
    pub(crate) instance_id: Option<String>,
}

impl Client {
    /// Sets the offsets of a group that has no members.
    ///
    /// # Errors
    /// Kafka's error for the first partition that has one, or when the coordinator does not answer in time.
    pub async fn set_committed_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<(String, i32), i64>,
    ) -> Result<(), ClientError> {
        let nobody = Committer { group: group.to_owned(), generation: -1, member_id: String::new(), instance_id: None };
        self.commit_offsets(&nobody, offsets).await
    }

    pub(crate) async fn commit_offsets(
        &self,
        committer: &Committer,
        offsets: &BTreeMap<(String, i32), i64>,
    ) -> Result<(), ClientError> {
        self.commit(committer, offsets.iter().map(|(place, offset)| (place, *offset, "")), None).await
    }

    pub(crate) async fn commit(
        &self,
        committer: &Committer,
        offsets: impl Iterator<Item = (&(String, i32), i64, &str)>,
        life: Option<Duration>,
    ) -> Result<(), ClientError> {
        let mut by_topic: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for ((topic, partition), offset, metadata) in offsets {
            by_topic.entry(topic).or_default().push(OffsetCommitRequestPartition {
                partition_index: *partition,
                committed_offset: offset,
                committed_metadata: Some(metadata.into()),
                ..OffsetCommitRequestPartition::default()
            });
        }
        if by_topic.is_empty() {
            return Ok(());
        }
        let topics: Vec<OffsetCommitRequestTopic> = by_topic
            .into_iter()
            .map(|(name, partitions)| OffsetCommitRequestTopic { name: name.into(), partitions, ..Default::default() })
            .collect();
        let request = |version: i16| OffsetCommitRequest {
            group_id: committer.group.as_str().into(),
            generation_id_or_member_epoch: committer.generation,
            member_id: committer.member_id.as_str().into(),
            group_instance_id: committer.instance_id.as_deref().filter(|_| version >= 7).map(Into::into),
            retention_time_ms: life.map_or(-1, |life| life.as_millis() as i64),
            topics: topics.clone(),
        };
        let newest = if life.is_some() { KEPT_FOR } else { BY_NAME };
        self.call_coordinator(&committer.group, newest, request, |response| check(&committer.group, response))
            .await
            .map(|_| ())
    }
}

fn check(group: &str, response: &OffsetCommitResponse) -> Result<(), ClientError> {
    for topic in &response.topics {
        for partition in &topic.partitions {
            let what = format!("group '{group}', partition {}-{}", topic.name, partition.partition_index);
            ClientError::check(what, partition.error_code, None)?;
        }
    }
    Ok(())
}
