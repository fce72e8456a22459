//! The warning about a topic that validates with a subject without a schema.

use stream_admin::validation::{changes_validation, find_missing_schemas, subject_after};
use stream_client::{Client, ConfigChange, ConfigResource, ResourceType};

/// Call it after the changes were made or validated.
pub(crate) async fn warn_after_changes(client: &Client, resource: &ConfigResource, changes: &[ConfigChange]) {
    if resource.resource_type != ResourceType::Topic || !changes_validation(changes) {
        return;
    }
    let entries = client.describe_configs(resource, false).await.unwrap_or_default();
    match subject_after(&resource.name, &entries, changes) {
        Ok(subject) => warn_of_missing_schema(client, &resource.name, subject).await,
        Err(unchecked) => eprintln!("hanzo-stream: warning: {unchecked}"),
    }
}

/// `subject` is `None` for a topic that does not validate.
pub(crate) async fn warn_of_missing_schema(client: &Client, topic: &str, subject: Option<String>) {
    let Some(subject) = subject else { return };
    let topics = [(topic.to_owned(), subject)];
    for missing in Box::pin(find_missing_schemas(client, &topics)).await {
        eprintln!("hanzo-stream: warning: {}", missing.text);
    }
}
