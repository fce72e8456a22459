//! What a command does to the configuration of one resource: one form for CreateTopics and both kinds of AlterConfigs.

use std::collections::BTreeMap;

use stream_metadata::commands::{ConfigChange, ConfigOperation, ConfigValue};
use stream_metadata::{ConfigResource, MetadataImage};

#[derive(Debug)]
pub(super) struct ConfigEdit {
    pub(super) resource: ConfigResource,
    stored: BTreeMap<String, String>,
    /// What is set or appended, and `None` for a key that is removed. A key can have several entries: the request is
    /// not validated yet, and a check must hold for whichever the controller takes.
    named: BTreeMap<String, Vec<Option<String>>>,
    keeps_other_keys: bool,
}

impl ConfigEdit {
    /// The resource is new. Nothing counts as stored, even if this broker still knows a deleted one of that name.
    pub(super) fn creating(resource: ConfigResource, values: &[ConfigValue]) -> ConfigEdit {
        let mut named = BTreeMap::<_, Vec<_>>::new();
        for (key, value) in values {
            named.entry(key.clone()).or_default().push(value.clone());
        }
        ConfigEdit { resource, stored: BTreeMap::new(), named, keeps_other_keys: false }
    }

    /// The resource will have only these values.
    pub(super) fn replacing(image: &MetadataImage, resource: ConfigResource, values: &[ConfigValue]) -> ConfigEdit {
        ConfigEdit { stored: stored_values(image, &resource), ..ConfigEdit::creating(resource, values) }
    }

    /// The resource keeps the keys that are not named. Taking entries out of a list needs no further permission.
    pub(super) fn changing(image: &MetadataImage, resource: ConfigResource, changes: &[ConfigChange]) -> ConfigEdit {
        let mut named = BTreeMap::<_, Vec<_>>::new();
        for change in changes {
            let value = match change.operation {
                ConfigOperation::Set | ConfigOperation::Append => change.value.clone(),
                ConfigOperation::Delete => None,
                ConfigOperation::Subtract => continue,
            };
            named.entry(change.name.clone()).or_default().push(value);
        }
        ConfigEdit { stored: stored_values(image, &resource), resource, named, keeps_other_keys: true }
    }

    /// The key's value now.
    pub(super) fn stored(&self, key: &str) -> Option<&str> {
        self.stored.get(key).map(String::as_str)
    }

    /// The values that the key may have afterwards: one, unless the request names it twice.
    pub(super) fn outcomes(&self, key: &str) -> Vec<Option<&str>> {
        match self.named.get(key) {
            Some(values) => values.iter().map(Option::as_deref).collect(),
            None if self.keeps_other_keys => vec![self.stored(key)],
            None => vec![None],
        }
    }

    /// The outcomes that differ from the stored value. Writing that again needs no permission, as tools do it unasked.
    pub(super) fn changes(&self, key: &str) -> impl Iterator<Item = Option<&str>> + use<'_> {
        let stored = self.stored(key);
        self.outcomes(key).into_iter().filter(move |value| *value != stored)
    }

    /// The keys with this prefix and their values, before and afterwards.
    pub(super) fn with_prefix(&self, prefix: &str) -> [BTreeMap<String, String>; 2] {
        let mut before = self.stored.clone();
        before.retain(|key, _| key.starts_with(prefix));

        let mut after = if self.keeps_other_keys { before.clone() } else { BTreeMap::new() };
        for (key, values) in self.named.iter().filter(|(key, _)| key.starts_with(prefix)) {
            match values.last() {
                Some(Some(value)) => after.insert(key.clone(), value.clone()),
                _ => after.remove(key),
            };
        }
        [before, after]
    }
}

fn stored_values(image: &MetadataImage, resource: &ConfigResource) -> BTreeMap<String, String> {
    image.configs().get(resource).map(|own| BTreeMap::clone(own)).unwrap_or_default()
}
