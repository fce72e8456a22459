//! The order of followers. The second replica takes over when the preferred leader fails, so the partitions of one leader need different
//! second replicas: otherwise one broker inherits all of them.

use std::collections::BTreeMap;

/// How many partitions have each pair of first and second replica.
#[derive(Default)]
pub(super) struct Successors(BTreeMap<(i32, i32), usize>);

impl Successors {
    fn count(&self, leader: i32, follower: i32) -> usize {
        self.0.get(&(leader, follower)).copied().unwrap_or(0)
    }

    /// Counts a partition as it is.
    pub(super) fn add(&mut self, replicas: &[i32]) {
        if let [leader, successor, ..] = *replicas {
            *self.0.entry((leader, successor)).or_default() += 1;
        }
    }

    /// Puts the follower second that succeeds this leader least often, and counts the partition. Returns whether the order changed.
    fn choose(&mut self, replicas: &mut [i32]) -> bool {
        let [leader, followers @ ..] = replicas else { return false };
        let fewest = (0..followers.len()).min_by_key(|at| self.count(*leader, followers[*at]));
        let Some(fewest) = fewest else { return false };
        followers[..=fewest].rotate_right(1);
        self.add(replicas);
        fewest > 0
    }

    /// As [`Successors::choose`], for a partition that is counted already.
    pub(super) fn improve(&mut self, replicas: &mut [i32]) -> bool {
        if let [leader, successor, ..] = *replicas {
            *self.0.entry((leader, successor)).or_default() -= 1;
        }
        self.choose(replicas)
    }
}
