//! What the planner needs to know of the brokers: their disks, their limits, and the sizes of the partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_client::{Broker, Client, ConfigResource, DescribedCluster, LogDir, Reassignment};
use tokio::task::JoinSet;

use super::drain::drained_brokers;
use super::planner::{BrokerFacts, Disk, PartitionSizes};
use crate::error::short_reason;

/// A broker that hangs must not keep its own drain from being planned.
const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(4);
/// A plan leaves one part in this many of each disk free. With less, the status calls it nearly full.
const KEPT_FREE_DIVISOR: i64 = 10;
/// Even then it may use one part in this many of the free space: small partitions do not fill a large disk.
const NEGLIGIBLE_DIVISOR: i64 = 100;

#[derive(Default)]
pub(super) struct Survey {
    pub(super) brokers: Vec<BrokerFacts>,
    pub(super) sizes: PartitionSizes,
    pub(super) notes: Vec<String>,
}

/// What one broker says of itself.
struct Response {
    dirs: Vec<LogDir>,
    /// Empty for a user who may not describe it: a reassignment does not need that permission.
    configs: BTreeMap<String, String>,
}

/// Asks the live brokers, all at once. `moving` are the reassignments in progress.
pub(super) async fn survey(client: &Client, cluster: &DescribedCluster, moving: &[Reassignment]) -> Survey {
    let drained = drained_brokers(client).await;

    let mut requests = JoinSet::new();
    for id in cluster.brokers.iter().map(|broker| broker.id) {
        let client = client.clone();
        requests.spawn(async move {
            let response = tokio::time::timeout(RESPONSE_WAIT_MAX, Box::pin(ask(&client, id))).await;
            (id, response.unwrap_or_else(|_| Err("it did not respond".to_owned())))
        });
    }
    let responses: BTreeMap<i32, Result<Response, String>> = requests.join_all().await.into_iter().collect();

    let mut survey = Survey::default();
    for dir in responses.values().flatten().flat_map(|response| &response.dirs) {
        for replica in &dir.replicas {
            let size = survey.sizes.entry(replica.topic.clone()).or_default().entry(replica.partition).or_default();
            *size = replica.size_bytes.max(*size);
        }
    }

    let listed = |broker: &Broker| BrokerFacts {
        id: broker.id,
        rack: broker.rack.clone(),
        is_drained: drained.contains(&broker.id),
        ..BrokerFacts::default()
    };
    survey
        .brokers
        .extend(cluster.fenced_brokers.iter().map(|broker| BrokerFacts { is_fenced: true, ..listed(broker) }));
    for broker in &cluster.brokers {
        let mut facts = listed(broker);
        match &responses[&broker.id] {
            Ok(response) => {
                facts.replicas_max = response.number("hanzo.replicas.max");
                facts.is_cordoned = response.configs.get("cordoned.log.dirs").is_some_and(|dirs| dirs.trim() == "*");
                facts.disk = response.disk(response.pending_bytes(broker.id, moving, &survey.sizes));
            }
            Err(why) => survey.notes.push(format!("the disks of broker {} are not considered: {why}", broker.id)),
        }
        survey.brokers.push(facts);
    }
    survey
}

async fn ask(client: &Client, broker: i32) -> Result<Response, String> {
    let dirs = client.describe_log_dirs(broker).await.map_err(|error| short_reason(&error))?;
    let entries = client.describe_configs(&ConfigResource::broker(broker), false).await.unwrap_or_default();
    let configs = entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?))).collect();
    Ok(Response { dirs, configs })
}

impl Response {
    fn number<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.configs.get(key)?.trim().parse().ok()
    }

    /// What the reassignments in progress have yet to copy to this broker.
    fn pending_bytes(&self, broker: i32, moving: &[Reassignment], sizes: &PartitionSizes) -> i64 {
        let replicas = self.dirs.iter().flat_map(|dir| &dir.replicas);
        let own: BTreeMap<_, _> = replicas.map(|one| ((one.topic.as_str(), one.partition), one.size_bytes)).collect();

        let pending = |moving: &Reassignment| {
            let full = sizes.get(&moving.topic)?.get(&moving.partition)?;
            Some(full - own.get(&(moving.topic.as_str(), moving.partition)).unwrap_or(&0))
        };
        moving.iter().filter(|moving| moving.adding.contains(&broker)).filter_map(pending).sum()
    }

    /// None if the broker does not tell the space of any directory.
    fn disk(&self, pending_bytes: i64) -> Option<Disk> {
        let reserves = ["hanzo.disk.reserve.bytes", "hanzo.disk.priority.headroom.bytes"];
        let reserved = reserves.iter().filter_map(|key| self.number(key)).fold(0, i64::saturating_add);

        // Directories on one file system report the same figures, and count once.
        let online = self.dirs.iter().filter(|dir| dir.error_code == 0 && dir.usable_bytes >= 0);
        let volumes: BTreeSet<(i64, i64)> = online.map(|dir| (dir.total_bytes, dir.usable_bytes)).collect();

        let free = |(_, usable): &(i64, i64)| usable.saturating_sub(reserved).max(0);
        let room = |volume @ (total, usable): &(i64, i64)| {
            (usable - total / KEPT_FREE_DIVISOR).clamp(free(volume) / NEGLIGIBLE_DIVISOR, free(volume))
        };
        Some(Disk {
            partition_bytes_max: volumes.iter().map(room).max()?,
            free_bytes: volumes.iter().map(free).fold(0, i64::saturating_add) - pending_bytes,
            room_bytes: volumes.iter().map(room).fold(0, i64::saturating_add) - pending_bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenth_of_each_file_system_stays_free() {
        let dir = |error_code, total_bytes, usable_bytes| LogDir {
            path: String::new(),
            error_code,
            total_bytes,
            usable_bytes,
            replicas: Vec::new(),
        };
        let dirs = vec![dir(0, 1000, 600), dir(0, 1000, 600), dir(0, 2000, 300), dir(0, 500, 40), dir(56, -1, -1)];
        let configs = BTreeMap::from([("hanzo.disk.reserve.bytes".to_owned(), "20".to_owned())]);

        let disk = Response { dirs, configs }.disk(50).expect("it tells its space");
        assert_eq!((disk.free_bytes, disk.room_bytes, disk.partition_bytes_max), (830, 550, 500));

        let nearly_full = Response { dirs: vec![dir(0, 100_000, 5000)], configs: BTreeMap::new() };
        assert_eq!(nearly_full.disk(0).map(|disk| disk.room_bytes), Some(50));
        assert!(Response { dirs: vec![dir(0, -1, -1)], configs: BTreeMap::new() }.disk(0).is_none());
    }
}
