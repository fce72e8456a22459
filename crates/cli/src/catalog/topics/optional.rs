//! An optional `archive` or `tiering`, which lets one catalog serve clusters with and without an object store.

use std::collections::BTreeMap;

use stream_catalog::{TIERING_KEY, Tiering, TopicDeclaration};
use stream_client::{Client, ConfigResource};

use super::Existing;
use crate::error::{CliError, Tried};

/// Takes out of `topics` what is optional, unless the broker has it or the topic uses it already. Returns notes for the plan.
pub(super) async fn drop_unavailable(
    client: &Client,
    broker_id: i32,
    topics: &mut [TopicDeclaration],
    existing: &BTreeMap<String, Existing>,
) -> Result<Vec<String>, CliError> {
    let is_true = |value: &str| value.eq_ignore_ascii_case("true");
    let of_topic =
        |topic: &TopicDeclaration, key: &str| Some(existing.get(&topic.name)?.configs.get(key)?.value.trim());
    let wants_archive = |topic: &TopicDeclaration| {
        topic.archive.as_ref().is_some_and(|archive| archive.is_optional)
            && of_topic(topic, "hanzo.archive").is_none_or(|format| format == "off")
    };
    let wants_tiering = |topic: &TopicDeclaration| {
        topic.tiering == Some(Tiering::Optional) && !of_topic(topic, TIERING_KEY).is_some_and(is_true)
    };
    if !topics.iter().any(|topic| wants_archive(topic) || wants_tiering(topic)) {
        return Ok(Vec::new());
    }
    let entries = client.describe_configs(&ConfigResource::broker(broker_id), false).await;
    let entries = match entries.tried(|| format!("reading the configuration of broker {broker_id}")) {
        Err(error) if error.is_denied() => None,
        entries => Some(entries?),
    };
    let of_broker =
        |key: &str| Some(entries.as_ref()?.iter().find(|entry| entry.name == key)?.value.as_deref()?.trim());
    let mut notes = Vec::new();
    let mut note = |feature: &str, topic: &str| {
        if entries.is_none() {
            notes.push(format!(
                "the optional {feature} of topic {topic} needs DescribeConfigs on the cluster, and is left out"
            ));
        }
    };
    let mut untiered = Vec::new();
    for topic in topics {
        if wants_archive(topic) && of_broker("hanzo.store.url").is_none_or(str::is_empty) {
            topic.archive = None;
            note("archive", &topic.name);
        }
        if wants_tiering(topic) && !of_broker("remote.log.storage.system.enable").is_some_and(is_true) {
            topic.tiering = None;
            note("tiering", &topic.name);
            untiered.push(topic.name.clone());
        }
    }

    // The plan still shows these topics' `local.retention.*`, which would suggest that their disk usage is limited.
    if entries.is_some() && !untiered.is_empty() {
        notes.push(format!(
            "'tiering: optional' is skipped for {}, because broker {broker_id} lacks \
             remote.log.storage.system.enable=true; local.retention.bytes and local.retention.ms have no effect, so \
             the disks must hold the whole retention",
            untiered.join(", ")
        ));
    }
    Ok(notes)
}
