//! The holds on retention, in the output of commands on topics and groups.

use bytes::Bytes;
use serde_json::{Value, json};
use stream_admin::hold_change::HoldChange;
use stream_admin::holds::GroupHold;
use stream_client::{Client, ClientError, ConfigChange, ConfigResource, ResourceType};

use crate::error::short_reason;
use crate::retention::ConfigLevel;

#[derive(Debug, Default)]
pub(crate) struct Holds(pub(crate) Vec<GroupHold>);

impl Holds {
    /// An error is only a warning: the rest of a description is still useful.
    pub(crate) fn of(response: Result<Bytes, ClientError>) -> Holds {
        Holds(GroupHold::decode_all(response).unwrap_or_else(|error| {
            eprintln!("hanzo-stream: warning: cannot read which groups hold retention: {}", short_reason(&error));
            Vec::new()
        }))
    }

    /// The group need not exist.
    pub(crate) async fn of_group(client: &Client, group: &str) -> Holds {
        Holds::of(async { client.group_holds(group, client.find_coordinator(group).await?).await }.await)
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|hold| hold.group.as_str())
    }

    pub(crate) fn lines(&self, indent: &str) -> String {
        self.0.iter().map(|hold| [indent, &hold.text(), "\n"].concat()).collect()
    }

    pub(crate) fn add_to(&self, object: &mut Value) {
        if !self.0.is_empty() {
            object["retention_holds"] = json!(self.0);
        }
    }
}

/// Call it before the changes are made. Without DescribeConfigs, the topic counts as having no hold yet.
pub(crate) async fn hold_change(client: &Client, resource: &ConfigResource, changes: &[ConfigChange]) -> HoldChange {
    if resource.resource_type != ResourceType::Topic
        || !changes.iter().any(|change| HoldChange::depends_on(&change.name))
    {
        return HoldChange::default();
    }
    HoldChange::of(&client.describe_configs(resource, false).await.unwrap_or_default(), ConfigLevel::Topic, changes)
}

pub(crate) async fn print_notes(client: &Client, change: &HoldChange) {
    for note in change.notes(client, &[]).await {
        eprintln!("note: {note}");
    }
}
