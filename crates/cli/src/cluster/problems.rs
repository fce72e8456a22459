//! What is wrong with a cluster, each thing by its name.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use stream_client::{
    Client, ClientError, ConfigResource, DescribedCluster, LogDir, Partition, Quorum, QuorumReplica, Topic,
};
use stream_types::ErrorCode;

use super::partitions;
use super::quorum::why_leaderless;
use crate::error::short_reason;
use crate::output::bytes;

/// One cause that an operator has to look after.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Problem {
    /// For scripts: what kind of thing it is.
    pub(super) kind: String,
    /// The broker, partition, directory or group.
    pub(super) name: String,
    /// For people, in one line.
    pub(super) message: String,
    pub(super) explains: Explains,
    /// The partitions that it affects.
    pub(super) partitions: BTreeSet<String>,
    /// A line for each unhealthy state that these are in.
    pub(super) effects: Vec<String>,
    /// Whether one of these is offline or under min ISR.
    pub(super) stops_partitions: bool,
}

/// Which missing replicas a problem accounts for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Explains {
    Nothing,
    /// All of this broker.
    Broker(i32),
    /// Those of this broker that the metadata lists as offline.
    OfflineReplicas(i32),
}

impl Explains {
    pub(super) fn replica_of(self, partition: &Partition) -> Option<i32> {
        match self {
            Explains::Nothing => None,
            Explains::Broker(id) => Some(id),
            Explains::OfflineReplicas(id) => partition.offline.contains(&id).then_some(id),
        }
    }
}

impl Problem {
    pub(super) fn new(kind: &str, name: String, message: String) -> Problem {
        let (partitions, effects) = (BTreeSet::new(), Vec::new());
        Problem {
            kind: kind.to_owned(),
            name,
            message,
            explains: Explains::Nothing,
            partitions,
            effects,
            stops_partitions: false,
        }
    }

    pub(super) fn as_json(&self) -> Value {
        json!({"kind": self.kind, "name": self.name, "message": self.message, "partitions": self.partitions})
    }
}

/// The kind of a partition without a leader.
pub(super) const OFFLINE_PARTITION: &str = "offline-partition";
/// The kind of a fenced broker.
pub(super) const BROKER_DOWN: &str = "broker-down";

/// How long a voter may say nothing to the leader of the quorum, which it hears many times a second.
const SILENCE_MAX_MS: i64 = 10_000;

/// A broker is down or is not reached, nobody serves, nobody leads the quorum, or one of its voters is away.
pub(super) fn of_nodes(
    cluster: &DescribedCluster,
    topics: &[Topic],
    unreached: &BTreeMap<i32, String>,
    quorum: &Result<Quorum, ClientError>,
) -> Vec<Problem> {
    let down = |id: &i32| {
        let message = format!("broker {id} is down or unreachable: the controller has fenced it");
        Problem { explains: Explains::Broker(*id), ..Problem::new(BROKER_DOWN, id.to_string(), message) }
    };
    // First, because nobody else repairs anything then.
    let mut problems: Vec<Problem> = leaderless(quorum).into_iter().collect();
    problems.extend(cluster.fenced.iter().map(down));
    problems.extend(unreached.iter().map(|(id, reason)| {
        let led = topics.iter().flat_map(|topic| &topic.partitions).filter(|partition| partition.leader == *id).count();
        let leads = if led == 0 { String::new() } else { format!(", which leads {},", partitions(led)) };
        let message = format!("broker {id}{leads} is unreachable: {reason}");
        Problem { explains: Explains::Broker(*id), ..Problem::new("broker-not-reached", id.to_string(), message) }
    }));
    if cluster.brokers.is_empty() {
        let message = "no broker is available".to_owned();
        problems.push(Problem::new("no-broker", String::new(), message));
    }
    let Ok(quorum) = quorum else { return problems };
    let newest = quorum.voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or(-1);
    let is_told = |voter: &QuorumReplica| cluster.fenced.contains(&voter.id) || unreached.contains_key(&voter.id);
    for voter in quorum.voters.iter().filter(|voter| !is_told(voter)) {
        let id = voter.id;
        let mut members = quorum.voters.iter().chain(&quorum.observers);
        if members.any(|other| other.id == id && other.directory_id != voter.directory_id) {
            let message = format!(
                "node {id} has a new or restored disk and no vote in the metadata quorum yet: stop no other voter"
            );
            problems.push(Problem::new("voter-without-vote", id.to_string(), message));
        } else if newest - voter.last_fetch_timestamp > SILENCE_MAX_MS {
            let message = format!("node {id} of the metadata quorum does not respond");
            problems.push(Problem::new("silent-voter", id.to_string(), message));
        }
    }
    // Both disks of a node are voters while one replaces the other.
    problems.dedup();
    problems
}

fn leaderless(quorum: &Result<Quorum, ClientError>) -> Option<Problem> {
    let reason = match quorum {
        Ok(quorum) if quorum.leader_id < 0 => format!("the quorum has {}", why_leaderless(quorum)),
        Err(error) if error.code() == Some(ErrorCode::NotLeaderOrFollower) => "the quorum has no leader".to_owned(),
        _ => return None,
    };
    let message = format!("topics, users and configurations cannot be changed, because {reason}");
    Some(Problem::new("no-quorum-leader", String::new(), message))
}

