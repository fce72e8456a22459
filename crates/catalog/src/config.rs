//! `config`: Kafka's own keys of a topic or a group.

use std::collections::BTreeMap;

use stream_metadata::config_def::{ConfigKey, group_key, nearest_name, topic_key, validate_value};

use crate::error::CatalogError;
use crate::fields::{Fields, map, text};
use crate::units::plain_value;

/// The keys under `config` with values as Kafka wants them. `known` are those of `what` ("a topic").
pub(crate) fn config(
    fields: Fields<'_>,
    what: &str,
    known: &[ConfigKey],
) -> Result<BTreeMap<String, String>, CatalogError> {
    let mut config = BTreeMap::new();
    let entries = fields.node("config").map(|node| map(node, "config")).transpose()?.unwrap_or_default();
    for entry in entries {
        let Some(key) = known.iter().find(|key| key.name == entry.key) else {
            let hint = match nearest_name(&entry.key, known.iter().map(|key| key.name)) {
                Some(nearest) => format!("did you mean {nearest}?"),
                None => "docs/configuration.md lists them".to_owned(),
            };
            return Err(CatalogError::new(
                entry.at,
                format!("{:?} is not a configuration of {what}; {hint}", entry.key),
            ));
        };
        let value = plain_value(key.name, text(&entry.node, &entry.key)?);
        validate_value(key, &value).map_err(|problem| CatalogError::new(entry.node.at, problem))?;
        config.insert(entry.key.clone(), value);
    }
    Ok(config)
}

/// Whether `config` of a topic can have this: another release of Kafka may know more.
pub fn is_topic_setting(key: &str, value: &str) -> bool {
    topic_key(key).is_some_and(|key| validate_value(key, value).is_ok())
}

/// The value of a topic's key if neither the topic nor the broker sets it.
pub fn topic_default(key: &str) -> Option<&'static str> {
    topic_key(key)?.default
}

/// Whether `config` of a group can have this.
pub fn is_group_setting(key: &str, value: &str) -> bool {
    group_key(key).is_some_and(|key| validate_value(key, value).is_ok())
}
