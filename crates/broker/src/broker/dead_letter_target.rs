//! Authorization of the keys that divert records to a dead-letter topic. The broker moves the records, and creates their
//! topic, with its own permissions, so the client that configures it has to have them.

use std::time::Duration;

use stream_metadata::ConfigResource;
use stream_metadata::config_def::DEAD_LETTER_TOPIC_KEY;
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_types::share::ShareKey;

use super::Broker;
use crate::net::Session;

const KEY: &str = "hanzo.dead.letter.topic";
const COPY_KEY: &str = "errors.deadletterqueue.copy.record.enable";
const STATE_WAIT_MAX: Duration = Duration::from_secs(10);
const MODE_KEY: &str = "hanzo.validation";
/// Together they decide which records are diverted, and where to.
const DIVERTING_KEYS: [&str; 4] = [MODE_KEY, "hanzo.validation.subject", "hanzo.validation.key", KEY];

/// What a request does to the keys that it does not name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OtherKeys {
    Kept,
    Removed,
}

impl Broker {
    /// Checks the keys that a client sets on `topic`, or removes with `None`. Values that are already stored need no permission.
    ///
    /// # Errors
    /// The message for TOPIC_AUTHORIZATION_FAILED.
    pub(crate) fn authorize_dead_letters<'a>(
        &self,
        session: &Session,
        topic: &str,
        configs: impl Iterator<Item = (&'a str, Option<&'a str>)>,
        other_keys: OtherKeys,
    ) -> Result<(), String> {
        let (image, resource, principal) = (self.image(), ConfigResource::topic(topic), &session.principal);
        let stored = |key: &str| image.configs().value(&resource, key);
        let mut configs: Vec<(&str, Option<&str>)> = configs.filter(|(key, _)| DIVERTING_KEYS.contains(key)).collect();
        for key in DIVERTING_KEYS {
            if configs.iter().all(|(named, _)| *named != key) {
                configs.push((key, stored(key).filter(|_| other_keys == OtherKeys::Kept)));
            }
        }
        let diverts = |mode: Option<&str>| mode.is_some_and(|mode| mode.trim() == "dead_letter");
        let will_divert = configs.iter().any(|(key, value)| *key == MODE_KEY && diverts(*value));
        for (key, value) in configs.into_iter().filter(|(key, value)| stored(key) != *value) {
            // Such a value takes effect when another request, which may be in flight, sets the mode.
            let is_prepared = value.is_some() && (key == KEY || (key != MODE_KEY && diverts(stored(MODE_KEY))));
            if (will_divert || is_prepared) && !self.may(session, Operation::Read, ResourceType::Topic, topic) {
                return Err(format!("{key}: {principal} needs Read on topic '{topic}' to divert its records"));
            }
            let Some(value) = value.filter(|_| key == KEY) else { continue };
            let target = expand(value.trim(), topic);
            let may = |operation| self.may(session, operation, ResourceType::Topic, &target);
            if !may(Operation::Write) {
                return Err(format!("{KEY}: {principal} needs Write on topic '{target}'"));
            }
            let is_missing = image.topic(&target).is_none();
            if is_missing && !self.would_let_on_cluster(session, Operation::Create) && !may(Operation::Create) {
                return Err(format!("{KEY}: {principal} needs Create on topic '{target}', which does not exist"));
            }
        }
        Ok(())
    }

    /// The same for the keys of a share group.
    ///
    /// # Errors
    /// The message for TOPIC_AUTHORIZATION_FAILED.
    pub(crate) fn authorize_group_dead_letters<'a>(
        &self,
        session: &Session,
        group: &str,
        configs: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<(), String> {
        let (image, resource, principal) = (self.image(), ConfigResource::group(group), &session.principal);
        for (key, value) in configs.filter(|(key, _)| *key == DEAD_LETTER_TOPIC_KEY) {
            let changed = value.filter(|_| image.configs().value(&resource, key) != value).map(str::trim);
            let Some(value) = changed.filter(|value| !value.is_empty()) else { continue };
            if !self.may(session, Operation::Write, ResourceType::Topic, value) {
                return Err(format!("{key}: {principal} needs Write on topic '{value}'"));
            }
            let creates = self.static_config.effective(&image, "errors.deadletterqueue.auto.create.topics.enable");
            if creates.is_some_and(|creates| creates.trim().eq_ignore_ascii_case("true"))
                && image.topic(value).is_none()
                && !self.would_let_on_cluster(session, Operation::Create)
                && !self.may(session, Operation::Create, ResourceType::Topic, value)
            {
                return Err(format!("{key}: {principal} needs Create on topic '{value}', which does not exist"));
            }
        }
        Ok(())
    }

    /// Whether these keys send a group's failed records to another topic, or begin to copy them there.
    pub(crate) fn redirects_dead_letters<'a>(
        &self,
        group: &str,
        mut configs: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    ) -> bool {
        let (image, resource) = (self.image(), ConfigResource::group(group));
        configs.any(|(key, value)| {
            let value = value
                .map(str::trim)
                .filter(|value| Some(*value) != image.configs().value(&resource, key).map(str::trim));
            value.is_some_and(|value| match key {
                DEAD_LETTER_TOPIC_KEY => !value.is_empty(),
                COPY_KEY => value.eq_ignore_ascii_case("true"),
                _ => false,
            })
        })
    }

    /// Checks that the client could consume a group's records itself, before it [redirects](Broker::redirects_dead_letters) them.
    ///
    /// # Errors
    /// If it could not, or if the group's topics cannot be found out.
    pub(crate) async fn authorize_redirection(
        &self,
        session: &Session,
        group: &str,
    ) -> Result<(), (ErrorCode, String)> {
        let needs = |what| format!("{} needs Read on {what} to change its dead letters", session.principal);
        if !self.may(session, Operation::Read, ResourceType::Group, group) {
            return Err((ErrorCode::GroupAuthorizationFailed, needs(format!("group '{group}'"))));
        }
        let image = self.image();
        let denied =
            image.topics().iter().filter(|it| !self.would_let(session, Operation::Read, ResourceType::Topic, &it.name));
        let keys = denied.flat_map(|topic| {
            topic.partitions.keys().map(|index| ShareKey {
                group_id: group.to_owned(),
                topic_id: topic.id,
                partition: *index,
            })
        });
        let keys: Vec<ShareKey> = keys.collect();
        // The message names no topic: the client may not be allowed to know of it.
        for state in self.share_state.describe(keys, STATE_WAIT_MAX).await {
            if state.map_err(|error| (error, format!("the topics of group '{group}' are not known now")))?.is_some() {
                return Err((ErrorCode::TopicAuthorizationFailed, needs(format!("every topic of group '{group}'"))));
            }
        }
        Ok(())
    }
}

/// Replaces `{topic}`. Neither text is validated yet, so the result is cut off above the length of any valid topic name.
fn expand(value: &str, topic: &str) -> String {
    const CHARS_MAX: usize = 256;
    value.split("{topic}").flat_map(|part| [topic, part]).skip(1).flat_map(str::chars).take(CHARS_MAX).collect()
}
