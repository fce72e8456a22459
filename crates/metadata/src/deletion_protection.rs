//! `hanzo.deletion.protection`: clients can delete neither the topic nor its records until the key is removed.

use crate::{ConfigResource, MetadataImage};

/// The topic key.
pub const KEY: &str = "hanzo.deletion.protection";

/// Whether this value of [`KEY`] protects its topic.
pub fn is_on(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

/// The message for POLICY_VIOLATION.
pub fn refusal(topic: &str) -> String {
    format!(
        "topic {topic} has {KEY}=true; remove that first: hanzo-stream configs alter --topic {topic} --delete {KEY}"
    )
}

impl MetadataImage {
    /// Whether the topic has `hanzo.deletion.protection=true`.
    pub fn is_deletion_protected(&self, topic: &str) -> bool {
        self.configs().value(&ConfigResource::topic(topic), KEY).is_some_and(is_on)
    }
}
