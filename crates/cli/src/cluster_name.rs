//! Which cluster a command is about to change. Staging and production have the same topics, so every prompt and plan says it.

use std::fmt;

use serde_json::{Value, json};
use stream_client::{Client, Registry};

use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::escaped;
use crate::profile;

/// A cluster's id, with the address and the client properties through which the command has reached it.
#[derive(Debug)]
pub(crate) struct ClusterName {
    /// None for a schema registry that does not report its cluster.
    id: Option<String>,
    address: String,
    profile: Option<String>,
    command_config: Option<String>,
}

impl ClusterName {
    pub(crate) async fn of(connection: &ConnectionArguments, client: &Client) -> Result<ClusterName, CliError> {
        let id = match client.cluster_id() {
            Some(id) => id,
            None => Box::pin(client.describe_cluster()).await.tried(|| "reading the cluster id".to_owned())?.cluster_id,
        };
        Ok(ClusterName::new(connection, Some(id), client.config().bootstrap.join(",")))
    }

    /// The cluster that stores a registry's schemas.
    pub(crate) async fn of_registry(connection: &ConnectionArguments, registry: &Registry) -> ClusterName {
        // The address names the registry too, so an error need not stop the command.
        let id = registry.cluster_id().await.ok().flatten();
        ClusterName::new(connection, id, registry.address())
    }

    fn new(connection: &ConnectionArguments, id: Option<String>, address: String) -> ClusterName {
        let command_config = connection.command_config.as_ref().map(|path| path.display().to_string());
        let profile = if command_config.is_some() { None } else { profile::name(connection.profile.as_deref()) };
        ClusterName { id, address, profile, command_config }
    }

    pub(crate) fn has_id(&self, id: &str) -> bool {
        self.id.as_deref() == Some(id)
    }

    pub(crate) fn as_json(&self) -> Value {
        json!({"id": self.id, "bootstrap_servers": self.address, "profile": self.profile})
    }
}

/// `cluster stream-4f2a at kafka-1:9092, profile staging`.
impl fmt::Display for ClusterName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = match &self.id {
            Some(id) => format!("cluster {id} at {}", self.address),
            None => format!("the registry at {}", self.address),
        };

        if let Some(profile) = &self.profile {
            text.push_str(&format!(", profile {profile}"));
        }
        if let Some(file) = &self.command_config {
            text.push_str(&format!(", properties {file}"));
        }
        formatter.write_str(&escaped(&text))
    }
}
