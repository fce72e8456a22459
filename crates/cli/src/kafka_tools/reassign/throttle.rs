//! `--throttle`: configurations that bound how fast replicas are copied, as Kafka's tool sets them.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{Client, ConfigChange, ConfigOperation, ConfigResource};

use super::plan::Replicas;
use crate::kafka_tools::error::ToolError;
use crate::output::print_raw;

pub(super) const WARNING: &str = "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.\n";

/// Who copies from whom, as `partition:broker`, by topic.
#[derive(Debug, Default, PartialEq, Eq)]
struct Moves {
    leaders: BTreeMap<String, Vec<String>>,
    followers: BTreeMap<String, Vec<String>>,
    brokers: BTreeSet<i32>,
}

impl Moves {
    fn of(current: &[Replicas], wanted: &[Replicas]) -> Moves {
        let mut moves = Moves::default();
        for one in wanted {
            let now = current.iter().find(|now| (&now.topic, now.partition) == (&one.topic, one.partition));
            let now = now.map(|now| now.replicas.as_slice()).unwrap_or_default();
            let new: Vec<i32> = one.replicas.iter().copied().filter(|broker| !now.contains(broker)).collect();
            if new.is_empty() {
                continue;
            }
            let named = |brokers: &[i32]| {
                brokers.iter().map(|broker| format!("{}:{broker}", one.partition)).collect::<Vec<_>>()
            };
            moves.leaders.entry(one.topic.clone()).or_default().extend(named(now));
            moves.followers.entry(one.topic.clone()).or_default().extend(named(&new));
            moves.brokers.extend(now.iter().chain(&new));
        }
        moves
    }
}

/// Bounds what these moves copy to so many bytes per second and broker.
pub(super) async fn set(
    client: &Client,
    rate: i64,
    current: &[Replicas],
    wanted: &[Replicas],
) -> Result<(), ToolError> {
    print_raw(WARNING)?;
    let moves = Moves::of(current, wanted);
    for (topic, leaders) in &moves.leaders {
        let followers = moves.followers.get(topic).map(|followers| followers.join(",")).unwrap_or_default();
        let changes = [
            change("leader.replication.throttled.replicas", leaders.join(",")),
            change("follower.replication.throttled.replicas", followers),
        ];
        client.alter_configs(&ConfigResource::topic(topic), &changes, false).await?;
    }
    for broker in &moves.brokers {
        let resource = ConfigResource::broker(*broker);
        let keys = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
        client.alter_configs(&resource, &keys.map(|key| change(key, rate.to_string())), false).await?;
    }
    Ok(print_raw(&format!("The inter-broker throttle limit was set to {rate} B/s\n"))?)
}

pub(super) fn change(name: &str, value: String) -> ConfigChange {
    ConfigChange { name: name.to_owned(), operation: ConfigOperation::Set, value: Some(value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_replicas_are_copied_from_and_new_ones_to() {
        let at = |partition, replicas: &[i32]| Replicas {
            topic: "t".to_owned(),
            partition,
            replicas: replicas.to_vec(),
            dirs: Vec::new(),
        };
        let moves = Moves::of(&[at(0, &[1, 2]), at(1, &[2, 3])], &[at(0, &[2, 3]), at(1, &[3, 2])]);
        assert_eq!(moves.leaders["t"], ["0:1", "0:2"]);
        assert_eq!(moves.followers["t"], ["0:3"]);
        assert_eq!(moves.brokers, BTreeSet::from([1, 2, 3]));
    }
}
