//! How many replicas each broker may hold (`hanzo.replicas.max`).
//!
//! A broker with more replicas than fit into its memory cannot even start, and then nobody can delete them. So new
//! topics and partitions are refused at the limit. Whatever keeps existing data available may exceed it: restores,
//! reassignments and internal topics. A broker that has registered no limit has none.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stream_types::limits::PARTITIONS_PER_REQUEST_MAX;
use stream_types::{ErrorCode, NodeId};

use super::placement::{Wanted, open_brokers};
use super::{ApiError, BrokerReply, Controller, Decision};
use crate::image::{BrokerRegistration, MetadataImage, register_broker};

/// The broker key of the limit.
pub const REPLICAS_MAX_KEY: &str = "hanzo.replicas.max";

/// The limit of a broker that registered before the migration. Only 0.9.0 can have done that, so only it sends this.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReportReplicaLimit {
    /// The broker.
    pub broker_id: NodeId,
    /// The registration that is meant.
    pub broker_epoch: i64,
    /// `hanzo.replicas.max`.
    pub replicas_max: u32,
}

impl Controller {
    /// Adds the limit to a registration, and changes nothing else of it.
    pub fn report_replica_limit(&self, command: &ReportReplicaLimit) -> Decision<BrokerReply> {
        let before = match self.registration(command.broker_id, command.broker_epoch) {
            Ok(before) => before,
            Err(error) => return Decision::nothing(Err(error)),
        };

        let replicas_max = self.recorded_limit(Some(command.replicas_max));
        if replicas_max == before.replicas_max {
            return Decision::nothing(Ok(before.epoch));
        }
        let record = register_broker(&BrokerRegistration { replicas_max, ..before.clone() });
        Decision { records: vec![record.into()], reply: Ok(before.epoch) }
    }

    /// What a registration may say of this limit.
    pub(super) fn recorded_limit(&self, replicas_max: Option<u32>) -> Option<u32> {
        replicas_max.filter(|limit| *limit > 0)
    }
}

/// How many replicas each broker holds, also those that a reassignment adds or removes.
pub fn replica_counts(image: &MetadataImage) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for partition in image.topics().iter().flat_map(|topic| topic.partitions.values()) {
        for replica in &partition.replicas {
            *counts.entry(*replica).or_default() += 1;
        }
    }
    counts
}

/// Whether so many new partitions fit within the limits of the brokers that get new replicas.
pub fn has_room(image: &MetadataImage, partition_count: usize, replication_factor: usize) -> bool {
    let room = Room::of(image);
    let lefts: Vec<usize> = open_brokers(image).map(|broker| room.left(broker.id).min(partition_count)).collect();
    lefts.iter().sum::<usize>() >= partition_count * replication_factor.min(lefts.len())
}

/// The brokers that one command could take to their limit.
#[derive(Clone)]
pub(super) struct Room(BTreeMap<NodeId, Usage>);

#[derive(Clone, Copy)]
struct Usage {
    replicas: usize,
    replicas_max: usize,
}

impl Room {
    pub(super) fn of(image: &MetadataImage) -> Room {
        // A broker holds at most one replica of each partition, so most commands need not count them.
        let reachable = image.topics().partition_count() + PARTITIONS_PER_REQUEST_MAX;
        let limits = image.brokers().filter_map(|broker| Some((broker.id, broker.replicas_max? as usize)));
        let limits: Vec<(NodeId, usize)> = limits.filter(|(_, limit)| *limit < reachable).collect();
        if limits.is_empty() {
            return Room(BTreeMap::new());
        }

        let counts = replica_counts(image);
        let usage = |(id, replicas_max)| (id, Usage { replicas: counts.get(&id).copied().unwrap_or(0), replicas_max });
        Room(limits.into_iter().map(usage).collect())
    }

    /// How many more replicas the broker may get.
    pub(super) fn left(&self, broker: NodeId) -> usize {
        self.0.get(&broker).map_or(usize::MAX, |usage| usage.replicas_max.saturating_sub(usage.replicas))
    }

    pub(super) fn has(&self, broker: NodeId) -> bool {
        self.left(broker) > 0
    }

    pub(super) fn take(&mut self, replicas: &[NodeId]) {
        for replica in replicas {
            self.0.entry(*replica).and_modify(|usage| usage.replicas += 1);
        }
    }

    /// Takes the replicas of a manual assignment, unless a broker lacks room for its part.
    pub(super) fn take_assigned(&mut self, partitions: &[Vec<NodeId>], wanted: Wanted) -> Result<(), ApiError> {
        let before = self.clone();
        for replicas in partitions {
            if let Some(full) = replicas.iter().find(|id| !wanted.may_exceed_limits && !self.has(**id)) {
                return Err(before.refusal(std::iter::once(*full), wanted));
            }
            self.take(replicas);
        }
        Ok(())
    }

    /// Says that the partitions do not fit, because of the brokers that they would fill.
    pub(super) fn refusal(&self, full: impl Iterator<Item = NodeId>, wanted: Wanted) -> ApiError {
        const NAMED_MAX: usize = 3;

        let describe = |id: NodeId| {
            let Usage { replicas, replicas_max } = self.0.get(&id)?;
            Some(format!("broker {id} holds {replicas} replicas, and its limit is {replicas_max}"))
        };
        let mut brokers: Vec<NodeId> = full.collect();
        brokers.sort_unstable();
        let named: Vec<String> = brokers.into_iter().filter_map(describe).take(NAMED_MAX).collect();

        let Wanted { partition_count, replication_factor, .. } = wanted;
        let partitions = if partition_count == 1 { "partition" } else { "partitions" };
        let message = format!(
            "no room for {partition_count} more {partitions} with a replication factor of {replication_factor}: {}. \
             Delete topics, add brokers, or give them more memory, from which {REPLICAS_MAX_KEY} takes its default",
            named.join("; ")
        );
        ApiError::new(ErrorCode::PolicyViolation, message)
    }
}
