//! Dynamic configuration: what AlterConfigs stored, by resource.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// What a configuration belongs to (`org.apache.kafka.common.config.ConfigResource.Type`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[repr(i8)]
pub enum ConfigResourceType {
    /// A topic by name.
    Topic = 2,
    /// A broker by id, or every broker: the empty name.
    Broker = 4,
    /// The log levels of a broker.
    BrokerLogger = 8,
    /// A client metrics subscription by name (KIP-714).
    ClientMetrics = 16,
    /// A group by id (KIP-848).
    Group = 32,
}

impl ConfigResourceType {
    /// The number that records and requests carry.
    pub fn code(self) -> i8 {
        self as i8
    }

    /// The type with this number.
    pub fn from_code(code: i8) -> Option<Self> {
        Some(match code {
            2 => ConfigResourceType::Topic,
            4 => ConfigResourceType::Broker,
            8 => ConfigResourceType::BrokerLogger,
            16 => ConfigResourceType::ClientMetrics,
            32 => ConfigResourceType::Group,
            _ => return None,
        })
    }
}

/// One thing that can be configured.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ConfigResource {
    /// What it is.
    pub kind: ConfigResourceType,
    /// Its name; empty for every broker.
    pub name: String,
}

impl ConfigResource {
    /// The topic with this name.
    pub fn topic(name: &str) -> Self {
        ConfigResource { kind: ConfigResourceType::Topic, name: name.to_owned() }
    }

    /// One broker's own configuration.
    pub fn broker(id: stream_types::NodeId) -> Self {
        ConfigResource { kind: ConfigResourceType::Broker, name: id.to_string() }
    }

    /// What holds for every broker that has no value of its own.
    pub fn default_broker() -> Self {
        ConfigResource { kind: ConfigResourceType::Broker, name: String::new() }
    }

    /// The group with this id.
    pub fn group(id: &str) -> Self {
        ConfigResource { kind: ConfigResourceType::Group, name: id.to_owned() }
    }
}

/// What is stored of some resources.
pub(super) type Part = BTreeMap<ConfigResource, Arc<BTreeMap<String, String>>>;

/// A change copies one part and shares the others: with 10,000 topics, copying all costs more than everything else about it.
const PARTS: usize = 256;

/// The stored keys and values of every resource that has any.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigsImage {
    /// Each resource is in the one that its hash says.
    parts: Vec<Arc<Part>>,
}

impl Default for ConfigsImage {
    fn default() -> ConfigsImage {
        ConfigsImage { parts: vec![Arc::default(); PARTS] }
    }
}

impl ConfigsImage {
    /// The stored keys and values of a resource, if it has any.
    pub fn get(&self, resource: &ConfigResource) -> Option<&Arc<BTreeMap<String, String>>> {
        self.parts[part_of(resource)].get(resource)
    }

    /// One stored value.
    pub fn value(&self, resource: &ConfigResource, key: &str) -> Option<&str> {
        self.get(resource)?.get(key).map(String::as_str)
    }

    /// Every resource that has stored values, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<BTreeMap<String, String>>)> {
        let mut all: Vec<_> = self.parts.iter().flat_map(|part| part.iter()).collect();
        all.sort_unstable_by_key(|(resource, _)| *resource);
        all.into_iter()
    }

    /// How many resources have stored values.
    pub(super) fn resource_count(&self) -> usize {
        self.parts.iter().map(|part| part.len()).sum()
    }

    pub(super) fn parts(&self) -> &[Arc<Part>] {
        &self.parts
    }

    fn part_mut(&mut self, resource: &ConfigResource) -> &mut Part {
        Arc::make_mut(&mut self.parts[part_of(resource)])
    }

    pub(super) fn set(&mut self, resource: ConfigResource, key: &str, value: Option<&str>) {
        let part = self.part_mut(&resource);
        match value {
            Some(value) => {
                let keys = part.entry(resource).or_default();
                Arc::make_mut(keys).insert(key.to_owned(), value.to_owned());
            }
            None => {
                let Some(keys) = part.get_mut(&resource) else {
                    return;
                };
                Arc::make_mut(keys).remove(key);
                if keys.is_empty() {
                    part.remove(&resource);
                }
            }
        }
    }

    pub(super) fn remove(&mut self, resource: &ConfigResource) {
        if self.get(resource).is_some() {
            self.part_mut(resource).remove(resource);
        }
    }
}

fn part_of(resource: &ConfigResource) -> usize {
    let mut hasher = DefaultHasher::new();
    resource.hash(&mut hasher);
    (hasher.finish() % PARTS as u64) as usize
}
