//! Evens out the numbers of replicas, or of preferred leaders: of each topic first, and then of all.
//!
//! A broker that has two more than another hands one over. Racks, or the replicas that a partition has, can rule that
//! out. Then a chain may do it: the first broker hands one to a third, which hands another one on.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use super::layout::{CLUSTER, Layout, Partition, SAME_FACTOR, TOPIC};

/// What is counted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Measure {
    Replicas,
    Leaders,
}

/// One pass over the groups of the first level that can be improved. Returns whether anything changed.
pub(super) fn balance(layout: &mut Layout<'_>, measure: Measure) -> bool {
    let levels: &[usize] = match measure {
        Measure::Replicas => &[TOPIC, SAME_FACTOR, CLUSTER],
        Measure::Leaders => &[TOPIC, CLUSTER],
    };
    let live = layout.live_brokers();

    for level in levels.iter().copied() {
        let mut has_changed = false;
        for group in 0..layout.groups.len() {
            if layout.groups[group].level == level {
                let pass = Pass { measure, level, group, held: BTreeMap::new(), candidates: BTreeMap::new() };
                has_changed |= pass.run(layout, &live);
            }
        }
        if has_changed {
            return true;
        }
    }
    false
}

/// One pass over one group. Its lists are made once and only shrink, so that a step does not cost a search of all
/// partitions. They miss what becomes possible during the pass, which the next pass finds.
struct Pass {
    measure: Measure,
    level: usize,
    group: usize,
    /// The group's partitions by the broker that holds, or leads, them.
    held: BTreeMap<usize, Vec<usize>>,
    /// The partitions that one broker can hand to another, the cheapest last.
    candidates: BTreeMap<(usize, usize), Vec<usize>>,
}

impl Pass {
    fn run(mut self, layout: &mut Layout<'_>, live: &[usize]) -> bool {
        let mut sources = live.to_vec();
        let mut targets = live.to_vec();
        let mut has_changed = false;
        loop {
            targets.sort_by_key(|broker| self.load(layout, *broker));
            let Some(source) = self.fullest(layout, &sources, &targets) else { return has_changed };

            let chain = self.find_chain(layout, source, &targets);
            if chain.is_some_and(|chain| self.apply(layout, &chain)) {
                has_changed = true;
            } else {
                sources.retain(|broker| *broker != source);
            }
        }
    }

    fn count(&self, layout: &Layout<'_>, broker: usize) -> usize {
        let group = &layout.groups[self.group];
        match self.measure {
            Measure::Replicas => group.replicas[broker],
            Measure::Leaders => group.leaders[broker],
        }
    }

    /// The count, and after it those of the later goals: what they decide now need not be moved again.
    fn load(&self, layout: &Layout<'_>, broker: usize) -> [usize; 3] {
        let count = self.count(layout, broker);
        match (self.measure, layout.groups[self.group].members.first()) {
            (Measure::Replicas, Some(member)) if self.level == TOPIC => {
                layout.group_counts(&layout.partitions[*member], broker)
            }
            (Measure::Replicas, _) => [count, layout.replica_count(broker), 0],
            (Measure::Leaders, _) => [count, layout.leader_count(broker), 0],
        }
    }

    /// The source with the highest load, if it has two more than some target. Of equals, the cheapest.
    fn fullest(&mut self, layout: &Layout<'_>, sources: &[usize], targets: &[usize]) -> Option<usize> {
        let emptiest = *targets.first()?;
        let highest = sources.iter().map(|broker| self.load(layout, *broker)).max()?;
        if highest[0] < self.count(layout, emptiest) + 2 {
            return None;
        }

        let equals: Vec<usize> = sources.iter().copied().filter(|one| self.load(layout, *one) == highest).collect();
        equals.into_iter().min_by_key(|source| {
            let cheapest = self.cheapest(layout, *source, emptiest);
            cheapest.map_or(i64::MAX, |at| self.cost(&layout.partitions[at], *source, emptiest))
        })
    }

