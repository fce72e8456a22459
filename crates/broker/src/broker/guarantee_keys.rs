//! Authorization of the topic keys of deduplication and of retention groups. Values that are already stored need no permission.
//!
//! Deduplication decides which records are stored, so it needs Write. A hold reveals a group's progress, so it needs Describe on that.

use std::collections::BTreeMap;

use stream_metadata::config_def::dedup::{ID_KEY, WINDOW_KEY};
use stream_metadata::config_def::retention_groups::{GROUPS_KEY, group_names};
use stream_metadata::controller::ConfigOperation;
use stream_metadata::{ApiError, Command, ConfigResource, ConfigResourceType};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;

use super::Broker;
use crate::net::Session;

impl Broker {
    /// The topics whose keys the client may not set, and why.
    pub(super) fn denied_guarantee_keys(&self, session: &Session, command: &Command) -> BTreeMap<String, ApiError> {
        let mut denied = BTreeMap::new();
        let mut check = |topic: &str, key: &str, value: &Option<String>| {
            if [ID_KEY, WINDOW_KEY, GROUPS_KEY].contains(&key)
                && let Some(error) = value.as_ref().and_then(|value| self.denial(session, topic, key, value))
            {
                denied.insert(topic.to_owned(), error);
            }
        };
        let is_topic = |resource: &ConfigResource| resource.kind == ConfigResourceType::Topic;
        match command {
            Command::CreateTopics(command) => {
                for topic in &command.topics {
                    topic.configs.iter().for_each(|(key, value)| check(&topic.name, key, value));
                }
            }
            Command::AlterConfigs(command) => {
                for (topic, values) in command.resources.iter().filter(|(resource, _)| is_topic(resource)) {
                    values.iter().for_each(|(key, value)| check(&topic.name, key, value));
                }
            }
            Command::IncrementalAlterConfigs(command) => {
                for (topic, changes) in command.resources.iter().filter(|(resource, _)| is_topic(resource)) {
                    let adding = changes
                        .iter()
                        .filter(|change| matches!(change.operation, ConfigOperation::Set | ConfigOperation::Append));
                    adding.for_each(|change| check(&topic.name, &change.name, &change.value));
                }
            }
            _ => {}
        }
        denied
    }

    fn denial(&self, session: &Session, topic: &str, key: &str, value: &str) -> Option<ApiError> {
        let (image, principal) = (self.image(), &session.principal);
        let stored = image.configs().value(&ConfigResource::topic(topic), key);
        if key == GROUPS_KEY {
            let known = group_names(stored.unwrap_or_default());
            let mut added = group_names(value).into_iter().filter(|group| !known.contains(group));
            let group = added.find(|group| !self.may(session, Operation::Describe, ResourceType::Group, group))?;
            let message = format!("{key}: {principal} needs Describe on group '{group:.255}'");
            return Some(ApiError::new(ErrorCode::GroupAuthorizationFailed, message));
        }
        let is_denied = stored != Some(value) && !self.may(session, Operation::Write, ResourceType::Topic, topic);
        is_denied.then(|| {
            ApiError::new(
                ErrorCode::TopicAuthorizationFailed,
                format!("{key}: {principal} needs Write on topic '{topic}'"),
            )
        })
    }
}
