//! Totals by group, in bounded memory.
//!
//! When the table is full, the smaller half of the groups is dropped, as in lossy counting. For every group,
//!
//! ```text
//! counted records ≤ true records ≤ counted records + uncounted_max
//! ```
//! and a group that is not in the table has at most `dropped_max` records.

use std::cmp::Reverse;
use std::collections::HashMap;

use clap::ValueEnum;

use super::decimal::Decimal;
use super::sample::{Name, Sample};

/// Up to this many groups are counted exactly.
pub(super) const GROUPS_MAX: usize = 100_000;

/// The value of `--sort`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum Order {
    /// The most records
    Records,
    /// The most bytes
    Bytes,
    /// The largest sum
    Sum,
    /// By name, which for hours is by time
    Name,
}

/// The figures of some records.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// The smallest and the largest size of a record.
    pub(super) sizes: Option<(u64, u64)>,
    /// The oldest and the newest timestamp.
    pub(super) timestamps: Option<(i64, i64)>,
    pub(super) sum: Decimal,
    /// The records that had a number for the sum.
    pub(super) summed_records: u64,
}

impl Totals {
    pub(super) fn add(&mut self, sample: &Sample) {
        self.records += 1;
        self.bytes += sample.bytes;
        widen(&mut self.sizes, sample.bytes);
        if sample.timestamp >= 0 {
            widen(&mut self.timestamps, sample.timestamp);
        }

        if let Some(number) = &sample.number {
            self.sum.add(number);
            self.summed_records += 1;
        }
    }
}

fn widen<T: Copy + Ord>(bounds: &mut Option<(T, T)>, value: T) {
    let (least, most) = bounds.unwrap_or((value, value));
    *bounds = Some((least.min(value), most.max(value)));
}

/// The records with one name.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) totals: Totals,
    /// None if its records are in several partitions.
    pub(super) partition: Option<i32>,
    /// How many of its records may have been dropped before `totals` began. If none, the totals are exact.
    pub(super) uncounted_max: u64,
}

impl Group {
    pub(super) fn records_max(&self) -> u64 {
        self.totals.records + self.uncounted_max
    }
}

pub(super) struct Groups {
    capacity: usize,
    groups: HashMap<Option<Name>, Group>,
    dropped_max: u64,
}

impl Groups {
    pub(super) fn new(capacity: usize) -> Groups {
        Groups { capacity, groups: HashMap::new(), dropped_max: 0 }
    }

    pub(super) fn add(&mut self, mut sample: Sample) {
        let name = sample.group.take();
        if self.groups.len() == self.capacity && !self.groups.contains_key(&name) {
            self.drop_smaller_half();
        }

        let group = self.groups.entry(name).or_insert_with(|| Group {
            totals: Totals::default(),
            partition: Some(sample.partition),
            uncounted_max: self.dropped_max,
        });
        group.totals.add(&sample);
        if group.partition != Some(sample.partition) {
            group.partition = None;
        }
    }

    /// The number of groups; none once some were dropped.
    pub(super) fn count(&self) -> Option<usize> {
        (self.dropped_max == 0).then_some(self.groups.len())
    }

    /// The most records that a dropped group can have.
    pub(super) fn dropped_max(&self) -> u64 {
        self.dropped_max
    }

    /// The first `count` groups. Ties are ordered by name, so that the output is repeatable.
    pub(super) fn first(&self, count: usize, order: Order) -> Vec<(Option<&Name>, &Group)> {
        let mut groups: Vec<_> = self.groups.iter().map(|(name, group)| (name.as_ref(), group)).collect();
        groups.sort_unstable_by_key(|(name, _)| *name);
        match order {
            Order::Records => groups.sort_by_key(|(_, group)| Reverse(group.totals.records)),
            Order::Bytes => groups.sort_by_key(|(_, group)| Reverse(group.totals.bytes)),
            Order::Sum => groups.sort_by(|(_, left), (_, right)| right.totals.sum.compare(&left.totals.sum)),
            Order::Name => {}
        }

        groups.truncate(count);
        groups
    }

    fn drop_smaller_half(&mut self) {
        let mut bounds: Vec<u64> = self.groups.values().map(Group::records_max).collect();
        let (_, &mut median, _) = bounds.select_nth_unstable(self.capacity / 2);
        assert!(median > self.dropped_max, "every group has a record beyond those that were dropped");

        self.groups.retain(|_, group| group.records_max() > median);
        self.dropped_max = median;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bounds_hold_for_every_group_while_others_are_dropped() {
        const CAPACITY: usize = 64;
        const RECORDS: u64 = 20_000;
        let mut groups = Groups::new(CAPACITY);
        let mut exact = HashMap::<Name, u64>::new();
        for index in 0..RECORDS {
            // Key 0 is hot from the start, and key 1 only in the second half.
            let key = match index % 5 {
                0 => 0,
                1 if index > RECORDS / 2 => 1,
                _ => 2 + index * index % 997,
            };
            let name = Name::new(key.to_string().as_bytes());
            *exact.entry(name.clone()).or_default() += 1;
            groups.add(Sample { partition: 0, timestamp: 0, bytes: 1, group: Some(name), number: None });
            assert!(groups.groups.len() <= CAPACITY);
        }

        assert_eq!(groups.count(), None);
        assert!(groups.dropped_max() <= 2 * RECORDS / CAPACITY as u64);
        for (name, records) in exact {
            match groups.groups.get(&Some(name)) {
                Some(group) => assert!((group.totals.records..=group.records_max()).contains(&records)),
                None => assert!(records <= groups.dropped_max()),
            }
        }

        let first = groups.first(2, Order::Records);
        assert_eq!((first[0].0, first[0].1.uncounted_max), (Some(&Name::new(b"0")), 0));
        assert_eq!(first[1].0, Some(&Name::new(b"1")));
    }
}
