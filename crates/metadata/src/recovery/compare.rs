//! Which replica of a leaderless partition has the most complete log, and which replicas could still have more.
//!
//! A running broker always reports first. A replica that is offline, or cannot read its log, is awaited unless:
//! - the best log reaches its report or its bound;
//! - two former ISR members are back with intact disks, and nothing was committed without one of them. A single one is not enough,
//!   because a snapshot of a running broker looks intact too;
//! - its broker was unregistered, and a member of the last ISR is back with its own disk.

use stream_types::NodeId;
use stream_types::recovery::LogPosition;

use crate::image::{DiskState, MetadataImage, PartitionImage};

/// The state of an election by log comparison.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Comparison {
    /// The most complete log among the replicas that can lead.
    pub best: Option<(NodeId, LogPosition)>,
    /// Replicas on running brokers whose report is due.
    pub unreported: Vec<NodeId>,
    /// Unavailable replicas that may hold committed records which the best log lacks.
    pub awaited: Vec<NodeId>,
    /// Whether a member of the last ISR has reported from a disk that is neither empty nor a backup.
    pub has_survivor: bool,
}

/// Compares what the replicas of a partition without a leader have reported.
pub fn compare_logs(image: &MetadataImage, partition: &PartitionImage) -> Comparison {
    let mut comparison = Comparison::default();
    let mut unavailable = Vec::new();
    let (mut intact_count, mut has_intact_survivor) = (0, false);
    for replica in partition.replicas.iter().copied() {
        let evidence = partition.recovery.of(replica);
        let is_active = image.broker(replica).is_some_and(|broker| broker.is_active());
        let can_lead = is_active && image.offline_replicas(partition).all(|offline| offline != replica);
        if is_active && !evidence.has_reported {
            comparison.unreported.push(replica);
            continue;
        }
        let was_complete = partition.last_known_elr.contains(&replica) || partition.has_all(replica);
        comparison.has_survivor |= was_complete && evidence.position.is_some() && evidence.disk > DiskState::Stale;
        let Some(position) = evidence.position.filter(|_| can_lead) else {
            unavailable.push((replica, evidence));
            continue;
        };
        if evidence.disk >= DiskState::Intact {
            intact_count += 1;
            has_intact_survivor |= was_complete;
        }
        if comparison.best.is_none_or(|(_, best)| is_better(position, best)) {
            comparison.best = Some((replica, position));
        }
    }
    let is_corroborated = intact_count >= 2 && has_intact_survivor;
    let best = comparison.best;
    let is_reached = |position: LogPosition| best.is_some_and(|(_, best)| covers(best, position));
    for (replica, evidence) in unavailable {
        let is_retired = image.broker(replica).is_none() && comparison.has_survivor;
        let holds_no_more = match evidence.position {
            Some(position) => best.is_some_and(|(_, best)| !is_better(position, best)),
            None => is_corroborated || evidence.bound.is_some_and(is_reached),
        };
        if !holds_no_more && !is_retired {
            comparison.awaited.push(replica);
        }
    }
    comparison
}

/// Of two equally complete logs, the one with the higher start offset wins: the other missed a deletion.
fn is_better(position: LogPosition, best: LogPosition) -> bool {
    covers(position, best) && (!covers(best, position) || position.start_offset > best.start_offset)
}

/// Everything below a log's start was committed. That decides before epochs do, because an emptied log may have an outdated one.
fn covers(log: LogPosition, other: LogPosition) -> bool {
    other.end_offset <= log.start_offset || (log.end_offset >= other.start_offset && log.reaches(other))
}
