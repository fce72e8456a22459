//! Whether this broker holds too many replicas for its memory, or far fewer than its share.

use std::collections::BTreeSet;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_metadata::commands::{REPLICAS_MAX_KEY, open_brokers, replica_counts};
use stream_types::{NodeId, ProblemKind};

use crate::broker::Broker;

/// The limit is reported from this many percent of it on.
const NEAR_LIMIT_PERCENT: usize = 90;
/// A smaller share is not worth a note: a few partitions cannot be even.
const NOTED_SHARE_MIN: usize = 8;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let node = broker.node_id();
    let (replicas, limit) = replicas_and_limit(broker, image);

    if replicas * 100 >= limit * NEAR_LIMIT_PERCENT {
        return vec![Finding::new(ProblemKind::ReplicaLimit, node.to_string(), limit_message(node, replicas, limit))];
    }

    let share = share(image, node).min(limit);
    if share >= NOTED_SHARE_MIN && replicas * 2 < share {
        let message = format!(
            "broker {node} holds {replicas} replicas, but its share is about {share}; run: hanzo-stream cluster \
             reassign --spread"
        );
        return vec![Finding::new(ProblemKind::UnderusedBroker, node.to_string(), message)];
    }
    Vec::new()
}

/// For the log of a start, which may be all that is left of a broker that runs out of memory.
pub(crate) fn warn_above_limit(broker: &Broker) {
    let (replicas, limit) = replicas_and_limit(broker, &broker.image());
    if replicas > limit {
        tracing::warn!("{}", limit_message(broker.node_id(), replicas, limit));
    }
}

fn replicas_and_limit(broker: &Broker, image: &MetadataImage) -> (usize, usize) {
    let replicas = replica_counts(image).get(&broker.node_id()).copied().unwrap_or(0);
    (replicas, broker.config.cluster.replicas_max as usize)
}

fn limit_message(node: NodeId, replicas: usize, limit: usize) -> String {
    let consequence = if replicas > limit {
        "it may run out of memory, and then not start again"
    } else {
        "at the limit it gets no new partitions"
    };
    format!(
        "broker {node} holds {replicas} replicas, and its limit is {limit} ({REPLICAS_MAX_KEY}): {consequence}; delete \
         topics, add brokers, or give it more memory"
    )
}

/// About how many replicas the broker holds in a balanced cluster. 0 if it is drained or cordoned.
fn share(image: &MetadataImage, node: NodeId) -> usize {
    let Some(own) = open_brokers(image).find(|broker| broker.id == node) else { return 0 };
    let broker_count = open_brokers(image).count();
    let rack_count = open_brokers(image).map(|broker| &broker.rack).collect::<BTreeSet<_>>().len();
    let brokers_in_rack = open_brokers(image).filter(|broker| broker.rack == own.rack).count();

    // The brokers of a large rack divide fewer replicas among themselves than the average.
    let (mut in_cluster, mut in_rack) = (0, 0);
    for partition in image.topics().iter().flat_map(|topic| topic.partitions.values()) {
        let replication_factor = partition.replicas.len().saturating_sub(partition.removing_replicas.len());
        in_cluster += replication_factor;
        in_rack += replication_factor.div_ceil(rack_count);
    }
    (in_cluster / broker_count).min(in_rack / brokers_in_rack)
}
