//! The planner of `--spread`, of draining, and of a new replication factor.
//!
//! Its goals have an order, and no step gives up anything of an earlier goal for a later one:
//!
//! 1. No disk is filled, and no broker gets more replicas than its limit.
//! 2. The replicas of a partition are in as many racks as possible.
//! 3. The brokers have equal numbers of each topic's replicas, and of its preferred leaders.
//! 4. They have equal numbers of all replicas, and of all preferred leaders.
//! 5. No broker has a tenth fewer bytes than another.
//!
//! It takes steps until none is left, and whether a step exists depends only on the layout. So planning again on its
//! result changes nothing. Where the replicas were at first decides which step is taken: the one that copies least.
//! A fenced broker only takes steps away, so a balanced cluster stays balanced while one is down.

mod bytes;
mod counts;
mod layout;
mod required;
mod successors;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use stream_client::Topic;

use super::moves::Move;
use counts::Measure;
use layout::{Layout, Role};
use successors::Successors;

/// How the error ends when the brokers are too few.
pub const TOO_FEW_BROKERS_ADVICE: &str = "choose another --replication-factor";

/// The size of each partition's largest replica on disk (bytes), by topic and partition.
pub type PartitionSizes = BTreeMap<String, BTreeMap<i32, i64>>;

/// What is asked for.
#[derive(Clone, Copy, Default)]
pub(super) struct Wanted<'a> {
    /// Only these topics; none for all.
    pub(super) topics: &'a [String],
    /// Replicas of each partition; as many as there are if nothing is said.
    pub(super) factor: Option<usize>,
    /// Brokers that are to have none.
    pub(super) removed: &'a [i32],
    /// Whether replicas are copied for the goals alone. Otherwise the goals only decide about those that must move.
    pub(super) spread: bool,
}

/// What is known of a broker.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokerFacts {
    pub(super) id: i32,
    pub(super) rack: Option<String>,
    pub(super) is_fenced: bool,
    /// It is listed in `hanzo.drained.brokers`.
    pub(super) is_drained: bool,
    /// All its log directories are cordoned.
    pub(super) is_cordoned: bool,
    /// `hanzo.replicas.max`
    pub(super) replicas_max: Option<usize>,
    pub(super) disk: Option<Disk>,
}

/// The space in a broker's log directories.
#[derive(Clone, Copy, Debug)]
pub(super) struct Disk {
    pub(super) free_bytes: i64,
    /// The part of `free_bytes` that a plan may use.
    pub(super) room_bytes: i64,
    /// The most room in one directory: a partition is not split.
    pub(super) partition_bytes_max: i64,
}

/// A reassignment, before it is started.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The partitions that have to move, sorted.
    pub moves: Vec<Move>,
    /// Each broker before and after, by id.
    pub brokers: Vec<BrokerChange>,
    /// Where it meets the limit of a disk or a broker. These do not change while the logs grow.
    pub warnings: Vec<String>,
    /// Brokers that it leaves out, or uses against expectation.
    pub notes: Vec<String>,
    /// The sizes that it was made with.
    pub sizes: PartitionSizes,
}

/// What a plan does to one broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerChange {
    /// Its id.
    pub broker: i32,
    /// Its rack.
    pub rack: Option<String>,
    /// What it holds once the reassignments in progress have completed.
    pub before: Load,
    /// What it holds after the plan.
    pub after: Load,
}

/// What a broker holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Load {
    /// The number of its replicas.
    pub replicas: usize,
    /// The number of partitions whose preferred leader it is.
    pub leaders: usize,
    /// The size of its replicas on disk.
    pub bytes: i64,
}

