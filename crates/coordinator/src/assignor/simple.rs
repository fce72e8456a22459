//! The assignor of share groups. It assigns each topic by itself, so that a busy topic gets all its subscribers.
//!
//! Every partition has the same number of members: the fewest that leave no subscriber without one. Members keep their partitions
//! where the balance allows it.

use std::collections::{BTreeMap, BTreeSet};

/// The sorted partitions of each subscriber of one topic. `previous` has what each had, which may no longer exist.
pub(crate) fn assign(partitions: &BTreeSet<i32>, previous: &[&[i32]]) -> Vec<Vec<i32>> {
    let mut assigned = vec![Vec::new(); previous.len()];
    if partitions.is_empty() || previous.is_empty() {
        return assigned;
    }
    let sharing = previous.len().div_ceil(partitions.len());
    let slots = sharing * partitions.len();
    let (quota, mut spare) = (slots / previous.len(), slots % previous.len());
    let mut vacancies: BTreeMap<i32, usize> = partitions.iter().map(|partition| (*partition, sharing)).collect();
    for (kept, previous) in assigned.iter_mut().zip(previous) {
        for partition in *previous {
            let has_room = kept.len() < quota + usize::from(spare > 0);
            if let Some(vacant) = vacancies.get_mut(partition).filter(|vacant| has_room && **vacant > 0) {
                *vacant -= 1;
                kept.push(*partition);
            }
        }
        spare -= usize::from(kept.len() > quota);
    }
    let mut by_load: BTreeSet<(usize, usize)> = assigned.iter().map(Vec::len).zip(0..).collect();
    for (partition, vacant) in vacancies {
        let lacks = |member: usize| sharing == 1 || !assigned[member].contains(&partition);
        let chosen: Vec<_> = by_load.iter().copied().filter(|(_, member)| lacks(*member)).take(vacant).collect();
        for (load, member) in chosen {
            by_load.remove(&(load, member));
            by_load.insert((load + 1, member));
            assigned[member].push(partition);
        }
    }
    assigned.iter_mut().for_each(|partitions| partitions.sort_unstable());
    assigned
}
