//! Authorization of `hanzo.dead.letter.topic`. The broker writes dead letters, and creates their topic, with its own
//! permissions, so the client that names the target has to have them.

use stream_metadata::ConfigResource;
use stream_security::acl::{Operation, ResourceType};

use super::Broker;
use crate::net::Session;

const KEY: &str = "hanzo.dead.letter.topic";

impl Broker {
    /// Checks the keys and values that a client sets on `topic`. The target that is already stored needs no permission.
    ///
    /// # Errors
    /// The message for TOPIC_AUTHORIZATION_FAILED.
    pub(crate) fn authorize_dead_letter_target<'a>(
        &self,
        session: &Session,
        topic: &str,
        configs: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<(), String> {
        for value in configs.filter(|(key, _)| *key == KEY).filter_map(|(_, value)| value) {
            let image = self.image();
            if image.configs().value(&ConfigResource::topic(topic), KEY) == Some(value) {
                continue;
            }
            let target = expand(value.trim(), topic);
            let may = |operation| self.may(session, operation, ResourceType::Topic, &target);
            let principal = &session.principal;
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
}

/// Replaces `{topic}`. Neither text is validated yet, so the result is cut off above the length of any valid topic name.
fn expand(value: &str, topic: &str) -> String {
    const CHARS_MAX: usize = 256;
    value.split("{topic}").flat_map(|part| [topic, part]).skip(1).flat_map(str::chars).take(CHARS_MAX).collect()
}