/// The size of each partition's log in both tiers (bytes).
pub(crate) type Sizes = BTreeMap<(String, i32), i64>;

pub(crate) fn add_sizes(dirs: &[LogDir], sizes: &mut Sizes) {
    for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
        let size = sizes.entry((replica.topic.clone(), replica.partition)).or_default();
        *size = replica.total_bytes.max(*size);
    }
}

/// What a broker says of its log directories.
#[derive(Debug)]
pub(super) struct LogDirs {
    /// Those that failed or are full.
    pub(super) problems: Vec<Problem>,
    pub(super) sizes: Sizes,
    /// Whether it is Hanzo Stream, if its configuration may be read.
    pub(super) is_hanzo: Option<bool>,
}

pub(super) async fn of_log_dirs(client: &Client, broker: i32) -> Result<LogDirs, ClientError> {
    let dirs = client.describe_log_dirs(broker).await?;
    let resource = ConfigResource::broker(broker);
    // Other brokers keep no reserve, and not everybody may ask for it.
    let configs = client.describe_configs(&resource, false).await.unwrap_or_default();
    let is_hanzo = (!configs.is_empty()).then(|| configs.iter().any(|config| config.name.starts_with("hanzo.")));
    let reserve = configs.into_iter().find(|config| config.name == "hanzo.disk.reserve.bytes");
    let reserve = reserve.and_then(|config| config.value?.parse().ok()).unwrap_or(0);
    let mut sizes = Sizes::new();
    add_sizes(&dirs, &mut sizes);
    Ok(LogDirs { problems: dirs.iter().filter_map(|dir| of_log_dir(broker, dir, reserve)).collect(), sizes, is_hanzo })
}

pub(super) fn of_log_dir(broker: i32, dir: &LogDir, reserve: i64) -> Option<Problem> {
    let name = dir.path.clone();
    if let Err(error) = ClientError::check("", dir.error_code, None) {
        let reason = short_reason(&error);
        let message =
            format!("log directory {name} of broker {broker} failed or is missing: {reason}; see the broker's log");
        return Some(Problem {
            explains: Explains::OfflineReplicas(broker),
            ..Problem::new("failed-log-directory", name, message)
        });
    }
    // -1: the broker does not tell.
    if dir.usable_bytes < 0 || dir.usable_bytes > reserve {
        return None;
    }
    let (free, reserve) = (bytes(dir.usable_bytes), bytes(reserve));
    let message = format!(
        "log directory {name} of broker {broker} is full, and records are rejected: {free} are free, {reserve} are \
         kept in reserve"
    );
    let partitions = dir.replicas.iter().map(|replica| format!("{}-{}", replica.topic, replica.partition)).collect();
    Some(Problem { partitions, ..Problem::new("full-log-directory", name, message) })
}

#[cfg(test)]
mod tests {
    use stream_client::Broker;
    use stream_types::Uuid;

    use super::*;

    fn names(problems: &[Problem]) -> Vec<(&str, &str)> {
        problems.iter().map(|problem| (problem.kind.as_str(), problem.name.as_str())).collect()
    }

    #[test]
    fn what_is_not_reached_is_named_once() {
        let voter = |id, last_fetch_timestamp| QuorumReplica {
            id,
            directory_id: Uuid::ZERO,
            log_end_offset: -1,
            last_fetch_timestamp,
            last_caught_up_timestamp: -1,
        };
        let quorum = Quorum {
            leader_id: -1,
            leader_epoch: 1,
            high_watermark: 1,
            voters: vec![voter(1, 20_000), voter(2, -1), voter(3, -1), voter(4, -1)],
            observers: vec![],
            endpoints: Default::default(),
        };
        let broker = |id| Broker { id, host: "h".into(), port: id, rack: None };
        let cluster = DescribedCluster {
            cluster_id: "c".into(),
            controller_id: -1,
            brokers: vec![broker(1), broker(2)],
            fenced: vec![3],
            fenced_brokers: vec![broker(3)],
        };
        let unreached = BTreeMap::from([(2, "connection refused".to_owned())]);
        let problems = of_nodes(&cluster, &[], &unreached, &Ok(quorum));
        assert_eq!(
            names(&problems),
            [("no-quorum-leader", ""), ("broker-down", "3"), ("broker-not-reached", "2"), ("silent-voter", "4")]
        );
        assert!(problems[0].message.ends_with("only node 1 responds, and 3 of 4 voters are needed; start nodes 2,3,4"));
    }

    #[test]
    fn directories_that_take_no_records_are_named() {
        let dir = |path: &str, error_code, usable_bytes| LogDir {
            path: path.into(),
            error_code,
            total_bytes: 1000,
            usable_bytes,
            replicas: Vec::new(),
        };
        let dirs = [dir("/a", 0, 101), dir("/b", 0, 100), dir("/c", 56, -1), dir("/d", 0, -1)];
        let problems: Vec<Problem> = dirs.iter().filter_map(|dir| of_log_dir(1, dir, 100)).collect();
        assert_eq!(names(&problems), [("full-log-directory", "/b"), ("failed-log-directory", "/c")]);
    }
}
