//! What the configuration of share groups says about their type and their dead letters. What the user may not read counts as not set.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_client::{Client, ConfigResource, ResourceType};
use stream_types::ErrorCode;
use tokio::time::timeout;

use crate::text::escaped;

/// The group key that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";
pub(crate) const ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";
/// A broker that is down must not hold up a command that may not need it.
const SEARCH_WAIT_MAX: Duration = Duration::from_secs(10);

/// Whether the group has a key that only share groups use.
pub async fn has_share_keys(client: &Client, group: &str) -> bool {
    let is_share =
        |key: &String| ["share.", "hanzo.share.", "errors.deadletterqueue."].iter().any(|start| key.starts_with(start));
    own_config(client, group).await.keys().any(is_share)
}

/// Whether the group begins a partition at its first record.
pub(crate) async fn starts_at_earliest(client: &Client, group: &str) -> bool {
    own_config(client, group).await.get("share.auto.offset.reset").is_some_and(|value| value == "earliest")
}

/// The dead-letter topics of the share groups that consume one of `sources`, or of all if that is empty.
pub(crate) async fn dead_letter_topics(client: &Client, sources: &[String]) -> BTreeSet<String> {
    let mut topics = BTreeSet::new();
    let search = async {
        for group in client.list_groups().await.unwrap_or_default().iter().filter(|group| group.is_share()) {
            let Some(topic) = own_config(client, &group.group_id).await.remove(DEAD_LETTER_TOPIC_KEY) else { continue };
            let positions = client.group_positions(&group.group_id, true).await.unwrap_or_default();
            if sources.is_empty() || positions.keys().any(|(source, _)| sources.contains(source)) {
                topics.insert(topic);
            }
        }
    };
    let _ = timeout(SEARCH_WAIT_MAX, search).await;
    topics
}

/// A warning if the topic cannot take a share group's dead letters yet.
pub async fn check_dead_letter_topic(client: &Client, topic: &str) -> Option<String> {
    let problem = match client.describe_configs(&ConfigResource::topic(topic), false).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => "does not exist; create it with",
        entries => {
            let value = entries.ok()?.into_iter().find(|entry| entry.name == ENABLE_KEY)?.value?;
            (!value.trim().eq_ignore_ascii_case("true")).then_some("takes no dead letters until it has")?
        }
    };
    Some(format!("topic '{}' {problem} {ENABLE_KEY}=true", escaped(topic)))
}

pub(crate) async fn own_config(client: &Client, group: &str) -> BTreeMap<String, String> {
    let resource = ConfigResource { resource_type: ResourceType::Group, name: group.to_owned() };
    let entries = client.describe_configs(&resource, false).await.unwrap_or_default().into_iter();
    let own = entries
        .filter(|entry| entry.source.is_own())
        .filter_map(|entry| Some((entry.name, entry.value?.trim().to_owned())));
    own.filter(|(_, value)| !value.is_empty()).collect()
}
