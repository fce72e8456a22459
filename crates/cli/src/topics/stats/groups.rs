//! Totals by group, in bounded memory.
//!
//! When the table is full, the samples of further groups go to temporary files, and all totals stay exact. To find only
//! the most frequent groups, the smaller half is dropped instead, as in lossy counting. For every group then,
//!
//! ```text
//! counted records ≤ true records ≤ counted records + uncounted_max
//! ```
//! and a group that is not in the table has at most `dropped_max` records.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::io;

use clap::ValueEnum;

use super::decimal::Decimal;
use super::sample::{Names, Sample};
use super::spill::{self, Spill};

/// The groups that are counted in memory.
pub(super) const GROUPS_MAX: usize = 100_000;

/// The value of `--sort`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum Order {
    /// The most records
    Records,
    /// The most bytes
    Bytes,
    /// The largest sum, of the first --sum
    Sum,
    /// By name, which for hours, days and months is by time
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
    /// One for each `--sum`.
    pub(super) sums: Vec<Sum>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Sum {
    pub(super) value: Decimal,
    /// The records that had a number for it.
    pub(super) records: u64,
}

impl Totals {
    pub(super) fn new(sum_count: usize) -> Totals {
        Totals { sums: vec![Sum::default(); sum_count], ..Totals::default() }
    }