    /// The shortest chain of brokers from `source` to one with at least two fewer. `targets` has the emptiest first.
    fn find_chain(&mut self, layout: &Layout<'_>, source: usize, targets: &[usize]) -> Option<Vec<usize>> {
        let mut reached_from = BTreeMap::from([(source, source)]);
        let mut queue = VecDeque::from([source]);
        while let Some(from) = queue.pop_front() {
            for to in targets.iter().copied() {
                if reached_from.contains_key(&to) || self.cheapest(layout, from, to).is_none() {
                    continue;
                }
                reached_from.insert(to, from);
                queue.push_back(to);

                if self.count(layout, to) + 2 <= self.count(layout, source) {
                    let previous = |broker: &usize| (*broker != source).then(|| reached_from[broker]);
                    let mut chain: Vec<usize> = std::iter::successors(Some(to), previous).collect();
                    chain.reverse();
                    return Some(chain);
                }
            }
        }
        None
    }

    /// Takes every step of the chain, or none: one step can use up the partition or the room that a later one needs.
    fn apply(&mut self, layout: &mut Layout<'_>, chain: &[usize]) -> bool {
        let mut undo = Vec::new();
        for step in chain.windows(2) {
            let (from, to) = (step[0], step[1]);
            let Some(at) = self.cheapest(layout, from, to) else {
                for (at, replicas) in undo.into_iter().rev() {
                    layout.set_replicas(at, replicas);
                }
                return false;
            };

            let before = match self.measure {
                Measure::Replicas => layout.move_replica(at, from, to),
                Measure::Leaders => {
                    let mut replicas = layout.partitions[at].replicas.clone();
                    replicas.sort_by_key(|broker| *broker != to);
                    layout.set_replicas(at, replicas)
                }
            };
            undo.push((at, before));
        }
        true
    }

    /// The partition that `from` can hand to `to` at the lowest cost.
    fn cheapest(&mut self, layout: &Layout<'_>, from: usize, to: usize) -> Option<usize> {
        let mut candidates = match self.candidates.remove(&(from, to)) {
            Some(candidates) => candidates,
            None => self.list_candidates(layout, from, to),
        };
        while candidates.last().is_some_and(|at| !self.is_allowed(layout, &layout.partitions[*at], from, to)) {
            candidates.pop();
        }

        let cheapest = candidates.last().copied();
        self.candidates.insert((from, to), candidates);
        cheapest
    }

    fn list_candidates(&mut self, layout: &Layout<'_>, from: usize, to: usize) -> Vec<usize> {
        if self.held.is_empty() {
            for at in layout.groups[self.group].members.iter().copied() {
                let replicas = &layout.partitions[at].replicas;
                let counted = if self.measure == Measure::Leaders { 1 } else { replicas.len() };
                for broker in replicas.iter().take(counted) {
                    self.held.entry(*broker).or_default().push(at);
                }
            }
        }

        let held = self.held.get(&from).into_iter().flatten().copied();
        let mut candidates: Vec<usize> =
            held.filter(|at| self.is_allowed(layout, &layout.partitions[*at], from, to)).collect();
        candidates.sort_by_cached_key(|at| Reverse((self.cost(&layout.partitions[*at], from, to), *at)));
        candidates
    }

    fn is_allowed(&self, layout: &Layout<'_>, partition: &Partition<'_>, from: usize, to: usize) -> bool {
        match self.measure {
            Measure::Replicas => {
                layout.may_move(partition, from, to) && layout.keeps_counts(partition, from, to, self.level)
            }
            Measure::Leaders => {
                let of_topic = &layout.groups[partition.groups[TOPIC]].leaders;
                partition.may_change
                    && partition.replicas.first() == Some(&from)
                    && partition.replicas.contains(&to)
                    && (self.level == TOPIC || of_topic[from] > of_topic[to])
            }
        }
    }

    fn cost(&self, partition: &Partition<'_>, from: usize, to: usize) -> i64 {
        match self.measure {
            // Of two that copy as much, the follower moves, which clients do not notice.
            Measure::Replicas => 2 * partition.copy_cost(from, to) + i64::from(partition.replicas[0] == from),
            // Clients notice a new leader, and each partition that changes at all is one more reassignment.
            Measure::Leaders => {
                let is_new = |broker| i64::from(partition.original.first() != Some(&broker));
                is_new(to) - is_new(from) + i64::from(partition.replicas == partition.original)
            }
        }
    }
}
