//! Deleting a group's offsets in one topic, for `groups delete-offsets` and the console.

use std::collections::BTreeMap;

use stream_catalog::retention_groups::GROUPS_KEY;
use stream_client::{Client, ClientError};
use stream_types::ErrorCode;

use crate::error::{AdminError, Tried};
use crate::holds::GroupHold;
use crate::text::escaped;

/// The offsets that a deletion removes.
#[derive(Clone, Debug)]
pub struct OffsetDeletion {
    group: String,
    topic: String,
    is_share: bool,
    /// By partition: committed offsets, or the start offsets of a share group.
    pub offsets: BTreeMap<i32, i64>,
    /// The consequences, as clauses.
    pub warnings: Vec<String>,
}

impl OffsetDeletion {
    /// Looks up the offsets, and changes nothing.
    ///
    /// # Errors
    /// If the group has no offsets in the topic, or still consumes it.
    pub async fn plan(client: &Client, group: &str, topic: &str) -> Result<OffsetDeletion, AdminError> {
        let tried = || what(group, topic);
        if let Some((name, _)) = topic.split_once(':') {
            return Err(AdminError::usage(format!(
                "offsets are deleted for a whole topic, such as '{name}'; kafka-consumer-groups --delete-offsets takes partitions"
            )));
        }
        let members = client.describe_any_group(group).await.tried(tried)?.members;
        let is_share = client.find_share_group(group).await.tried(tried)?.is_some();
        if is_share && !members.is_empty() {
            return Err(AdminError::refused(tried(), "the share group has members (NON_EMPTY_GROUP); stop them first"));
        }
        if members.iter().flat_map(|member| &member.assignment).any(|(name, _)| name == topic) {
            let why = "the group consumes the topic (GROUP_SUBSCRIBED_TO_TOPIC); stop those consumers first";
            return Err(AdminError::refused(tried(), why));
        }
        let positions = client.group_positions(group, is_share).await.tried(tried)?.into_iter();
        let offsets: BTreeMap<i32, i64> =
            positions.filter(|((name, _), _)| name == topic).map(|((_, index), at)| (index, at.offset)).collect();
        if offsets.is_empty() {
            return Err(AdminError::refused(tried(), "the group has no offsets in this topic"));
        }
        let key = if is_share { "share.auto.offset.reset" } else { "auto.offset.reset" };
        let mut warnings = vec![format!("if the group consumes {topic} again, {key} decides where it starts")];
        match GroupHold::exists(client, topic, group).await {
            Ok(true) => warnings.push(format!(
                "retention of topic {topic} waits for group {}, which without offsets holds every record until you remove it from {GROUPS_KEY}",
                escaped(group)
            )),
            Ok(false) => {}
            Err(unchecked) => warnings.push(unchecked),
        }
        Ok(OffsetDeletion { group: group.to_owned(), topic: topic.to_owned(), is_share, offsets, warnings })
    }

    /// Deletes them.
    ///
    /// # Errors
    /// Kafka's error for the group, or for the first partition that has one.
    pub async fn execute(&self, client: &Client) -> Result<(), AdminError> {
        let OffsetDeletion { group, topic, .. } = self;
        let tried = || what(group, topic);
        if self.is_share {
            let results = client.delete_share_offsets(group, std::slice::from_ref(topic)).await.tried(tried)?;
            return results.into_values().collect::<Result<(), _>>().tried(tried);
        }
        let partitions: Vec<(String, i32)> = self.offsets.keys().map(|index| (topic.clone(), *index)).collect();
        let results = client.delete_committed_offsets(group, &partitions).await.tried(tried)?;
        let error = results.into_values().flatten().next().unwrap_or(ErrorCode::None);
        ClientError::check(format!("topic '{topic}'"), error.code(), None).tried(tried)
    }
}

fn what(group: &str, topic: &str) -> String {
    format!("deleting the offsets of group '{group}' in topic '{topic}'")
}
