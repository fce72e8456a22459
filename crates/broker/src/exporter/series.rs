//! Families with a sample for each topic, partition or group, of which there may be any number: a family writes so many
//! samples at most, and what it left out is counted in `hanzo_metrics_series_left_out`.

use super::families::{Families, Family, Kind};

/// Writes such families into an families.
#[derive(Debug)]
pub(super) struct Series<'a> {
    families: &'a mut Families,
    max: usize,
    left_out: Vec<(&'static str, usize)>,
}

impl<'a> Series<'a> {
    /// No family will have more than `max` samples.
    pub(super) fn new(families: &'a mut Families, max: usize) -> Series<'a> {
        Series { families, max, left_out: Vec::new() }
    }

    /// A family with the sample that `write` writes for each item, in their order.
    pub(super) fn family<T>(
        &mut self,
        family: (&'static str, Kind, &'static str),
        items: impl Iterator<Item = T>,
        write: impl Fn(&mut Family<'_>, T),
    ) {
        self.part_of_family(family, 0, items, write);
    }

    /// The same for the first items of `total`.
    pub(super) fn part_of_family<T>(
        &mut self,
        (name, kind, help): (&'static str, Kind, &'static str),
        total: usize,
        items: impl Iterator<Item = T>,
        write: impl Fn(&mut Family<'_>, T),
    ) {
        let mut family = self.families.family(name, kind, help);
        let mut count = 0;
        for item in items {
            count += 1;
            if count <= self.max {
                write(&mut family, item);
            }
        }
        let count = count.max(total);
        if count > self.max {
            self.left_out.push((name, count - self.max));
        }
    }

    /// For families whose labels come from fixed lists.
    pub(super) fn unlimited(&mut self) -> &mut Families {
        self.families
    }

    /// Writes what was left out.
    pub(super) fn finish(self) {
        let help = "Samples omitted from this scrape because of hanzo.metrics.max.series, by family.";
        let mut family = self.families.family("hanzo_metrics_series_left_out", Kind::Gauge, help);
        for (name, count) in self.left_out {
            family.integer(&[("family", name)], count as u64);
        }
    }
}
