//! The `queues` part: the share groups that have everything that `queues create` sets up.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use stream_admin::queues::NewQueue;
use stream_catalog::QueueDeclaration;
use stream_client::Client;

use super::{group_settings, readable};
use crate::error::{CliError, Tried};

/// After `topics` and `groups`. In YAML, a queue's settings move out of `groups`, so that the file has one place to edit them. JSON keeps
/// them there too, because programs read that field.
pub(super) async fn export(
    client: &Client,
    is_json: bool,
    parts: &mut Map<String, Value>,
    remarks: &mut Vec<String>,
) -> Result<(), CliError> {
    let mut groups = client.list_groups().await.tried(|| "reading groups".to_owned())?;
    groups.sort_by(|one, other| one.group_id.cmp(&other.group_id));
    let mut queues = Map::new();
    for group in groups.iter().filter(|group| group.is_share()).map(|group| &group.group_id) {
        for queue in queues_of(client, group).await? {
            let topic = &queue.topic;
            // A queue declares its topics, which would bring back those under `naming.except`.
            let is_exported = |name: &String| parts.get("topics").is_none_or(|topics| topics.get(name).is_some());
            if !is_exported(topic) || !queue.dead_letter_topic().iter().all(is_exported) {
                continue;
            }
            if queues.contains_key(topic) {
                remarks.push(format!("queues has one group for each topic, so it omits group {group} of {topic}."));
                continue;
            }
            queues.insert(topic.clone(), entry(&queue));
            if !is_json
                && let Some(Value::Object(declared)) = parts.get_mut("groups").and_then(|groups| groups.get_mut(group))
            {
                declared.remove("config");
            }
        }
    }
    if !queues.is_empty() {
        parts.insert("queues".to_owned(), Value::Object(queues));
    }
    Ok(())
}

/// Only those for which `plan` has nothing to do. For the others, `groups` and `topics` say exactly what there is.
async fn queues_of(client: &Client, group: &str) -> Result<Vec<QueueDeclaration>, CliError> {
    let settings = group_settings(client, group).await;
    let offsets = client.share_offsets(group).await.tried(|| format!("reading group '{group}'"))?;
    let mut topics: Vec<String> = offsets.into_keys().map(|(topic, _)| topic).collect();
    topics.dedup();
    let mut queues = Vec::new();
    for declared in topics.into_iter().filter_map(|topic| declaration(topic, group, &settings)) {
        let queue = NewQueue { declared, partitions: None, replication_factor: None, replaces_config: true };
        if Box::pin(queue.plan(client)).await.is_ok_and(|steps| steps.is_empty()) {
            queues.push(queue.declared);
        }
    }
    Ok(queues)
}

/// The shortest one that gives the group these settings; `None` if they lack a key that every queue sets.
fn declaration(topic: String, group: &str, settings: &BTreeMap<String, String>) -> Option<QueueDeclaration> {
    let mut queue = QueueDeclaration { topic, group: group.to_owned(), config: BTreeMap::new() };
    let defaults = queue.settings();
    queue.config = settings.clone();
    queue.config.retain(|key, value| defaults.get(key) != Some(value));
    (queue.settings() == *settings).then_some(queue)
}

fn entry(QueueDeclaration { group, config, .. }: &QueueDeclaration) -> Value {
    let config: BTreeMap<_, _> = config.iter().map(|(key, value)| (key, readable(key, value))).collect();
    if config.is_empty() { json!({"group": group}) } else { json!({"group": group, "config": config}) }
}