/// Plans the moves. The plan's `sizes` are left to the caller.
///
/// # Errors
/// One sentence, if the brokers are too few or a disk is too small for what has to move.
pub(super) fn plan(
    topics: &[Topic],
    brokers: &[BrokerFacts],
    sizes: &PartitionSizes,
    wanted: Wanted<'_>,
) -> Result<Plan, String> {
    let mut layout = Layout::new(topics, brokers, sizes, wanted);
    let before = layout.loads();

    required::meet_replication_factors(&mut layout)?;

    // Every step improves one goal and keeps the earlier ones, so this ends. Bytes wait until the counts are final,
    // because each copy that the counts need changes them too.
    while required::improve_partitions(&mut layout)
        || counts::balance(&mut layout, Measure::Replicas)
        || bytes::balance(&mut layout)
    {}

    // These only reorder the replicas of a partition, which copies nothing and cannot affect the steps above.
    while counts::balance(&mut layout, Measure::Leaders) {}
    let mut moves = with_successors(&layout);
    moves.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));

    let warnings = warnings(&layout)?;
    let changes = layout.brokers.iter().zip(before).zip(layout.loads());
    let changes = changes.map(|((broker, before), after)| BrokerChange {
        broker: broker.facts.id,
        rack: broker.facts.rack.clone(),
        before,
        after,
    });
    Ok(Plan { moves, brokers: changes.collect(), warnings, notes: notes(&layout), sizes: PartitionSizes::new() })
}

/// The moves, with the followers in an order in which the partitions of each leader fail over evenly.
fn with_successors(layout: &Layout<'_>) -> Vec<Move> {
    let ids = |brokers: &[usize]| -> Vec<i32> { brokers.iter().map(|at| layout.brokers[*at].facts.id).collect() };
    // A topic that is spread alone gets even in itself, and does not make up for the others.
    let counted = layout.partitions.iter().filter(|partition| partition.is_selected || !layout.is_spreading);
    let mut targets: Vec<_> = counted.map(|partition| (partition, ids(&partition.replicas))).collect();

    let mut successors = Successors::default();
    for (_, to) in &targets {
        successors.add(to);
    }

    // Every change narrows a difference, so this ends.
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for (_, to) in targets.iter_mut().filter(|(partition, _)| partition.may_change) {
            has_changed |= successors.improve(to);
        }
    }

    let mut moves = Vec::new();
    for (partition, to) in targets {
        if to != partition.described.replicas {
            moves.push(Move::new(partition.topic, partition.described, to));
        }
    }
    moves
}

fn notes(layout: &Layout<'_>) -> Vec<String> {
    let mut notes = Vec::new();
    for broker in &layout.brokers {
        let BrokerFacts { id, is_drained, .. } = broker.facts;
        if broker.role == Role::Fenced && !is_drained {
            notes.push(format!(
                "broker {id} is fenced, so it gets no replicas and is left out of the balance; start it first, or \
                 drain it if it is gone for good"
            ));
        }
        if is_drained && broker.added_replicas > 0 {
            notes.push(format!("broker {id} is drained, and this puts it back in use"));
        }
    }
    notes
}

/// What keeps the plan from its goals, or makes it risky. A copy that cannot fit at all is an error.
fn warnings(layout: &Layout<'_>) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    for (at, broker) in layout.brokers.iter().enumerate() {
        let BrokerFacts { id, replicas_max, disk, .. } = broker.facts;
        let replicas = layout.replica_count(at);
        let lacks = |partition: &&layout::Partition<'_>| partition.may_change && !partition.replicas.contains(&at);
        let may_get_more = layout.is_spreading && broker.role == Role::Open;

        if let Some(limit) = replicas_max {
            if replicas > limit {
                warnings.push(format!(
                    "broker {id} will hold more than its limit of {limit} replicas (hanzo.replicas.max), and may run \
                     out of memory"
                ));
            } else if replicas == limit && may_get_more {
                warnings
                    .push(format!("broker {id} gets no more than its limit of {limit} replicas (hanzo.replicas.max)"));
            }
        }

        let Some(disk) = disk else { continue };
        if broker.copied_bytes > disk.free_bytes.max(0) {
            return Err(format!(
                "the replicas do not fit on the disks of broker {id} or any other: free disk space, or add a broker"
            ));
        } else if broker.copied_bytes > disk.room_bytes.max(0) {
            warnings.push(format!("the disks of broker {id} will be nearly full"));
        } else if may_get_more && layout.partitions.iter().filter(lacks).any(|one| !layout.fits_on_disk(one, at)) {
            warnings.push(format!("broker {id} is short of disk space, and may get less than its share"));
        }
    }
    Ok(warnings)
}