    pub(super) fn add(&mut self, sample: &Sample) {
        self.records += 1;
        self.bytes += sample.bytes;
        widen(&mut self.sizes, sample.bytes);
        if sample.timestamp >= 0 {
            widen(&mut self.timestamps, sample.timestamp);
        }

        for (sum, number) in self.sums.iter_mut().zip(&sample.numbers) {
            if let Some(number) = number {
                sum.value.add(number);
                sum.records += 1;
            }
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

/// What happens to a new group when the table is full.
#[derive(Clone, Copy, Debug)]
pub(super) enum Overflow {
    DropRare,
    Spill,
}

/// The result of the grouping.
#[derive(Debug)]
pub(super) struct Ranking {
    /// Ties are ordered by name, so that the output is repeatable.
    pub(super) first: Vec<(Names, Group)>,
    /// The number of groups; none if some were dropped.
    pub(super) count: Option<usize>,
    /// The most records that a dropped group can have.
    pub(super) dropped_max: u64,
}

pub(super) struct Groups {
    capacity: usize,
    overflow: Overflow,
    groups: HashMap<Names, Group>,
    dropped_max: u64,
    spill: Option<Spill>,
}

impl Groups {
    pub(super) fn new(capacity: usize, overflow: Overflow) -> Groups {
        Groups { capacity, overflow, groups: HashMap::new(), dropped_max: 0, spill: None }
    }

    pub(super) fn add(&mut self, mut sample: Sample) -> io::Result<()> {
        if self.groups.len() == self.capacity && !self.groups.contains_key(&sample.group) {
            if self.spill.is_none() {
                self.make_room();
            }
            if let Some(spill) = &mut self.spill {
                return spill.write(&sample);
            }
        }

        let group = self.groups.entry(std::mem::take(&mut sample.group)).or_insert_with(|| Group {
            totals: Totals::new(sample.numbers.len()),
            partition: Some(sample.partition),
            uncounted_max: self.dropped_max,
        });
        group.totals.add(&sample);
        if group.partition != Some(sample.partition) {
            group.partition = None;
        }
        Ok(())
    }

    /// Keeps the first `top` groups.
    pub(super) fn into_ranking(self, top: usize, order: Order) -> io::Result<Ranking> {
        let Groups { capacity, overflow, groups, dropped_max, spill } = self;
        let mut count = groups.len();
        let mut first: Vec<(Names, Group)> = groups.into_iter().collect();
        keep_first(&mut first, top, order);

        // The table and the files have no group in common, so the first groups of all are among the first of each.
        for file in spill.map(Spill::into_files).transpose()?.unwrap_or_default() {
            let mut part = Groups::new(capacity, overflow);
            spill::read(file, |sample| part.add(sample))?;

            let ranking = part.into_ranking(top, order)?;
            count += ranking.count.expect("a table that spills drops no group");
            first.extend(ranking.first);
            keep_first(&mut first, top, order);
        }
        Ok(Ranking { first, count: (dropped_max == 0).then_some(count), dropped_max })
    }

    fn make_room(&mut self) {
        match self.overflow {
            Overflow::DropRare => self.drop_smaller_half(),
            Overflow::Spill => match Spill::create() {
                Ok(spill) => self.spill = Some(spill),
                // A container may have no directory to write to. The totals are exact in memory too.
                Err(_) => self.capacity = usize::MAX,
            },
        }
    }

    fn drop_smaller_half(&mut self) {
        let mut bounds: Vec<u64> = self.groups.values().map(Group::records_max).collect();
        let (_, &mut median, _) = bounds.select_nth_unstable(self.capacity / 2);
        assert!(median > self.dropped_max, "every group has a record beyond those that were dropped");

        self.groups.retain(|_, group| group.records_max() > median);
        self.dropped_max = median;
    }
}

fn keep_first(groups: &mut Vec<(Names, Group)>, top: usize, order: Order) {
    let compare = |(left_names, left): &(Names, Group), (right_names, right): &(Names, Group)| {
        let (left, right) = (&left.totals, &right.totals);
        let by_figure = match order {
            Order::Records => right.records.cmp(&left.records),
            Order::Bytes => right.bytes.cmp(&left.bytes),
            Order::Sum => match (left.sums.first(), right.sums.first()) {
                (Some(left), Some(right)) => right.value.compare(&left.value),
                _ => Ordering::Equal,
            },
            Order::Name => Ordering::Equal,
        };
        by_figure.then_with(|| left_names.cmp(right_names))
    };

    if top < groups.len() {
        groups.select_nth_unstable_by(top, compare);
        groups.truncate(top);
        groups.shrink_to_fit();
    }
    // This sort merges runs that are in order already.
    groups.sort_by(compare);
}

#[cfg(test)]
mod tests {
    use super::super::sample::Name;
    use super::*;

    #[test]
    fn spilled_groups_have_the_totals_of_those_in_memory() {
        let ranking = |capacity, top, order| {
            let mut groups = Groups::new(capacity, Overflow::Spill);
            for index in 0..3000_i64 {
                // The largest sum is in one late record. Names have every kind of byte that a file could mistake.
                let (key, number) =
                    if index == 2500 { (9999, 1_000_000) } else { (index * index % 997, index % 7 - 3) };
                let odd = [None, Some(Name::new(b"")), Some(Name::new(b"\",\r\n\xff")), Some(Name::new(&[b'x'; 300]))];
                let group = vec![Some(Name::new(key.to_string().as_bytes())), odd[key as usize % 4].clone()];
                let numbers = vec![Decimal::parse(&format!("{number}.01")), None];
                let sample = Sample { partition: (key % 3) as i32, timestamp: index - 1, bytes: 7, group, numbers };
                groups.add(sample).unwrap();
                assert!(groups.groups.len() <= capacity);
            }

            let Ranking { first, count, .. } = groups.into_ranking(top, order).unwrap();
            let rows = first.into_iter().map(|(names, Group { totals, partition, .. })| {
                let sums: Vec<_> = totals.sums.iter().map(|sum| (sum.value.to_string(), sum.records)).collect();
                (names, partition, totals.records, totals.bytes, totals.timestamps, sums)
            });
            (count, rows.collect::<Vec<_>>())
        };

        for (top, order) in [(5, Order::Sum), (5, Order::Bytes), (usize::MAX, Order::Name)] {
            assert_eq!(ranking(16, top, order), ranking(GROUPS_MAX, top, order));
        }
        let (_, largest) = ranking(16, 1, Order::Sum);
        assert_eq!(largest[0].5[0], ("1000000.01".to_owned(), 1));
    }

    #[test]
    fn the_bounds_hold_for_every_group_while_others_are_dropped() {
        const CAPACITY: usize = 64;
        const RECORDS: u64 = 20_000;
        let mut groups = Groups::new(CAPACITY, Overflow::DropRare);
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
            groups
                .add(Sample { partition: 0, timestamp: 0, bytes: 1, group: vec![Some(name)], numbers: Vec::new() })
                .unwrap();
            assert!(groups.groups.len() <= CAPACITY);
        }

        assert!(groups.dropped_max <= 2 * RECORDS / CAPACITY as u64);
        for (name, records) in exact {
            match groups.groups.get(&[Some(name)][..]) {
                Some(group) => assert!((group.totals.records..=group.records_max()).contains(&records)),
                None => assert!(records <= groups.dropped_max),
            }
        }

        let Ranking { first, count, .. } = groups.into_ranking(2, Order::Records).unwrap();
        assert_eq!(count, None);
        assert_eq!(first[0].0, [Some(Name::new(b"0"))]);
        assert_eq!(first[0].1.uncounted_max, 0);
        assert_eq!(first[1].0, [Some(Name::new(b"1"))]);
    }
}
