//! DescribeConfigs: every key with its value, where the value comes from, and what else would give it one.

use std::collections::{BTreeMap, BTreeSet};

use super::canonical::canonical;
use super::delivery::group_default;
use super::effective::topic_value;
use super::key::{ConfigKey, ConfigSource, ConfigType, Scope};
use super::replication::{
    FACTOR_KEY, MIN_ISR_KEY, default_replication_factor, unset_min_insync_replicas, unset_replication_factor,
};
use super::resolve::{Found, OWN, StaticConfig, broker_synonyms, layers};
use super::{broker_keys, client_metrics_keys, group_keys, topic_keys};
use crate::image::{ConfigResource, ConfigResourceType, MetadataImage};

/// Broker keys outside of Kafka's table: it knows no default for them, and lists them only while they are set.
const LISTED_ONLY_IF_SET: [&str; 4] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    SUPER_USERS,
];
/// Sensitive, as in Kafka: it names the accounts that are worth attacking.
const SUPER_USERS: &str = "super.users";

/// One key of a resource as DescribeConfigs answers it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigEntry {
    /// The key.
    pub name: String,
    /// Its effective value; None if it has none or is sensitive.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Whether it may not be changed while the broker runs.
    pub read_only: bool,
    /// Whether its value is never shown.
    pub sensitive: bool,
    /// The type of its value.
    pub kind: ConfigType,
    /// What it does, in one sentence.
    pub doc: &'static str,
    /// Every value that is set for it, the strongest first.
    pub synonyms: Vec<ConfigSynonym>,
}

/// A value that is set for a key, under its own name or another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigSynonym {
    /// The key under which it is set.
    pub name: String,
    /// The value; None if it is sensitive.
    pub value: Option<String>,
    /// Where it is set.
    pub source: ConfigSource,
}

/// Every key of a topic. If its partitions differ, the default `min.insync.replicas` is the one that holds for all.
pub fn describe_topic(image: &MetadataImage, config: &StaticConfig, topic: &str) -> Vec<ConfigEntry> {
    let none = BTreeMap::new();
    let own = image.configs().get(&ConfigResource::topic(topic)).map_or(&none, |own| own);
    describe_topic_values(image, config, own, image.topic(topic).and_then(|topic| topic.lowest_replication_factor()))
}

/// Every key of a topic that has these values of its own, and this replication factor or the default one.
pub fn describe_topic_values(
    image: &MetadataImage,
    config: &StaticConfig,
    own: &BTreeMap<String, String>,
    replication_factor: Option<usize>,
) -> Vec<ConfigEntry> {
    let mut entries = Vec::new();
    for key in topic_keys() {
        // Kafka's tools show Kafka's public keys, and the others where they are set.
        if (key.internal || key.name.starts_with("hanzo.")) && !own.contains_key(key.name) {
            continue;
        }
        let mut synonyms = Vec::new();
        if let Some(value) = own.get(key.name) {
            synonyms.push(synonym(key, key.name, &canonical(key, value), ConfigSource::DynamicTopic));
        }
        synonyms.extend(found_synonyms(key, layers(image, config, key.name, key.synonyms)));
        let value = topic_value(image, config, own, key);
        entries.push(entry(key, key.name, value.map(|value| canonical(key, &value)), false, synonyms));
    }
    apply_replication_defaults(image, config, replication_factor, &mut entries);
    entries
}

/// Replaces the table's defaults by those that follow the number of brokers and replicas.
fn apply_replication_defaults(
    image: &MetadataImage,
    config: &StaticConfig,
    replication_factor: Option<usize>,
    entries: &mut [ConfigEntry],
) {
    let default_factor = || usize::try_from(default_replication_factor(image, config)).unwrap_or(1);
    for entry in entries {
        let default = match entry.name.as_str() {
            FACTOR_KEY => unset_replication_factor(image),
            MIN_ISR_KEY => unset_min_insync_replicas(image, replication_factor.unwrap_or_else(default_factor)),
            _ => continue,
        };

        if entry.source == ConfigSource::Default {
            entry.value = Some(default.to_string());
        }
        for synonym in entry.synonyms.iter_mut().filter(|synonym| synonym.source == ConfigSource::Default) {
            synonym.value = Some(default.to_string());
        }
    }
}

/// Every key of the broker whose configuration this is that the broker knows or was given. Kafka's
/// internal keys are shown only if they are set.
pub fn describe_broker(image: &MetadataImage, config: &StaticConfig) -> Vec<ConfigEntry> {
    let mut entries = Vec::new();
    for key in broker_keys() {
        let has_no_default = LISTED_ONLY_IF_SET.contains(&key.name);
        let mut found: Vec<Found<'_>> = layers(image, config, key.name, broker_synonyms(key)).collect();
        found.retain(|found| !has_no_default || found.source != ConfigSource::Default);
        if (key.internal || has_no_default) && found.iter().all(|found| found.source == ConfigSource::Default) {
            continue;
        }
        let value = match key.name {
            "broker.id" | "node.id" => Some(config.node_id().to_string()),
            // Another unit's key does not give this key a value of its own: Kafka shows it as null.
            name => found.iter().find(|found| found.name == name).map(|found| canonical(key, found.value)),
        };
        let key = &ConfigKey { kind: if key.name == SUPER_USERS { ConfigType::Password } else { key.kind }, ..*key };
        entries.push(entry(key, key.name, value, key.live_scope() == Scope::ReadOnly, found_synonyms(key, found)));
    }
    apply_replication_defaults(image, config, None, &mut entries);
    describe_unlisted(image, config, &mut entries);
    entries
}

