//! Partitions that move to other brokers: the replicas that they get are not missed yet.

use std::collections::BTreeMap;

use stream_client::{Client, Partition, Reassignment, Topic};

/// What moves, by topic and partition.
pub type Moving = BTreeMap<(String, i32), Reassignment>;

/// What moves of these topics. The cluster is asked only where a partition lacks replicas, and one that does not tell has nothing that moves.
pub async fn moving(client: &Client, topics: &[Topic]) -> Moving {
    if topics.iter().flat_map(|topic| &topic.partitions).all(|partition| !partition.is_under_replicated(None)) {
        return Moving::new();
    }
    let reassignments = client.reassignments().await.unwrap_or_default();
    reassignments.into_iter().map(|moving| ((moving.topic.clone(), moving.partition), moving)).collect()
}

/// Whether too few replicas are in sync that are not just being added.
pub fn is_under_replicated(topic: &Topic, partition: &Partition, moving: &Moving) -> bool {
    partition.is_under_replicated(moving.get(&(topic.name.clone(), partition.index)))
}
