//! Plans of `kafka-reassign-partitions`: read, made, and written as Kafka's JSON.

use std::path::Path;

use serde_json::Value;
use stream_admin::reassign;
use stream_client::{Broker, LogDir, Topic};

use crate::kafka_tools::error::ToolError;
use crate::kafka_tools::json_file;

/// The name of whichever directory the broker takes.
pub(super) const ANY_DIR: &str = "any";

/// Where a partition is, or is to be.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Replicas {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) replicas: Vec<i32>,
    /// The directory of each replica, or `any`.
    pub(super) dirs: Vec<String>,
}

/// The partitions of a plan, in their order.
pub(super) fn read_partitions(path: &Path) -> Result<Vec<Replicas>, ToolError> {
    json_file::read(path, partitions)
}

fn partitions(json: &Value) -> Result<Vec<Replicas>, String> {
    let mut partitions = Vec::new();
    for entry in json_file::list(json, "partitions")? {
        let (topic, partition) = json_file::topic_and_partition(entry)?;
        let replicas = json_file::list(entry, "replicas")?.iter().map(|id| json_file::integer("replica", id));
        let replicas = replicas.collect::<Result<Vec<i32>, _>>()?;
        let dirs = match entry.get("log_dirs") {
            None => vec![ANY_DIR.to_owned(); replicas.len()],
            Some(_) => {
                let dirs = json_file::list(entry, "log_dirs")?.iter().map(|dir| dir.as_str().map(str::to_owned));
                dirs.collect::<Option<Vec<String>>>().ok_or("a log directory that is no text")?
            }
        };
        if dirs.len() != replicas.len() {
            return Err(format!(
                "Size of replicas list {} is different from size of log dirs list {} for partition {topic}-{partition}",
                replicas.len(),
                dirs.len()
            ));
        }
        partitions.push(Replicas { topic, partition, replicas, dirs });
    }
    partitions.sort();
    if partitions.is_empty() {
        return Err("Partition reassignment list cannot be empty".to_owned());
    }
    let repeated = partitions.windows(2).find_map(|pair| match pair {
        [one, next] if (&one.topic, one.partition) == (&next.topic, next.partition) => Some(one),
        _ => None,
    });
    match repeated {
        Some(one) => {
            Err(format!("Partition reassignment contains duplicate topic partitions: {}-{}", one.topic, one.partition))
        }
        None => Ok(partitions),
    }
}

/// The topics that are to move.
pub(super) fn read_topics(path: &Path) -> Result<Vec<String>, ToolError> {
    json_file::read(path, |json| {
        let name = |entry: &Value| entry.get("topic").and_then(Value::as_str).map(str::to_owned);
        let names: Option<Vec<String>> = json_file::list(json, "topics")?.iter().map(name).collect();
        let mut names = names.ok_or("an entry has no topic")?;
        names.sort();
        names.dedup();
        Ok(names)
    })
}

/// Where the partitions of topics are.
pub(super) fn current(topics: &[Topic]) -> Vec<Replicas> {
    let mut current = Vec::new();
    for topic in topics {
        current.extend(topic.partitions.iter().map(|partition| Replicas {
            topic: topic.name.clone(),
            partition: partition.index,
            replicas: partition.replicas.clone(),
            dirs: vec![ANY_DIR.to_owned(); partition.replicas.len()],
        }));
    }
    current.sort();
    current
}

/// Notes which partitions are in a directory of a broker.
pub(super) fn set_dir(current: &mut [Replicas], broker: i32, dir: &LogDir) {
    for replica in dir.replicas.iter().filter(|replica| !replica.is_future) {
        let found = current.iter_mut().find(|one| one.topic == replica.topic && one.partition == replica.partition);
        let Some(found) = found else { continue };
        let place = found.replicas.iter().position(|replica| *replica == broker);
        if let Some(own) = place.and_then(|place| found.dirs.get_mut(place)) {
            own.clone_from(&dir.path);
        }
    }
}

/// Every partition of the topics, spread over these brokers as `cluster reassign --spread` would.
pub(super) fn spread(topics: &[Topic], brokers: &[Broker]) -> Result<Vec<Replicas>, ToolError> {
    let mut proposed = current(topics);
    let wanted = proposed.iter().map(|one| one.replicas.len()).max().unwrap_or(0);
    if wanted > brokers.len() {
        return Err(ToolError::Failed(format!(
            "Unable to replicate the partition {wanted} time(s): The target replication factor of {wanted} cannot be reached because only {} broker(s) are registered.",
            brokers.len()
        )));
    }

    for moved in reassign::propose(topics, brokers).map_err(|error| ToolError::Failed(error.to_string()))? {
        let at = proposed.binary_search_by(|one| (&one.topic, one.partition).cmp(&(&moved.topic, moved.partition)));
        proposed[at.expect("only these partitions were planned")].replicas = moved.to;
    }
    Ok(proposed)
}

/// A plan as one line, its keys in Kafka's order.
pub(super) fn as_json(plan: &[Replicas]) -> String {
    let one = |one: &Replicas| {
        format!(
            "{{\"topic\":{},\"partition\":{},\"replicas\":{},\"log_dirs\":{}}}",
            Value::from(one.topic.as_str()),
            one.partition,
            Value::from(one.replicas.clone()),
            Value::from(one.dirs.clone()),
        )
    };
    let partitions: Vec<String> = plan.iter().map(one).collect();
    format!("{{\"version\":1,\"partitions\":[{}]}}", partitions.join(","))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use stream_client::Partition;
    use stream_types::Uuid;

    use super::*;

    #[test]
    fn a_plan_is_read_as_it_is_written() {
        let partition = |index| Partition {
            index,
            leader: 1,
            leader_epoch: 0,
            replicas: vec![1, 2],
            isr: vec![1],
            offline: vec![],
        };
        let topic = Topic {
            name: "t".into(),
            id: Uuid::ZERO,
            is_internal: false,
            error_code: 0,
            partitions: vec![partition(0), partition(1), partition(2)],
        };
        let broker = |(id, rack): (i32, &str)| Broker { id, host: String::new(), port: 0, rack: Some(rack.to_owned()) };
        let brokers = [(1, "a"), (2, "a"), (3, "b")].map(broker);
        let plan = spread(std::slice::from_ref(&topic), &brokers).expect("enough brokers");
        let replicas: Vec<Vec<i32>> = plan.iter().map(|one| one.replicas.clone()).collect();
        assert!(replicas.iter().all(|replicas| replicas.contains(&3)), "each is in both racks: {replicas:?}");
        assert_eq!(replicas.iter().map(|replicas| replicas[0]).collect::<std::collections::BTreeSet<_>>().len(), 3);
        let written: Value = serde_json::from_str(&as_json(&plan)).expect("JSON");
        assert_eq!(written["partitions"][2]["log_dirs"], json!(["any", "any"]));
        let read = partitions(&written).expect("a plan");
        assert_eq!(read.iter().map(|one| one.replicas.clone()).collect::<Vec<_>>(), replicas);
        assert!(spread(&[topic], &brokers[..1]).is_err());
        for broken in [json!({}), json!({"partitions": []}), json!({"partitions": [{"topic": "t"}]})] {
            assert!(partitions(&broken).is_err(), "{broken}");
        }
    }
}
