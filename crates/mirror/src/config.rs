//! Which topic configuration is copied: effective values, because the defaults of the two clusters differ.

use std::collections::BTreeMap;

use stream_metadata::commands::ConfigValue;
use stream_metadata::config_def::{StaticConfig, describe_topic_values, normalize, topic_key, validate_value};
use stream_metadata::image::{SCHEMAS_TOPIC, is_local_topic_key};
use stream_metadata::{ConfigResource, MetadataImage};

/// Before Kafka 4.0, it limited timestamps in both directions.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";

/// How a topic's configuration follows the source's.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConfigCopy {
    /// `None` removes a key.
    pub changes: Vec<ConfigValue>,
    /// What is not copied, and why.
    pub skipped: Vec<String>,
}

/// This cluster's effective values for a topic without any of its own.
pub fn defaults(image: &MetadataImage, config: &StaticConfig) -> BTreeMap<String, String> {
    let entries = describe_topic_values(image, config, &BTreeMap::new(), None);
    entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?))).collect()
}

/// Compares a topic, which need not exist here, with its effective values in the source.
pub fn compare(
    image: &MetadataImage,
    defaults: &BTreeMap<String, String>,
    topic: &str,
    mut source: BTreeMap<String, String>,
) -> ConfigCopy {
    for (key, value) in &mut source {
        *value = normalize(topic_key(key), value).into_owned();
    }
    if let Some(limit) = source.remove(TIMESTAMP_DIFFERENCE) {
        for key in ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"] {
            if source.get(key).is_none_or(|value| value.parse() == Ok(i64::MAX)) {
                source.insert(key.to_owned(), limit.clone());
            }
        }
    }
    let (resource, mut copy) = (ConfigResource::topic(topic), ConfigCopy::default());
    let copied_keys = image.topic(topic).and_then(|topic| image.mirror(topic.id)).map_or(&[][..], |it| &it.copied_keys);
    for (key, value) in &source {
        let default = defaults.get(key).map(String::as_str);
        let is_equal = image.configs().value(&resource, key).or(default) == Some(value);
        let is_tracked = !key.starts_with("hanzo.") || copied_keys.contains(key);
        match obstacle(topic, key, value) {
            Some(reason) if !is_equal => copy.skipped.push(format!("{key}={value} ({reason})")),
            None if !is_equal || !is_tracked => {
                copy.changes.push((key.clone(), (default != Some(value)).then(|| value.clone())))
            }
            _ => {}
        }
    }
    copy.changes.extend(copied_keys.iter().filter(|key| !source.contains_key(*key)).map(|key| (key.clone(), None)));
    copy
}

fn obstacle(topic: &str, key: &str, value: &str) -> Option<&'static str> {
    match topic_key(key) {
        _ if is_local_topic_key(key) => Some("each cluster sets it for itself"),
        None => Some("unknown here"),
        Some(row) if validate_value(row, value).is_err() => Some("invalid here"),
        Some(_) if (topic, key) == (SCHEMAS_TOPIC, "cleanup.policy") && value != "compact" => {
            Some("it would delete schemas")
        }
        Some(_) => None,
    }
}
