//! The question before a configuration change that deletes records.

use stream_admin::hold_change::HoldChange;
use stream_admin::holds::release_warning_of;
use stream_admin::purge::state_loss_warning;
use stream_client::{Client, ClientError, ConfigChange, ConfigResource, ResourceType};

use super::what;
use crate::confirm::confirm;
use crate::error::{CliError, Tried, short_reason};
use crate::loss::LossCounter;
use crate::retention::{ConfigLevel, Retention};

/// Validates the changes, and asks at the terminal if they delete records.
pub(crate) async fn confirm_loss(
    client: &Client,
    resource: &ConfigResource,
    changes: &[ConfigChange],
) -> Result<(), CliError> {
    let what = what(resource);
    client.alter_configs(resource, changes, true).await.tried(|| format!("altering the configuration of {what}"))?;
    if warn_of_loss(client, resource, changes).await {
        confirm(&format!("alter the configuration of {what} and delete these records"))?;
    }
    Ok(())
}

/// Prints on stderr what the changes delete; false if that is nothing.
pub(super) async fn warn_of_loss(client: &Client, resource: &ConfigResource, changes: &[ConfigChange]) -> bool {
    let warnings = warnings(client, resource, changes).await.unwrap_or_else(|error| {
        vec![format!("this change may delete records, and they could not be counted: {}", short_reason(&error))]
    });
    for warning in &warnings {
        eprintln!("hanzo-stream: warning: {warning}");
    }
    !warnings.is_empty()
}

async fn warnings(
    client: &Client,
    resource: &ConfigResource,
    changes: &[ConfigChange],
) -> Result<Vec<String>, ClientError> {
    let is_topic = resource.resource_type == ResourceType::Topic;
    let mut warnings = Vec::from_iter(state_loss_warning(&resource.name, changes).filter(|_| is_topic));
    if !changes.iter().any(|change| Retention::depends_on(&change.name)) {
        return Ok(warnings);
    }
    let (level, topics) = match resource.resource_type {
        ResourceType::Topic => (ConfigLevel::Topic, vec![client.topic(&resource.name).await?]),
        ResourceType::Broker if resource.name.is_empty() => (ConfigLevel::Cluster, client.all_topics().await?),
        ResourceType::Broker => (ConfigLevel::Broker, client.all_topics().await?),
        _ => return Ok(warnings),
    };
    let mut counter = LossCounter::new(client);
    for topic in &topics {
        let name = &topic.name;
        let entries = client.describe_configs(&ConfigResource::topic(name), false).await?;
        let (before, after) = (Retention::after(&entries, level, &[]), Retention::after(&entries, level, changes));
        warnings.extend(release_warning_of(&entries, changes).map(|warning| format!("topic '{name}': {warning}")));
        let hold = HoldChange::of(&entries, level, changes);
        warnings.extend(hold.limit_warning(client, name).await.map(|warning| format!("topic '{name}': {warning}")));
        let estimate = counter.under_hold(topic, before, after, &hold).await?;
        if estimate.loss.records > 0 {
            let cause = if after.compacts && !before.compacts { "compaction" } else { "retention" };
            warnings.push(format!("topic '{name}': {cause} will delete {}", estimate.loss.text()));
            warnings.push(format!("topic '{name}': {}", stream_admin::undo::clause(client, name, true).await));
        }
        warnings.extend(estimate.caveats().iter().map(|caveat| format!("topic '{name}': {caveat}")));
    }
    Ok(warnings)
}
