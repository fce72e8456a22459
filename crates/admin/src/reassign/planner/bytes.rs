//! Evens out the bytes on disk, without making any count less even.
//!
//! A broker hands a replica to one that has a tenth less, and takes a smaller one back unless it also has more
//! replicas. That ends as soon as the two are within a tenth.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::layout::{CLUSTER, Layout, Partition, Role, SAME_FACTOR, TOPIC};

/// A broker may have one part in this many less than another.
const TOLERANCE_DIVISOR: i64 = 10;
/// A smaller difference is never an imbalance. Otherwise a few commits would unbalance a cluster that is nearly empty.
const DIFFERENCE_MIN_BYTES: i64 = 1 << 20;

/// How readily an exchange is made.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effort {
    /// It takes neither broker past the other or the mean, and at least half of what it copies is a gain.
    Thrifty,
    /// It only has to narrow the difference, by a tenth of what it copies.
    Thorough,
}

/// One pass over the pairs of brokers that are out of balance. Returns whether anything moved.
pub(super) fn balance(layout: &mut Layout<'_>) -> bool {
    let mut live = layout.live_brokers();
    live.sort_by_key(|broker| layout.brokers[*broker].bytes);

    let staying: Vec<i64> =
        layout.brokers.iter().filter(|one| one.role != Role::Leaving).map(|one| one.bytes).collect();
    let mean = staying.iter().sum::<i64>() / staying.len().max(1) as i64;

    for effort in [Effort::Thrifty, Effort::Thorough] {
        let mut has_moved = false;
        for heavy in live.iter().rev().copied() {
            for light in live.iter().copied() {
                let pair = Pair { heavy, light, mean, effort };
                has_moved |= pair.shift_max(layout) > 0 && pair.balance(layout);
            }
        }
        if has_moved {
            return true;
        }
    }
    false
}

struct Pair {
    heavy: usize,
    light: usize,
    mean: i64,
    effort: Effort,
}

/// What the light broker can give back: the size and position of each partition, by its group, and by whether giving
/// it back saves a copy.
type Returns = BTreeMap<(usize, bool), BTreeSet<(i64, usize)>>;

impl Pair {
    fn difference(&self, layout: &Layout<'_>) -> i64 {
        layout.brokers[self.heavy].bytes - layout.brokers[self.light].bytes
    }

    /// The most bytes that one exchange may shift to the light broker; not positive if the two are balanced.
    fn shift_max(&self, layout: &Layout<'_>) -> i64 {
        let (heavy, light) = (layout.brokers[self.heavy].bytes, layout.brokers[self.light].bytes);
        let difference = heavy - light;
        if difference <= (heavy / TOLERANCE_DIVISOR).max(DIFFERENCE_MIN_BYTES) {
            return 0;
        }

        match self.effort {
            Effort::Thrifty => (heavy - self.mean).min(self.mean - light),
            Effort::Thorough => difference - difference / TOLERANCE_DIVISOR,
        }
    }

    fn balance(&self, layout: &mut Layout<'_>) -> bool {
        let Pair { heavy, light, .. } = *self;
        let mut offers = Vec::new();
        let mut returns = Returns::new();
        for (at, partition) in layout.partitions.iter().enumerate() {
            if layout.may_move(partition, heavy, light) {
                offers.push(at);
            } else if layout.may_move(partition, light, heavy) {
                for key in self.keys(layout, partition) {
                    returns.entry(key).or_default().insert((partition.size_bytes, at));
                }
            }
        }

        // Replicas that are copied anyway come first, and then the largest, which need the fewest returns.
        offers.sort_by_cached_key(|at| {
            let partition = &layout.partitions[*at];
            (partition.copy_cost(heavy, light) > 0, Reverse(partition.size_bytes))
        });

        let mut has_moved = false;
        for offer in offers {
            let partition = &layout.partitions[offer];
            if self.shift_max(layout) <= 0 {
                break;
            }
            if !layout.may_move(partition, heavy, light) {
                continue;
            }

            if layout.keeps_counts(partition, heavy, light, CLUSTER + 1) && self.is_worthwhile(layout, partition, 0) {
                layout.move_replica(offer, heavy, light);
                has_moved = true;
            } else if let Some(back) = self.find_return(layout, partition, &mut returns) {
                layout.move_replica(offer, heavy, light);
                layout.move_replica(back, light, heavy);
                has_moved = true;
            }
        }
        has_moved
    }

    /// Where a partition of the light broker is listed. It can go back for one of its own topic, and for one of
    /// another topic if the light broker has more of its topic.
    fn keys(&self, layout: &Layout<'_>, partition: &Partition<'_>) -> Vec<(usize, bool)> {
        let mut groups = vec![partition.groups[TOPIC]];
        if layout.keeps_counts(partition, self.light, self.heavy, SAME_FACTOR) {
            groups.push(partition.groups[SAME_FACTOR]);
        }

        let mut keys: Vec<_> = groups.iter().map(|group| (*group, false)).collect();
        if partition.copy_cost(self.light, self.heavy) < 0 {
            keys.extend(groups.iter().map(|group| (*group, true)));
        }
        keys
    }

    /// The smallest partition that the light broker can give for `offer`; first among those that then need no copy.
    fn find_return(&self, layout: &Layout<'_>, offer: &Partition<'_>, returns: &mut Returns) -> Option<usize> {
        let Pair { heavy, light, .. } = *self;
        let may_change_topic = layout.keeps_counts(offer, heavy, light, SAME_FACTOR);
        let groups = &offer.groups[..=if may_change_topic { SAME_FACTOR } else { TOPIC }];
        let size_min = offer.size_bytes - self.shift_max(layout);

        let mut found = Vec::new();
        for (group, saves_copy) in groups.iter().flat_map(|group| [(*group, true), (*group, false)]) {
            let Some(listed) = returns.get_mut(&(group, saves_copy)) else { continue };
            while let Some((size, at)) = listed.range((size_min, 0)..).next().copied() {
                let back = &layout.partitions[at];
                let keeps_counts = back.groups == offer.groups
                    || (back.factor == offer.factor
                        && may_change_topic
                        && layout.keeps_counts(back, light, heavy, SAME_FACTOR));
                if keeps_counts && layout.may_move(back, light, heavy) {
                    found.extend(self.is_worthwhile(layout, offer, size).then_some((!saves_copy, size, at)));
                    break;
                }
                // An earlier exchange has taken it, or ruled it out.
                listed.remove(&(size, at));
            }
        }
        found.into_iter().min().map(|(.., at)| at)
    }

    fn is_worthwhile(&self, layout: &Layout<'_>, offer: &Partition<'_>, returned_bytes: i64) -> bool {
        let (shift, difference) = (offer.size_bytes - returned_bytes, self.difference(layout));
        // What is shifted past the middle is no gain.
        let gain = shift.min(difference - shift);
        let copied_per_gain = if self.effort == Effort::Thrifty { 2 } else { TOLERANCE_DIVISOR };
        // Small partitions stay if all of them together could not make up for a large one.
        let gain_min = difference / (2 * layout.replica_count(self.heavy) as i64);

        shift <= self.shift_max(layout)
            && gain > gain_min
            && gain.saturating_mul(copied_per_gain) >= offer.size_bytes + returned_bytes
    }
}
