//! `archive` with `optional: true`, which lets one catalog serve clusters with and without an object store.

use std::collections::BTreeMap;

use stream_catalog::TopicDeclaration;
use stream_client::{Client, ConfigResource};

use super::Existing;
use crate::error::{CliError, Tried};

const STORE_KEY: &str = "hanzo.store.url";

/// Takes the optional archives out of `topics` unless the broker has an object store, or they run already. Returns notes for the plan.
pub(super) async fn drop_optional(
    client: &Client,
    broker_id: i32,
    topics: &mut [TopicDeclaration],
    existing: &BTreeMap<String, Existing>,
) -> Result<Vec<String>, CliError> {
    let is_optional = |topic: &TopicDeclaration| {
        let format = existing.get(&topic.name).and_then(|existing| existing.configs.get("hanzo.archive"));
        topic.archive.as_ref().is_some_and(|archive| archive.is_optional)
            && format.is_none_or(|format| format.value == "off")
    };
    if !topics.iter().any(is_optional) {
        return Ok(Vec::new());
    }
    let entries = client.describe_configs(&ConfigResource::broker(broker_id), false).await;
    let is_denied = match entries.tried(|| format!("reading {STORE_KEY} of broker {broker_id}")) {
        Err(error) if error.is_denied() => true,
        entries => {
            let entries = entries?;
            let url = entries.iter().find(|entry| entry.name == STORE_KEY).and_then(|entry| entry.value.as_deref());
            if url.is_some_and(|url| !url.trim().is_empty()) {
                return Ok(Vec::new());
            }
            false
        }
    };
    let mut notes = Vec::new();
    for topic in topics.iter_mut().filter(|topic| is_optional(topic)) {
        topic.archive = None;
        if is_denied {
            let name = &topic.name;
            notes.push(format!(
                "the optional archive of topic {name} needs DescribeConfigs on the cluster, and is left out"
            ));
        }
    }
    Ok(notes)
}
