//! The sizes of tiered topics on their leaders' disks and in the object store, for `topics describe`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};
use stream_client::{Client, ConfigEntry, Topic};
use tokio::time::timeout;

use crate::output::{bytes, list};

/// A broker that has just died is still listed as a leader.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);

/// Of one topic.
#[derive(Debug, Default)]
pub(super) struct TierSizes {
    local_bytes: i64,
    remote_bytes: i64,
    total_bytes: i64,
    /// Partitions that the sums lack.
    missing: BTreeSet<i32>,
}

impl TierSizes {
    pub(super) fn text(&self) -> String {
        let [total, local, remote] = [self.total_bytes, self.local_bytes, self.remote_bytes].map(bytes);
        let text = format!("size {total}: {local} local, {remote} in the object store");
        if self.missing.is_empty() {
            return text;
        }
        let missing = list(&Vec::from_iter(self.missing.iter().copied()));
        format!("{text}; without partitions {missing} (sizes need a leader, and Describe on the cluster)")
    }

    pub(super) fn json(&self) -> Value {
        json!({
            "local_bytes": self.local_bytes,
            "remote_bytes": self.remote_bytes,
            "total_bytes": self.total_bytes,
            "missing_partitions": self.missing,
        })
    }
}

/// By topic name. Sends no request unless a topic is tiered.
pub(super) async fn tier_sizes(client: &Client, topics: &[(Topic, Vec<ConfigEntry>)]) -> BTreeMap<String, TierSizes> {
    let enables = |config: &ConfigEntry| {
        config.name == "remote.storage.enable"
            && config.value.as_deref().is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    let mut sizes = BTreeMap::<String, TierSizes>::new();
    let mut led = BTreeMap::<i32, BTreeSet<(&str, i32)>>::new();
    for (topic, _) in topics.iter().filter(|(_, configs)| configs.iter().any(enables)) {
        for partition in &topic.partitions {
            sizes.entry(topic.name.clone()).or_default().missing.insert(partition.index);
            led.entry(partition.leader).or_default().insert((&topic.name, partition.index));
        }
    }
    for (leader, partitions) in led.into_iter().filter(|(leader, _)| *leader >= 0) {
        let Ok(Ok(dirs)) = timeout(LEADER_WAIT_MAX, client.describe_log_dirs(leader)).await else { continue };
        for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
            if partitions.contains(&(replica.topic.as_str(), replica.partition))
                && let Some(sizes) = sizes.get_mut(&replica.topic)
                && sizes.missing.remove(&replica.partition)
            {
                sizes.local_bytes += replica.size_bytes;
                sizes.remote_bytes += replica.remote_bytes;
                sizes.total_bytes += replica.total_bytes;
            }
        }
    }
    sizes
}
