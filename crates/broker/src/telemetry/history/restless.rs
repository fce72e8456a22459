//! Groups that share their partitions anew again and again, and hardly read meanwhile.

use std::collections::{HashMap, VecDeque};

/// Steps that are looked at: five minutes.
const STEPS: usize = 30;
/// Rebalances of a restless group in that time, and in each half of it. A rollout makes as many, and ends.
const REBALANCES_MIN: u32 = 10;
const HALF_MIN: u32 = 3;
/// Who has not rebalanced for a minute has settled.
const SETTLED_STEPS: usize = 6;
/// Groups that are watched.
const GROUPS_MAX: usize = 2_000;

/// The generations of the last steps, by group.
#[derive(Debug, Default)]
pub(super) struct Restless {
    groups: HashMap<Box<str>, VecDeque<i32>>,
}

impl Restless {
    /// Adds a step; groups that are not there are forgotten.
    pub(super) fn note(&mut self, generations: &[(Box<str>, i32)]) {
        let mut groups = HashMap::with_capacity(generations.len().min(GROUPS_MAX));
        for (group, generation) in generations {
            if groups.len() == GROUPS_MAX {
                break;
            }
            let mut known = self.groups.remove(group).unwrap_or_default();
            if known.len() > STEPS {
                known.pop_front();
            }
            known.push_back(*generation);
            groups.insert(group.clone(), known);
        }
        self.groups = groups;
    }

    /// The restless ones with how often they rebalanced, the worst first.
    pub(super) fn found(&self) -> Vec<(Box<str>, u32)> {
        let mut found: Vec<(Box<str>, u32)> =
            self.groups.iter().filter_map(|(group, known)| Some((group.clone(), rebalances(known)?))).collect();
        found.sort_by(|(a_name, a), (b_name, b)| b.cmp(a).then_with(|| a_name.cmp(b_name)));
        found
    }
}

/// How often a restless group rebalanced; none of others.
fn rebalances(generations: &VecDeque<i32>) -> Option<u32> {
    let (first, last) = (*generations.front()?, *generations.back()?);
    let half = *generations.get(generations.len() / 2)?;
    let lately = *generations.get(generations.len().saturating_sub(SETTLED_STEPS + 1))?;
    let between = |from: i32, to: i32| u32::try_from(to.saturating_sub(from)).unwrap_or(0);
    let is_restless = between(first, last) >= REBALANCES_MIN
        && between(first, half) >= HALF_MIN
        && between(half, last) >= HALF_MIN
        && last != lately;
    is_restless.then(|| between(first, last))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(generations: impl Iterator<Item = i32>) -> Vec<(Box<str>, u32)> {
        let mut restless = Restless::default();
        generations.for_each(|generation| restless.note(&[("g".into(), generation)]));
        restless.found()
    }

    #[test]
    fn who_rebalances_without_end_is_found() {
        assert_eq!(found(0..100), [("g".into(), 30)]);
        assert_eq!(found((0..100).map(|step| step / 4)), [], "now and then is no illness");
        assert_eq!(found((0..100).map(|step| (step - 80).clamp(0, 12))), [], "it has settled");
        assert_eq!(found((0..100).map(|_| 500)), []);
    }

    #[test]
    fn groups_that_are_gone_are_forgotten() {
        let mut restless = Restless::default();
        let many: Vec<(Box<str>, i32)> = (0..5_000).map(|n| (n.to_string().into(), n)).collect();
        restless.note(&many);
        assert_eq!(restless.groups.len(), GROUPS_MAX);
        restless.note(&many[..3]);
        assert_eq!(restless.groups.len(), 3);
    }
}