/// What is set for every broker: the keys that have a value there, and no others.
pub fn describe_default_broker(image: &MetadataImage) -> Vec<ConfigEntry> {
    let mut entries = Vec::new();
    for (name, value) in image.configs().get(&ConfigResource::default_broker()).into_iter().flat_map(|keys| keys.iter())
    {
        let row = super::broker_key(name).copied().unwrap_or(unknown_row());
        let synonyms = vec![synonym(&row, name, value, ConfigSource::DynamicDefaultBroker)];
        entries.push(entry(&row, name, Some(value.clone()), false, synonyms));
    }
    entries
}

/// Keys that were given but have no row: those of one listener, and those that nobody knows. The
/// latter are sensitive, because nobody knows what they hold.
fn describe_unlisted(image: &MetadataImage, config: &StaticConfig, entries: &mut Vec<ConfigEntry>) {
    let own = image.configs().get(&ConfigResource::broker(config.node_id()));
    let all = image.configs().get(&ConfigResource::default_broker());
    let dynamic = own.into_iter().chain(all).flat_map(|keys| keys.keys().map(String::as_str));
    let names: BTreeSet<&str> = config.iter().map(|(name, _)| name).chain(dynamic).collect();
    for name in names {
        if broker_keys().binary_search_by(|key| key.name.cmp(name)).is_ok() {
            continue;
        }
        let mut row = super::broker_key(name).copied().unwrap_or(unknown_row());
        if name.starts_with("hanzo.") {
            row.kind = ConfigType::String;
        }
        let found: Vec<Found<'_>> = layers(image, config, name, OWN).collect();
        let value = found.first().map(|found| found.value.to_owned());
        let read_only = row.live_scope() == Scope::ReadOnly;
        entries.push(entry(&row, name, value, read_only, found_synonyms(&row, found)));
    }
}

fn unknown_row() -> ConfigKey {
    super::key::unset("", ConfigType::Password)
}

/// Every key of a group. Kafka's internal keys are shown only if they are set.
pub fn describe_group(image: &MetadataImage, config: &StaticConfig, group: &str) -> Vec<ConfigEntry> {
    let own = image.configs().get(&ConfigResource::group(group));
    let mut entries = Vec::new();
    for key in group_keys() {
        let mut synonyms = Vec::new();
        if let Some(value) = own.and_then(|own| own.get(key.name)) {
            synonyms.push(synonym(key, key.name, &canonical(key, value), ConfigSource::Group));
        }
        let found: Vec<Found<'_>> = layers(image, config, key.name, key.synonyms).collect();
        let inherited = found.first().map(|found| found.value.to_owned());
        synonyms.extend(found_synonyms(key, found));
        let default = group_default(image, config, group, key);
        if let (true, Some(default)) = (key.synonyms.is_empty(), default) {
            synonyms.push(synonym(key, key.name, default, ConfigSource::Default));
        }
        if key.internal && synonyms.iter().all(|synonym| synonym.source == ConfigSource::Default) {
            continue;
        }
        let stored = own.and_then(|own| own.get(key.name)).cloned();
        let value = stored.or(inherited).or_else(|| default.map(str::to_owned));
        entries.push(entry(key, key.name, value.map(|value| canonical(key, &value)), false, synonyms));
    }
    entries
}

/// Every key of a client metrics subscription; none if there is no such subscription.
pub fn describe_client_metrics(image: &MetadataImage, name: &str) -> Vec<ConfigEntry> {
    let resource = ConfigResource { kind: ConfigResourceType::ClientMetrics, name: name.to_owned() };
    let Some(own) = image.configs().get(&resource) else {
        return Vec::new();
    };
    let mut entries = Vec::new();
    for key in client_metrics_keys() {
        let stored = own.get(key.name);
        let synonyms = stored.map(|value| synonym(key, key.name, value, ConfigSource::ClientMetrics));
        let value = stored.cloned().or_else(|| key.default.map(str::to_owned));
        entries.push(entry(key, key.name, value, false, synonyms.into_iter().collect()));
    }
    entries
}

fn found_synonyms<'a>(key: &ConfigKey, found: impl IntoIterator<Item = Found<'a>>) -> Vec<ConfigSynonym> {
    found.into_iter().map(|found| synonym(key, found.name, found.value, found.source)).collect()
}

fn synonym(key: &ConfigKey, name: &str, value: &str, source: ConfigSource) -> ConfigSynonym {
    let value = (!key.is_sensitive()).then(|| value.to_owned());
    ConfigSynonym { name: name.to_owned(), value, source }
}

fn entry(
    key: &ConfigKey,
    name: &str,
    value: Option<String>,
    read_only: bool,
    synonyms: Vec<ConfigSynonym>,
) -> ConfigEntry {
    ConfigEntry {
        name: name.to_owned(),
        value: value.filter(|_| !key.is_sensitive()),
        source: synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source),
        read_only,
        sensitive: key.is_sensitive(),
        kind: key.kind,
        doc: key.doc,
        synonyms,
    }
}
