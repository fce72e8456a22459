//! What keeps an erasure from being confirmed.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use stream_client::EraseObstacle;

use super::settings::Settings;
use crate::text::list;

pub(super) const ARCHIVE: &str =
    "compaction waits until the archive has the tombstone, which takes hanzo.archive.interval.ms (by default 5 min)";

/// One reason, for a replica or for a whole partition.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct Blocker {
    /// The partition.
    pub partition: i32,
    /// None if it concerns all replicas.
    pub broker: Option<i32>,
    /// A clause for the operator.
    pub reason: String,
}

impl Blocker {
    pub(super) fn of_partition(partition: i32, reason: impl Into<String>) -> Blocker {
        Blocker { partition, broker: None, reason: reason.into() }
    }

    pub(super) fn of_replica(
        (partition, broker): (i32, i32),
        obstacle: &EraseObstacle,
        settings: &Settings,
    ) -> Blocker {
        let reason = match obstacle {
            EraseObstacle::Compacting => "its compaction has not ended".to_owned(),
            EraseObstacle::Behind => "the replica is behind its leader".to_owned(),
            EraseObstacle::OpenTransaction { start_offset } => open_transaction(*start_offset),
            EraseObstacle::Archive => ARCHIVE.to_owned(),
            EraseObstacle::MinCompactionLag => min_compaction_lag(settings),
            EraseObstacle::Other(clause) => clause.clone(),
        };
        Blocker { partition, broker: Some(broker), reason }
    }
}

pub(super) fn open_transaction(start_offset: i64) -> String {
    format!("compaction waits for the open transaction at offset {start_offset}")
}

pub(super) fn min_compaction_lag(settings: &Settings) -> String {
    format!("compaction waits until the tombstone is older than {}", settings.shown("min.compaction.lag.ms"))
}

/// One line for each reason, such as `partitions 0,2 on broker 3: the broker is offline`.
pub fn blocker_lines(blockers: &[Blocker]) -> Vec<String> {
    let mut by_reason: BTreeMap<&str, (BTreeSet<i32>, BTreeSet<i32>)> = BTreeMap::new();
    for blocker in blockers {
        let (partitions, brokers) = by_reason.entry(&blocker.reason).or_default();
        partitions.insert(blocker.partition);
        brokers.extend(blocker.broker);
    }

    let named = |noun: &str, numbers: &BTreeSet<i32>| {
        let numbers: Vec<i32> = numbers.iter().copied().collect();
        format!("{noun}{} {}", if numbers.len() == 1 { "" } else { "s" }, list(&numbers))
    };
    let mut lines = Vec::new();
    for (reason, (partitions, brokers)) in &by_reason {
        let place = if brokers.is_empty() { String::new() } else { format!(" on {}", named("broker", brokers)) };
        lines.push(format!("{}{place}: {reason}", named("partition", partitions)));
    }
    lines
}
