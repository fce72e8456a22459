//! What the groups in `hanzo.retention.groups` keep from retention.

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream_catalog::retention_groups::{GROUPS_KEY, group_names};
use stream_client::{Client, ClientError, ConfigChange, ConfigEntry};

use crate::offset_reset::ResetPlan;
use crate::retention::{ConfigLevel, effective_value};
use crate::text::{bytes, escaped, list};

/// What one group holds of one topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupHold {
    /// The topic.
    pub topic: String,
    /// The group.
    pub group: String,
    /// The size of the segments that had expired at the last retention check, and that the group has not read.
    pub held_bytes: u64,
    /// The offsets in them that it has not read.
    pub held_records: u64,
    /// Records that a limit has deleted before it read them, as the running brokers have counted since they started.
    pub deleted_unread_records: u64,
    /// Why its position in some partition is unknown. It holds all of that partition.
    pub unknown_position: Option<String>,
    /// The partitions that the sums lack, because their leaders did not respond.
    pub missing_partitions: Vec<i32>,
}

impl GroupHold {
    /// From a broker's response. Apache Kafka has no holds.
    ///
    /// # Errors
    /// Any other error of the response.
    pub fn decode_all(response: Result<Bytes, ClientError>) -> Result<Vec<GroupHold>, ClientError> {
        match response {
            Err(error) if error.is_unknown_node_message() => Ok(Vec::new()),
            response => Ok(serde_json::from_slice(&response?).unwrap_or_default()),
        }
    }

    /// The holds that the user may see, of a topic that names groups; `None` if they cannot be read. Apache Kafka has no such topic,
    /// so a closed connection is a failure here.
    pub(crate) async fn of_topic(client: &Client, topic: &str) -> Option<Vec<GroupHold>> {
        serde_json::from_slice(&client.topic_holds(topic).await.ok()?).ok()
    }

    /// Whether the topic's retention waits for the group.
    ///
    /// # Errors
    /// A clause for a preview, which says that this could not be checked.
    pub async fn exists(client: &Client, topic: &str, group: &str) -> Result<bool, String> {
        match GroupHold::decode_all(client.topic_holds(topic).await) {
            Ok(holds) => Ok(holds.iter().any(|hold| hold.group == group)),
            Err(error) => Err(format!(
                "whether retention of topic {topic} waits for the group could not be checked: {}",
                crate::error::short_reason(&error)
            )),
        }
    }

    /// `group billing holds 41 MB (1200 records) of topic usage beyond its retention`
    pub fn text(&self) -> String {
        let (group, size) = (escaped(&self.group), bytes(self.held_bytes.cast_signed()));
        let (topic, records) = (&self.topic, self.held_records);
        format!(
            "group {group} holds {size} ({records} records) of topic {topic} beyond its retention{}",
            self.caveats()
        )
    }

    /// Clauses that each begin with a semicolon.
    pub fn caveats(&self) -> String {
        let missing = (!self.missing_partitions.is_empty())
            .then(|| format!("without partitions {}, whose leaders did not respond", list(&self.missing_partitions)));
        let deleted = (self.deleted_unread_records > 0)
            .then(|| format!("{} records were deleted before it read them", self.deleted_unread_records));
        deleted.iter().chain(&self.unknown_position).chain(&missing).flat_map(|clause| ["; ", clause]).collect()
    }
}

/// For the preview of DeleteRecords; `None` without groups.
pub fn purge_warning<'a>(groups: impl Iterator<Item = &'a str>) -> Option<String> {
    Some(format!("{GROUPS_KEY} does not stop a purge: it also deletes what is kept for {}", named(groups)?))
}

/// For the preview of deleting a topic; `None` without groups.
pub fn topic_deletion_warning<'a>(groups: impl Iterator<Item = &'a str>) -> Option<String> {
    Some(format!("{GROUPS_KEY} does not stop the deletion: it also deletes what is kept for {}", named(groups)?))
}

/// For deleting a group that this topic names.
pub fn group_deletion_warning(topic: &str, group: &str) -> String {
    format!(
        "retention of topic {topic} keeps waiting for group {} until you remove it from {GROUPS_KEY}",
        escaped(group)
    )
}

/// For resetting a group that this topic names; `None` if the reset skips none of its records.
pub fn reset_warning(topic: &str, group: &str, plan: &ResetPlan) -> Option<String> {
    let (group, skipped) = (escaped(group), plan.skipped(topic));
    let records = if skipped == 1 { "record" } else { "records" };
    (skipped > 0).then(|| {
        format!("retention of topic {topic} waits for group {group}, and will no longer keep up to {skipped} {records} that this reset skips")
    })
}

/// For a change of `hanzo.retention.groups`; `None` if every group stays.
pub fn release_warning(before: &str, after: &str) -> Option<String> {
    let kept = group_names(after);
    let removed = named(group_names(before).into_iter().filter(|group| !kept.contains(group)))?;
    Some(format!("retention no longer waits for {removed}, and deletes expired records that are unread"))
}

/// As [`release_warning`], for changes of a topic with this configuration.
pub fn release_warning_of(entries: &[ConfigEntry], changes: &[ConfigChange]) -> Option<String> {
    let entry = entries.iter().find(|entry| entry.name == GROUPS_KEY)?;
    release_warning(entry.value.as_deref()?, &effective_value(entry, ConfigLevel::Topic, changes).unwrap_or_default())
}

/// `group a` or `groups a, b`; `None` without groups.
pub fn named<'a>(groups: impl Iterator<Item = &'a str>) -> Option<String> {
    let groups: Vec<String> = groups.map(escaped).collect();
    (!groups.is_empty()).then(|| format!("group{} {}", if groups.len() == 1 { "" } else { "s" }, groups.join(", ")))
}
