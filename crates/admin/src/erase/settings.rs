//! The topic's settings that decide whether a key can be erased, and for how long its copies stay.

use stream_client::{Client, ConfigEntry, ConfigResource};

use crate::error::{AdminError, Tried};
use crate::text::quoted;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Settings(Vec<ConfigEntry>);

impl Settings {
    pub(super) async fn of(client: &Client, topic: &str) -> Result<Settings, AdminError> {
        let entries = client.describe_configs(&ConfigResource::topic(topic), false).await;
        entries.map(Settings).tried(|| format!("reading the configuration of topic '{topic}'"))
    }

    /// Empty for a key that the broker does not have.
    pub(super) fn text(&self, key: &str) -> &str {
        let entry = self.0.iter().find(|entry| entry.name == key);
        entry.and_then(|entry| entry.value.as_deref()).unwrap_or_default().trim()
    }

    /// `None` for no limit.
    pub(super) fn millis(&self, key: &str) -> Option<i64> {
        self.text(key).parse().ok().filter(|millis: &i64| *millis >= 0)
    }

    /// `KEY=VALUE (7d)`
    pub(super) fn shown(&self, key: &str) -> String {
        let value = self.text(key);
        format!("{key}={value}{}", crate::units::meaning(key, Some(value)))
    }

    pub(super) fn is_archived(&self) -> bool {
        !matches!(self.text("hanzo.archive"), "" | "off")
    }

    /// For a topic that is not compacted, what can be done instead.
    pub(super) fn alternatives(&self, topic: &str) -> Option<String> {
        let is_tiered = self.text("remote.storage.enable").eq_ignore_ascii_case("true");
        if self.text("cleanup.policy").contains("compact") && !is_tiered {
            return None;
        }

        let expiry = if self.millis("retention.ms").is_some() {
            format!("They expire after {} plus {}", self.shown("retention.ms"), self.shown("segment.ms"))
        } else {
            "They never expire by age: set retention.ms".to_owned()
        };
        let archive = if self.is_archived() { " The archive keeps them in any case." } else { "" };
        Some(format!(
            "it is not compacted, so single records cannot be removed; nothing was changed. {expiry}.{archive} To delete them sooner, \
             with all other records of their age, run: hanzo-stream topics purge {} --before TIME",
            quoted(topic)
        ))
    }
}
