//! Kafka's replication throttle (KIP-73): the topics list the throttled replicas, and the brokers have the rates.

use std::collections::{BTreeMap, BTreeSet};

use stream_catalog::parse_size;
use stream_client::{ConfigChange, ConfigOperation, ConfigResource};

/// A topic's keys, for the leader's side and the follower's.
pub const REPLICAS_KEYS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
/// A broker's keys, likewise.
pub const RATE_KEYS: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

/// The replicas that a reassignment copies from and to.
#[derive(Debug, Default)]
pub struct ThrottledReplicas {
    /// `partition:broker`, in the order of [`REPLICAS_KEYS`].
    topics: BTreeMap<String, [Vec<String>; 2]>,
    brokers: BTreeSet<i32>,
}

impl ThrottledReplicas {
    /// Adds a partition, unless it gets no new replica.
    pub fn add(&mut self, topic: &str, partition: i32, current: &[i32], target: &[i32]) {
        let new: Vec<i32> = target.iter().copied().filter(|broker| !current.contains(broker)).collect();
        if new.is_empty() {
            return;
        }
        for (list, brokers) in self.topics.entry(topic.to_owned()).or_default().iter_mut().zip([current, &new]) {
            list.extend(brokers.iter().map(|broker| format!("{partition}:{broker}")));
            self.brokers.extend(brokers);
        }
    }

    /// The configuration that limits the copying to `rate` bytes per second and broker.
    pub fn changes(&self, rate: i64) -> Vec<(ConfigResource, [ConfigChange; 2])> {
        let topics = self.topics.iter().map(|(topic, lists)| {
            (ConfigResource::topic(topic), [0, 1].map(|side| set(REPLICAS_KEYS[side], lists[side].join(","))))
        });
        let rates = |id: &i32| (ConfigResource::broker(*id), RATE_KEYS.map(|key| set(key, rate.to_string())));
        topics.chain(self.brokers.iter().map(rates)).collect()
    }
}

/// The change that sets a key.
pub fn set(key: &str, value: String) -> ConfigChange {
    ConfigChange { name: key.to_owned(), operation: ConfigOperation::Set, value: Some(value) }
}

/// Reads bytes per second: `50000000`, `50MB` or `50MB/s`.
///
/// # Errors
/// If it is no positive size.
pub fn parse_rate(text: &str) -> Result<i64, String> {
    let size = text.trim().trim_end_matches("/s");
    let rate = size.parse().ok().or_else(|| parse_size(size)).filter(|rate| *rate > 0);
    rate.ok_or_else(|| "write a positive number of bytes per second, such as 50MB".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_replicas_are_copied_from_and_new_ones_to() {
        let mut replicas = ThrottledReplicas::default();
        replicas.add("t", 0, &[1, 2], &[2, 3]);
        replicas.add("t", 1, &[2, 3], &[3, 2]);
        assert_eq!(replicas.topics["t"], [vec!["0:1", "0:2"], vec!["0:3"]]);
        assert_eq!(replicas.brokers, BTreeSet::from([1, 2, 3]));
    }
}
