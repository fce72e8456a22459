//! Sends a step to the brokers of a topic's replicas. A replica that gives no result gets an obstacle, so none is overlooked.

use std::collections::BTreeMap;

use stream_client::{
    Client, ClientError, EraseObstacle, EraseRequest, EraseResponse, EraseStep, ReplicaErasure, Topic,
};
use stream_types::ErrorCode;

use crate::error::{AdminError, Tried, short_reason};

const UNSUPPORTED: &str = "the broker does not take the requests of an erasure, like Apache Kafka and releases before 0.10.0; \
                           max.compaction.lag.ms limits how long it keeps the old values";

/// A partition and a broker.
pub(super) type ReplicaId = (i32, i32);

/// What all replicas of a topic have of the keys.
#[derive(Debug, Default)]
pub(super) struct Search {
    pub(super) replicas: BTreeMap<ReplicaId, ReplicaErasure>,
    /// The longest of the brokers that back the topic up.
    pub(super) backup_retention_ms: Option<i64>,
    pub(super) is_read_only: bool,
}

/// Has every replica search its log to the end. That includes the partitions whose leader lacks the keys: it may have removed a
/// tombstone that a follower has not compacted yet.
pub(super) async fn search(client: &Client, topic: &Topic, keys: &[Vec<u8>]) -> Result<Search, AdminError> {
    let mut search = Search::default();
    for (broker, mut from) in by_broker(topic, |_| Some(0)) {
        while !from.is_empty() {
            let step = EraseStep::Find { keys: keys.to_vec(), from: from.clone() };
            let response = match send(client, topic, broker, step).await? {
                Ok(response) if from.keys().any(|index| response.replicas.contains_key(index)) => response,
                Ok(_) => failed(&from, "the broker's response is empty"),
                Err(clause) => failed(&from, &clause),
            };
            search.backup_retention_ms = search.backup_retention_ms.max(response.backup_retention_ms);
            search.is_read_only |= response.is_read_only;

            for (index, part) in response.replicas {
                match part.next_offset {
                    Some(offset) => from.insert(index, offset),
                    None => from.remove(&index),
                };
                let found = search.replicas.entry((index, broker)).or_default();
                found.values += part.values;
                found.last_offsets.extend(part.last_offsets);
                found.obstacle = part.obstacle;
            }
        }
    }
    Ok(search)
}

/// Has the first broker that can do so check the permissions, and audit the erasure.
pub(super) async fn begin(client: &Client, topic: &Topic, tombstones: usize) -> Result<(), AdminError> {
    for broker in client.brokers() {
        if send(client, topic, broker.id, EraseStep::Begin { tombstones }).await?.is_ok() {
            break;
        }
    }
    Ok(())
}

/// Asks the replicas of these partitions to compact below their offsets, and returns those that have not done so yet.
pub(super) async fn compact(
    client: &Client,
    topic: &Topic,
    ends: &BTreeMap<i32, i64>,
) -> Result<BTreeMap<ReplicaId, EraseObstacle>, AdminError> {
    let mut pending = BTreeMap::new();
    for (broker, own) in by_broker(topic, |index| ends.get(&index).copied()) {
        let response = send(client, topic, broker, EraseStep::Compact { ends: own.clone() }).await?;
        for (index, replica) in response.unwrap_or_else(|clause| failed(&own, &clause)).replicas {
            pending.extend(replica.obstacle.map(|obstacle| ((index, broker), obstacle)));
        }
    }
    Ok(pending)
}

/// For each broker, those of its partitions that have an offset.
fn by_broker(topic: &Topic, offset: impl Fn(i32) -> Option<i64>) -> BTreeMap<i32, BTreeMap<i32, i64>> {
    let mut brokers: BTreeMap<i32, BTreeMap<i32, i64>> = BTreeMap::new();
    for partition in &topic.partitions {
        let Some(offset) = offset(partition.index) else { continue };
        for broker in &partition.replicas {
            brokers.entry(*broker).or_default().insert(partition.index, offset);
        }
    }
    brokers
}

/// The outer error is a denial, which ends the erasure. The inner one says why this broker has no response.
async fn send(
    client: &Client,
    topic: &Topic,
    broker: i32,
    step: EraseStep,
) -> Result<Result<EraseResponse, String>, AdminError> {
    let Some(broker) = client.brokers().into_iter().find(|known| known.id == broker) else {
        return Ok(Err("the broker is offline".to_owned()));
    };

    let request = EraseRequest { topic: topic.name.clone(), topic_id: topic.id, step };
    match Box::pin(client.erase_step(&broker, &request)).await {
        Ok(response) => Ok(Ok(response)),
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Err(error)
            .tried(|| format!("erasing a key from topic '{}', which needs Read, Write and Delete", topic.name)),
        Err(ClientError::Disconnected { .. }) => {
            Ok(Err("the broker has closed the connection: it has stopped, or it is Apache Kafka".to_owned()))
        }
        Err(error) if error.is_unknown_node_message() => Ok(Err(UNSUPPORTED.to_owned())),
        Err(error) if error.is_unreachable() => Ok(Err(format!("the broker is offline ({})", short_reason(&error)))),
        Err(error) => Ok(Err(format!("the request has failed ({})", short_reason(&error)))),
    }
}

/// A response in which all of these partitions have the same obstacle.
fn failed(partitions: &BTreeMap<i32, i64>, clause: &str) -> EraseResponse {
    let replica = ReplicaErasure { obstacle: Some(EraseObstacle::Other(clause.to_owned())), ..Default::default() };
    let replicas = partitions.keys().map(|index| (*index, replica.clone())).collect();
    EraseResponse { replicas, ..EraseResponse::default() }
}
