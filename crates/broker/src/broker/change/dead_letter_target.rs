//! Authorization of the keys that divert records to a dead-letter topic. The broker moves the records, and creates their
//! topic, with its own permissions, so the client that configures it has to have them.

use std::time::Duration;

use stream_admin::dead_letters::DEFAULT_TOPIC;
use stream_metadata::commands::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use stream_metadata::config_def::DEAD_LETTER_TOPIC_KEY;
use stream_metadata::{ApiError, ConfigResourceType};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_types::share::ShareKey;

use super::config_edit::ConfigEdit;
use crate::broker::Broker;
use crate::net::Session;

const KEY: &str = "hanzo.dead.letter.topic";
const COPY_KEY: &str = "errors.deadletterqueue.copy.record.enable";
const AUTO_CREATE_KEY: &str = "errors.deadletterqueue.auto.create.topics.enable";
const STATE_WAIT_MAX: Duration = Duration::from_secs(10);
const MODE_KEY: &str = "hanzo.validation";
/// Together they decide which records are diverted, and where to.
const DIVERTING_KEYS: [&str; 4] = [MODE_KEY, "hanzo.validation.subject", "hanzo.validation.key", KEY];

impl Broker {
    /// Checks the keys of a topic.
    pub(super) fn authorize_dead_letters(&self, session: &Session, edit: &ConfigEdit) -> Result<(), ApiError> {
        let topic = &edit.resource.name;
        let is_diverting = diverts(edit.stored(MODE_KEY));
        let will_divert = edit.outcomes(MODE_KEY).into_iter().any(diverts);

        for key in DIVERTING_KEYS {
            // Such a value takes effect when another request, which may be in flight, sets the mode.
            let can_prepare = key == KEY || (key != MODE_KEY && is_diverting);
            if edit.changes(key).any(|value| will_divert || (can_prepare && value.is_some())) {
                self.require_on_topic(session, key, Operation::Read, topic)
                    .map_err(|error| ApiError::new(error.code, format!("{} to divert its records", error.message)))?;
            }
        }

        // For the same reason, a newly named target is checked in every mode. Removing the key makes the default the target.
        let old_target = target(edit.stored(KEY), topic);
        for value in edit.outcomes(KEY) {
            let new_target = target(value, topic);
            let is_newly_named = value.is_some() && value != edit.stored(KEY);
            if is_newly_named || (will_divert && (!is_diverting || new_target != old_target)) {
                self.require_on_topic(session, KEY, Operation::Write, &new_target)?;
            }
            // The broker creates the default target for itself.
            if is_newly_named {
                self.authorize_missing_target(session, KEY, &new_target)?;
            }
        }
        Ok(())
    }

    /// Makes a request that names only the mode, or only the target, set both.
    ///
    /// One request may turn diversion on while another removes the target. Each is allowed by itself, and together they
    /// would divert records to the default target.
    pub(super) fn pin_dead_letter_keys(&self, session: &Session, command: &mut IncrementalAlterConfigs) {
        if self.would_let(session, Operation::Write, ResourceType::Topic, DEFAULT_TOPIC) {
            return;
        }

        let image = self.image();
        for (topic, changes) in command.resources.iter_mut().filter(|(it, _)| it.kind == ConfigResourceType::Topic) {
            let named = |key: &str| changes.iter().find(|change| change.name == key);
            let key = match (named(MODE_KEY), named(KEY)) {
                (Some(mode), None) if diverts(mode.value.as_deref()) => KEY,
                (None, Some(target)) if target.operation == ConfigOperation::Delete => MODE_KEY,
                _ => continue,
            };

            let value = image.configs().value(topic, key).map(str::to_owned);
            let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
            changes.push(ConfigChange { name: key.to_owned(), operation, value });
        }
    }

    /// Checks the keys of a share group.
    pub(super) async fn authorize_group_dead_letters(
        &self,
        session: &Session,
        edit: &ConfigEdit,
    ) -> Result<(), ApiError> {
        let is_true = |value: &str| value.trim().eq_ignore_ascii_case("true");
        let creates_topics =
            self.static_config.effective(&self.image(), AUTO_CREATE_KEY).is_some_and(|it| is_true(&it));
        let mut redirects =
            !edit.stored(COPY_KEY).is_some_and(is_true) && edit.changes(COPY_KEY).flatten().any(is_true);

        for target in edit.changes(DEAD_LETTER_TOPIC_KEY).flatten().map(str::trim).filter(|target| !target.is_empty()) {
            self.require_on_topic(session, DEAD_LETTER_TOPIC_KEY, Operation::Write, target)?;
            if creates_topics {
                self.authorize_missing_target(session, DEAD_LETTER_TOPIC_KEY, target)?;
            }
            redirects |= edit.stored(DEAD_LETTER_TOPIC_KEY).map(str::trim) != Some(target);
        }

        if redirects {
            self.authorize_redirection(session, &edit.resource.name).await?;
        }
        Ok(())
    }

    fn authorize_missing_target(&self, session: &Session, key: &str, target: &str) -> Result<(), ApiError> {
        if self.image().topic(target).is_some() || self.may_create_topic(session, target) {
            return Ok(());
        }
        let message = format!("{key}: {} needs Create on topic '{target}', which does not exist", session.principal);
        Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, message))
    }

    /// A client that sends a group's failed records to another topic, or begins to copy them, must be able to consume them.
    async fn authorize_redirection(&self, session: &Session, group: &str) -> Result<(), ApiError> {
        let needs = |what| format!("{} needs Read on {what} '{group}' to change its dead letters", session.principal);
        if !self.may(session, Operation::Read, ResourceType::Group, group) {
            return Err(ApiError::new(ErrorCode::GroupAuthorizationFailed, needs("group")));
        }

        let mut unreadable = Vec::new();
        for topic in self.image().topics().iter() {
            if !self.would_let(session, Operation::Read, ResourceType::Topic, &topic.name) {
                let key = |partition| ShareKey { group_id: group.to_owned(), topic_id: topic.id, partition };
                unreadable.extend(topic.partitions.keys().copied().map(key));
            }
        }

        // The message names no topic: the client may not be allowed to know of it.
        for state in self.share_state.describe(unreadable, STATE_WAIT_MAX).await {
            let unknown = |code| ApiError::new(code, format!("the topics of group '{group}' are not known now"));
            if state.map_err(unknown)?.is_some() {
                return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, needs("every topic of group")));
            }
        }
        Ok(())
    }
}

fn diverts(mode: Option<&str>) -> bool {
    mode.is_some_and(|mode| mode.trim() == "dead_letter")
}

/// The topic that a value of the key stands for.
///
/// Neither text is validated yet, so the result is cut off above the length of any valid topic name.
fn target(value: Option<&str>, topic: &str) -> String {
    const CHARS_MAX: usize = 256;
    let value = value.unwrap_or(DEFAULT_TOPIC).trim();
    value.split("{topic}").flat_map(|part| [topic, part]).skip(1).flat_map(str::chars).take(CHARS_MAX).collect()
}
