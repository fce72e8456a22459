//! Which replica of a leaderless partition has the most complete log, and which replicas could still have more.
//!
//! A running broker always reports first. A replica that is offline, or cannot read its log, is awaited unless:
//! - the best log reaches its report or its bound;
//! - two *witnesses* are back, and one of them has every committed record. A single one is not enough: it may be the
//!   one that had not synced them, and a snapshot of a running broker looks intact too;
//! - its broker was unregistered or has reported it as damaged, and a member of the last ISR is back with its own disk.
//!
//! A *survivor* is a member of the last ISR whose disk is not known to be empty or a backup. A *witness* has left the ISR by a restart,
//! with at least what it had synced, and neither has the leader outlived that nor has a replica joined since.

use stream_types::recovery::LogPosition;
use stream_types::{LeaderEpoch, NodeId, Offset};

use crate::image::{DiskState, MetadataImage, PartitionImage};

/// With up to so many replicas, at most two stay in the ISR when one leaves. Those sync whatever they commit without it.
const REPLICAS_MAX_FOR_ANY_WITNESS: usize = 3;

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
    /// The highest log start offset among those members. It covers every acknowledged DeleteRecords.
    pub deleted_below: Offset,
}

/// Compares what the replicas of a partition without a leader have reported.
pub fn compare_logs(image: &MetadataImage, partition: &PartitionImage) -> Comparison {
    let mut comparison = Comparison::default();
    let mut unavailable = Vec::new();
    let mut witnesses = Vec::new();
    let is_active = |replica| image.broker(replica).is_some_and(|broker| broker.is_active());
    let can_lead = |replica| is_active(replica) && image.offline_replicas(partition).all(|offline| offline != replica);
    let is_superseded =
        |replica| partition.replicas.iter().any(|other| supersedes(partition, *other, replica) && can_lead(*other));
    for replica in partition.replicas.iter().copied() {
        let evidence = partition.recovery.of(replica);
        if is_active(replica) && !evidence.has_reported {
            comparison.unreported.push(replica);
            continue;
        }
        if let Some(position) = evidence.position.filter(|_| is_survivor(partition, replica)) {
            comparison.has_survivor = true;
            // An old backup can pass for a survivor. Its deletions do not apply to offsets that were assigned again.
            let loss = partition.recovery.loss.filter(|loss| position.last_epoch < loss.leader_epoch);
            let start = loss.map_or(position.start_offset, |loss| loss.end_offset.min(position.start_offset));
            comparison.deleted_below = comparison.deleted_below.max(start);
        }
        let Some(position) = evidence.position.filter(|_| can_lead(replica)) else {
            unavailable.push((replica, evidence));
            continue;
        };
        if evidence.is_witness() {
            witnesses.push(replica);
        }
        if !is_superseded(replica) && comparison.best.is_none_or(|(_, best)| is_better(position, best)) {
            comparison.best = Some((replica, position));
        }
    }

    let best = comparison.best;
    let is_corroborated =
        has_complete_log(partition, &witnesses) && !best.is_some_and(|best| may_be_abandoned(partition, best));
    let is_reached = |position: LogPosition| best.is_some_and(|(_, best)| covers(best, position));
    for (replica, evidence) in unavailable {
        let is_damaged = is_active(replica) && evidence.position.is_none() && evidence.disk == DiskState::Stale;
        let is_retired = (image.broker(replica).is_none() || is_damaged) && comparison.has_survivor;
        let holds_no_more = match evidence.position {
            Some(position) => best.is_some_and(|(leader, best)| {
                is_superseded(replica) || !(is_better(position, best) || supersedes(partition, replica, leader))
            }),
            None => is_corroborated || evidence.bound.is_some_and(is_reached),
        };
        if !holds_no_more && !is_retired {
            comparison.awaited.push(replica);
        }
    }
    comparison
}

/// Whether one of these witnesses has every committed record.
fn has_complete_log(partition: &PartitionImage, witnesses: &[NodeId]) -> bool {
    let survivors: Vec<NodeId> = witnesses.iter().copied().filter(|id| is_survivor(partition, *id)).collect();
    if witnesses.len() < 2 || survivors.is_empty() {
        return false;
    }

    // An intact survivor is complete by itself. Otherwise at most one of two lacks a record, if both were in the ISR that committed it.
    survivors.iter().any(|id| partition.recovery.of(*id).disk >= DiskState::Intact)
        || survivors.len() >= 2
        || partition.replicas.len() <= REPLICAS_MAX_FOR_ANY_WITNESS
}

/// Whether the best log may rank first only by records that later leaders have abandoned. One log that diverges from it is no proof
/// of that, but an absent replica may have the second.
fn may_be_abandoned(partition: &PartitionImage, (leader, best): (NodeId, LogPosition)) -> bool {
    let contradicts = |id: &NodeId| {
        let evidence = partition.recovery.of(*id);
        (evidence.is_witness() || is_survivor(partition, *id))
            && evidence.position.is_some_and(|position| diverges(position, best))
    };
    !is_survivor(partition, leader) && partition.replicas.iter().any(contradicts)
}

fn is_survivor(partition: &PartitionImage, replica: NodeId) -> bool {
    (partition.last_known_elr.contains(&replica) || partition.has_all(replica))
        && partition.recovery.of(replica).disk > DiskState::Stale
}

/// Whether the log of `replica` shows that the log of `other` ends in records which later leaders have abandoned.
fn supersedes(partition: &PartitionImage, replica: NodeId, other: NodeId) -> bool {
    let recovery = &partition.recovery;
    let (Some(log), Some(tail)) = (recovery.of(replica).position, recovery.of(other).position) else { return false };
    if is_survivor(partition, other) {
        return false;
    }
    // Offsets were assigned again after a loss, so not even the start of an older log means anything.
    if recovery.loss.is_some_and(|loss| tail.last_epoch < loss.leader_epoch && loss.leader_epoch <= log.last_epoch) {
        return true;
    }
    // One diverging log proves nothing: it may be a snapshot with an abandoned tail of its own.
    let is_witness = |id: &&NodeId| {
        let evidence = recovery.of(**id);
        evidence.is_witness() && evidence.position.is_some_and(|position| diverges(position, tail))
    };
    let is_corroborated = is_survivor(partition, replica) && partition.replicas.iter().filter(is_witness).count() >= 2;
    let is_bounded =
        recovery.of(other).bound.is_some_and(|bound| bound.last_epoch == log.last_epoch && log.reaches(bound));
    // Restored metadata knows nothing about newer epochs.
    diverges(log, tail) && tail.last_epoch < partition.leader_epoch && (is_corroborated || is_bounded)
}

/// Whether `log` has records of an earlier epoch at the offsets of the last epoch of `tail`. An emptied log may have an outdated epoch.
fn diverges(log: LogPosition, tail: LogPosition) -> bool {
    log.start_offset < log.end_offset
        && (LeaderEpoch(0)..tail.last_epoch).contains(&log.last_epoch)
        && tail.last_epoch_start.is_some_and(|start| start < log.end_offset)
}

/// Of two equally complete logs, the one with the higher start offset wins: the other missed a deletion.
fn is_better(position: LogPosition, best: LogPosition) -> bool {
    covers(position, best) && (!covers(best, position) || position.start_offset > best.start_offset)
}

/// Everything below a log's start was committed. That decides before epochs do, because an emptied log may have an outdated one.
fn covers(log: LogPosition, other: LogPosition) -> bool {
    other.end_offset <= log.start_offset || (log.end_offset >= other.start_offset && log.reaches(other))
}
