//! What a broker checks before the controller sees a change of a topic's archive keys.
//!
//! The broker reads the topic and commits the group's offsets with its own permissions, so the client needs Read on both.
//! Values that are already stored need no permission, and neither does turning the archive off.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_metadata::controller::ConfigOperation;
use stream_metadata::image::{ARCHIVE_GROUP_KEY, ARCHIVE_KEY, ArchiveSettings};
use stream_metadata::{ApiError, Command, ConfigResource, ConfigResourceType, Reply};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;

use super::Broker;
use crate::coordinators::shards::OFFSETS_TOPIC;
use crate::features::store::ArchiveGroupRequest;
use crate::net::Session;

/// How long one command waits for coordinators to say whether groups have members, and the pause between two attempts.
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(10);
const COORDINATOR_PAUSE: Duration = Duration::from_millis(50);

type Values = BTreeMap<String, String>;

/// The topics that were taken out of a command, and why.
#[derive(Debug, Default)]
pub(super) struct Refused(BTreeMap<String, ApiError>);

impl Broker {
    /// Takes the topics whose archive keys, or those of `guarantee_keys`, are refused out of `command`.
    pub(super) async fn check_archive_keys(&self, session: &Session, command: &mut Command) -> Refused {
        let mut refused = self.denied_guarantee_keys(session, command);
        let deadline = self.clock.deadline(COORDINATOR_WAIT_MAX);
        for (topic, before, after) in self.archive_changes(command) {
            let error = match self.authorize_archive(session, &topic, &before, &after) {
                Ok(Some(group)) if self.has_members(&group, deadline).await => {
                    let message =
                        format!("{ARCHIVE_GROUP_KEY}: group '{group}' has members; stop them, or name another");
                    ApiError::new(ErrorCode::InvalidConfig, message)
                }
                Ok(_) => continue,
                Err(error) => error,
            };
            refused.insert(topic, error);
        }
        let stays = |resource: &ConfigResource| !is_topic(resource) || !refused.contains_key(&resource.name);
        match command {
            Command::CreateTopics(command) => command.topics.retain(|topic| !refused.contains_key(&topic.name)),
            Command::AlterConfigs(command) => command.resources.retain(|(resource, _)| stays(resource)),
            Command::IncrementalAlterConfigs(command) => command.resources.retain(|(resource, _)| stays(resource)),
            _ => {}
        }
        Refused(refused)
    }

    /// The topics whose archive keys the command changes, with those keys before and after it.
    fn archive_changes(&self, command: &Command) -> Vec<(String, Values, Values)> {
        let image = self.image();
        let stored = |resource: &ConfigResource| {
            let own = image.configs().get(resource).into_iter().flat_map(|own| own.iter());
            applied(Values::new(), own.map(|(key, value)| (key, Some(value))))
        };
        let given = |values: &[(String, Option<String>)]| {
            applied(Values::new(), values.iter().map(|(key, value)| (key, value.as_ref())))
        };
        let mut changes = Vec::new();
        let mut add = |topic: &str, before: Values, after: Values| {
            if before != after {
                changes.push((topic.to_owned(), before, after));
            }
        };
        match command {
            Command::CreateTopics(command) => {
                for topic in &command.topics {
                    add(&topic.name, Values::new(), given(&topic.configs));
                }
            }
            Command::AlterConfigs(command) => {
                for (resource, values) in command.resources.iter().filter(|(resource, _)| is_topic(resource)) {
                    add(&resource.name, stored(resource), given(values));
                }
            }
            Command::IncrementalAlterConfigs(command) => {
                for (resource, changes) in command.resources.iter().filter(|(resource, _)| is_topic(resource)) {
                    let changes = changes.iter().map(|change| {
                        (&change.name, change.value.as_ref().filter(|_| change.operation != ConfigOperation::Delete))
                    });
                    add(&resource.name, stored(resource), applied(stored(resource), changes));
                }
            }
            _ => {}
        }
        changes
    }

    /// The group, if the archive begins to use it.
    fn authorize_archive(
        &self,
        session: &Session,
        topic: &str,
        before: &Values,
        after: &Values,
    ) -> Result<Option<String>, ApiError> {
        let group_of = |values| ArchiveSettings::of(values).map(|settings| settings.group);
        let new_group = after.get(ARCHIVE_GROUP_KEY).filter(|group| before.get(ARCHIVE_GROUP_KEY) != Some(*group));
        let Some(group) = group_of(after).or(new_group.map(|group| group.trim().to_owned())) else { return Ok(None) };
        let refuse = |code, message: String| Err(ApiError::new(code, format!("{ARCHIVE_KEY}: {message}")));
        let principal = &session.principal;
        if !self.may(session, Operation::Read, ResourceType::Topic, topic) {
            return refuse(ErrorCode::TopicAuthorizationFailed, format!("{principal} needs Read on topic '{topic}'"));
        }
        if !self.may(session, Operation::Read, ResourceType::Group, &group) {
            return refuse(ErrorCode::GroupAuthorizationFailed, format!("{principal} needs Read on group '{group}'"));
        }
        // The controller explains a value that is neither.
        let is_on = after.get(ARCHIVE_KEY).is_some_and(|format| format.trim() == "jsonl");
        if is_on && self.store.client.is_none() && group_of(before).is_none() {
            return refuse(ErrorCode::InvalidConfig, "the broker has no object store; set hanzo.store.url".to_owned());
        }
        Ok(group_of(after).filter(|group| group_of(before).as_ref() != Some(group)))
    }

    /// False also if no coordinator can tell: it would refuse the archive's commits, so members come to no harm.
    async fn has_members(&self, group: &str, deadline: tokio::time::Instant) -> bool {
        let request = ArchiveGroupRequest::CheckEmpty { group: group.to_owned() };
        let check = async {
            while self.image().topic(OFFSETS_TOPIC).is_some() {
                match self.store.call_archive_group(&request).await {
                    Ok(()) => break,
                    Err(ErrorCode::NonEmptyGroup) => return true,
                    Err(_) => tokio::time::sleep(COORDINATOR_PAUSE).await,
                }
            }
            false
        };
        tokio::time::timeout_at(deadline, check).await.unwrap_or(false)
    }
}

impl Refused {
    /// Adds the refusals to the reply to the rest of the command.
    pub(super) fn add_to(self, reply: &mut Reply) {
        let refused = self.0.into_iter();
        match reply {
            Reply::CreateTopics(reply) => reply.topics.extend(refused.map(|(topic, error)| (topic, Err(error)))),
            Reply::AlterConfigs(reply) | Reply::IncrementalAlterConfigs(reply) => {
                reply.resources.extend(refused.map(|(topic, error)| (ConfigResource::topic(&topic), Err(error))));
            }
            _ => {}
        }
    }
}

fn is_topic(resource: &ConfigResource) -> bool {
    resource.kind == ConfigResourceType::Topic
}

/// `values` with the changes of archive keys; `None` removes a key.
fn applied<'a>(mut values: Values, changes: impl Iterator<Item = (&'a String, Option<&'a String>)>) -> Values {
    for (key, value) in changes.filter(|(key, _)| key.starts_with(ARCHIVE_KEY)) {
        match value {
            Some(value) => values.insert(key.clone(), value.clone()),
            None => values.remove(key),
        };
    }
    values
}
