//! The steps that a partition needs for its own sake: its number of replicas, its racks, and its brokers' limits.

use std::cmp::Reverse;

use super::TOO_FEW_BROKERS_ADVICE;
use super::layout::{Layout, Partition, Role};

/// Takes the replicas off the brokers that leave, and adds or drops replicas until each partition has its number.
pub(super) fn meet_replication_factors(layout: &mut Layout<'_>) -> Result<(), String> {
    // The largest first, while the disks have most room.
    let mut changing: Vec<usize> =
        (0..layout.partitions.len()).filter(|at| layout.partitions[*at].may_change).collect();
    changing.sort_by_key(|at| Reverse(layout.partitions[*at].size_bytes));

    for at in changing {
        if layout.partitions[at].must_change {
            resize(layout, at)?;
        } else {
            replace_leaving_if_possible(layout, at);
        }
    }
    Ok(())
}

fn resize(layout: &mut Layout<'_>, at: usize) -> Result<(), String> {
    let mut replicas = layout.partitions[at].replicas.clone();
    replicas.retain(|broker| layout.brokers[*broker].role != Role::Leaving);
    layout.set_replicas(at, replicas.clone());

    let factor = layout.partitions[at].factor;
    while replicas.len() > factor {
        let dropped = least_useful_replica(layout, &layout.partitions[at]);
        replicas.retain(|broker| *broker != dropped);
        layout.set_replicas(at, replicas.clone());
    }
    while replicas.len() < factor {
        let Some(next) = best_new_broker(layout, &layout.partitions[at], None) else {
            let (name, available) = (layout.partitions[at].topic, layout.live_brokers().len());
            let are = if available == 1 { "broker is" } else { "brokers are" };
            return Err(format!(
                "topic {name} cannot have {factor} replicas: {available} {are} available; {TOO_FEW_BROKERS_ADVICE}"
            ));
        };
        replicas.push(next);
        layout.set_replicas(at, replicas.clone());
    }

    replicas.sort_by_key(|broker| !layout.is_live(*broker));
    layout.set_replicas(at, replicas);
    Ok(())
}

/// Nobody asked for this drain now, so it is no reason to fail, or to exceed a limit.
fn replace_leaving_if_possible(layout: &mut Layout<'_>, at: usize) {
    for from in layout.partitions[at].replicas.clone() {
        let partition = &layout.partitions[at];
        if layout.brokers[from].role == Role::Leaving
            && let Some(to) = best_new_broker(layout, partition, Some(from))
            && layout.brokers[to].role == Role::Open
            && layout.is_below_limit(to)
            && layout.fits_on_disk(partition, to)
        {
            layout.move_replica(at, from, to);
        }
    }
}

/// Keeps the leader and the in-sync replicas: those that are offline or out of sync are removed first.
fn least_useful_replica(layout: &Layout<'_>, partition: &Partition<'_>) -> usize {
    let uselessness = |broker: &usize| {
        let id = layout.brokers[*broker].facts.id;
        (
            id != partition.described.leader,
            !layout.is_live(*broker),
            !partition.described.isr.contains(&id),
            layout.brokers[*broker].role == Role::Spare,
            layout.in_rack(partition, *broker, *broker),
            layout.group_counts(partition, *broker),
        )
    };
    partition.replicas.iter().copied().max_by_key(uselessness).expect("it has more replicas than it needs")
}

/// The live broker that suits the goals best as a further replica, or instead of `replaced`.
fn best_new_broker(layout: &Layout<'_>, partition: &Partition<'_>, replaced: Option<usize>) -> Option<usize> {
    let cost = |broker: &usize| {
        (
            layout.brokers[*broker].role == Role::Spare,
            !layout.fits_on_disk(partition, *broker),
            !layout.is_below_limit(*broker),
            layout.in_rack(partition, *broker, replaced.unwrap_or(*broker)),
            layout.group_counts(partition, *broker),
            layout.brokers[*broker].bytes,
        )
    };
    let live = (0..layout.brokers.len()).filter(|broker| layout.is_live(*broker));
    live.filter(|broker| !partition.replicas.contains(broker)).min_by_key(cost)
}

/// Moves replicas that share a rack, or are on a broker above its limit. Returns whether any moved.
pub(super) fn improve_partitions(layout: &mut Layout<'_>) -> bool {
    // The smallest first: any replica relieves a broker above its limit as much as another.
    let mut order: Vec<usize> = (0..layout.partitions.len()).collect();
    order.sort_by_key(|at| layout.partitions[*at].size_bytes);

    let mut has_moved = false;
    for at in order {
        while let Some((from, to)) = best_repair(layout, &layout.partitions[at]) {
            layout.move_replica(at, from, to);
            has_moved = true;
        }
    }
    has_moved
}

fn best_repair(layout: &Layout<'_>, partition: &Partition<'_>) -> Option<(usize, usize)> {
    let mut repairs = Vec::new();
    for from in partition.replicas.iter().copied() {
        let in_rack = layout.in_rack(partition, from, from);
        let is_above_limit =
            layout.brokers[from].facts.replicas_max.is_some_and(|max| layout.replica_count(from) > max);
        if in_rack == 0 && !is_above_limit {
            continue;
        }

        let helps = |to: &usize| is_above_limit || layout.in_rack(partition, *to, from) < in_rack;
        let targets = (0..layout.brokers.len()).filter(helps).filter(|to| layout.may_move(partition, from, *to));
        repairs.extend(targets.map(|to| (from, to)));
    }

    repairs.into_iter().min_by_key(|(from, to)| {
        (
            Reverse(layout.in_rack(partition, *from, *from)),
            layout.in_rack(partition, *to, *from),
            partition.copy_cost(*from, *to),
            Reverse(layout.group_counts(partition, *from)),
            layout.group_counts(partition, *to),
        )
    })
}
