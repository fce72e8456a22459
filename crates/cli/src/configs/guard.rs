//! The question before a configuration change that deletes records.

use stream_admin::hold_change::HoldChange;
use stream_admin::holds::release_warning_of;
use stream_admin::purge::state_loss_warning;
use stream_client::{Client, ClientError, ConfigChange, ConfigResource, ResourceType};

use super::what;
use crate::cluster_name::ClusterName;
use crate::confirm::{Preview, can_ask, confirm_destruction};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried, short_reason};
use crate::loss::LossCounter;
use crate::retention::{ConfigLevel, Retention, disables_tiering};
use crate::units::tiny_retention_warning;

/// Warns of a retention that seems to lack its unit. An empty topic has no loss that would show the mistake.
pub(crate) fn warn_of_tiny_retention(settings: &[(String, String)]) {
    for warning in settings.iter().filter_map(|(key, value)| tiny_retention_warning(key, value)) {
        eprintln!("hanzo-stream: warning: {warning}");
    }
}

/// Validates the changes, and has them confirmed if they delete records.
pub(crate) async fn confirm_loss(
    connection: &ConnectionArguments,
    client: &Client,
    resource: &ConfigResource,
    changes: &[ConfigChange],
) -> Result<(), CliError> {
    let what = what(resource);
    client.alter_configs(resource, changes, true).await.tried(|| format!("altering the configuration of {what}"))?;

    let cluster = ClusterName::of(connection, client).await?;
    confirm_destruction(&cluster, async || Ok(preview(client, resource, changes).await)).await
}

/// Prints on stderr what the changes delete.
pub(crate) async fn warn_of_loss(client: &Client, resource: &ConfigResource, changes: &[ConfigChange]) {
    preview(client, resource, changes).await.print();
}

async fn preview(client: &Client, resource: &ConfigResource, changes: &[ConfigChange]) -> Preview {
    let mut preview = Preview::default();
    let needs_yes = add_warnings(client, resource, changes, &mut preview).await.unwrap_or_else(|error| {
        preview
            .warn(format!("this change may delete records, and they could not be counted: {}", short_reason(&error)));
        true
    });

    // A person is asked about every warning. A script is stopped only by a loss.
    if needs_yes || (can_ask() && !preview.lines.is_empty()) {
        preview.question = Some(format!("alter the configuration of {} and delete these records", what(resource)));
    }
    preview
}

/// Returns whether records are, or may be, deleted. Turning tiering off does not count: `remote.log.delete.on.disable` has confirmed it.
async fn add_warnings(
    client: &Client,
    resource: &ConfigResource,
    changes: &[ConfigChange],
    preview: &mut Preview,
) -> Result<bool, ClientError> {
    let mut deletes = false;
    let is_topic = resource.resource_type == ResourceType::Topic;
    if let Some(warning) = state_loss_warning(&resource.name, changes).filter(|_| is_topic) {
        preview.warn(warning);
        deletes = true;
    }
    if !disables_tiering(changes) && !changes.iter().any(|change| Retention::depends_on(&change.name)) {
        return Ok(deletes);
    }

    let (level, topics) = match resource.resource_type {
        ResourceType::Topic => (ConfigLevel::Topic, vec![client.topic(&resource.name).await?]),
        ResourceType::Broker if resource.name.is_empty() => (ConfigLevel::Cluster, client.all_topics().await?),
        ResourceType::Broker => (ConfigLevel::Broker, client.all_topics().await?),
        _ => return Ok(deletes),
    };

    let mut counter = LossCounter::new(client);
    for topic in &topics {
        let name = &topic.name;
        let entries = client.describe_configs(&ConfigResource::topic(name), false).await?;
        let (before, after) = (Retention::after(&entries, level, &[]), Retention::after(&entries, level, changes));

        // The estimate below counts only what a stricter retention deletes, not what a hold has kept so far.
        if let Some(warning) = release_warning_of(&entries, changes) {
            preview.warn(format!("topic '{name}': {warning}"));
            deletes = true;
        }
        let hold = HoldChange::of(&entries, level, changes);
        if let Some(warning) = hold.limit_warning(client, name, &mut preview.impact).await {
            preview.warn_measured(&format!("topic '{name}': {warning}"));
            deletes = true;
        }

        let estimate = counter.under_hold(topic, before, after, &hold).await?;
        if estimate.loss.records > 0 {
            let cause = if after.compacts && !before.compacts {
                "compaction"
            } else if estimate.is_only_tiering {
                "turning tiering off"
            } else if after.drops_tier_of(before) {
                "retention without tiering"
            } else {
                "retention"
            };
            let (undo, window_ms) = stream_admin::undo::clause(client, name, true).await;
            preview.warn_measured(&format!("topic '{name}': {cause} will delete {}", estimate.loss.text()));
            preview.warn_measured(&format!("topic '{name}': {undo}"));
            preview.impact.add_deletion(name, &estimate.deletion, window_ms);
        }
        for caveat in estimate.caveats() {
            preview.warn(format!("topic '{name}': {caveat}"));
        }
        deletes |= estimate.is_loss() && !estimate.is_only_tiering;
    }
    Ok(deletes)
}
