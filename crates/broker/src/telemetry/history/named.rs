//! Series by name, of which there may be any number: the largest are kept.

use std::collections::HashMap;

use super::series::Series;

/// Names that may take the place of others at one step.
const CHANGES_MAX: usize = 16;
/// Who takes a place is so many times larger than the one that had it, or the two would take turns.
const LARGER: f32 = 2.0;
/// A size is a mean over about so many steps.
const SIZE_STEPS: f32 = 360.0;

/// At most so many series.
#[derive(Debug)]
pub(super) struct Named {
    max: usize,
    series: HashMap<Box<str>, Entry>,
}

#[derive(Debug)]
struct Entry {
    series: Series,
    size: f32,
    /// The last step that had it.
    step: u64,
}

impl Named {
    pub(super) fn new(max: usize) -> Named {
        Named { max, series: HashMap::new() }
    }

    /// Adds the values of a step, after `missed` ones without any. Names that are not among them are forgotten.
    pub(super) fn note(&mut self, step: u64, missed: u64, values: &[(Box<str>, f32)]) {
        let mut others = Vec::new();
        for (name, value) in values {
            match self.series.get_mut(name) {
                Some(entry) => {
                    entry.series.push(step, missed, *value);
                    entry.step = step;
                    if !value.is_nan() {
                        entry.size += (value - entry.size) / SIZE_STEPS;
                    }
                }
                None if *value > 0.0 => others.push((name, *value)),
                None => {}
            }
        }
        self.series.retain(|_, entry| entry.step == step);
        others.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        let mut changes = 0;
        for (name, value) in others {
            if self.series.len() >= self.max {
                if changes == CHANGES_MAX || !self.make_room(value) {
                    break;
                }
                changes += 1;
            }
            let mut series = Series::default();
            series.push(step, 0, value);
            self.series.insert(name.clone(), Entry { series, size: value, step });
        }
    }

    /// Forgets the smallest, if it is much smaller than this.
    fn make_room(&mut self, value: f32) -> bool {
        let smallest = self.series.iter().min_by(|(_, a), (_, b)| a.size.total_cmp(&b.size));
        let Some((name, _)) = smallest.filter(|(_, entry)| value > entry.size * LARGER) else { return false };
        let name = name.clone();
        self.series.remove(&name).is_some()
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.series.remove(name);
    }

    pub(super) fn get(&self, name: &str) -> Option<&Series> {
        self.series.get(name).map(|entry| &entry.series)
    }

    /// The one whose newest value is the smallest.
    pub(super) fn smallest(&self) -> Option<&Series> {
        let series = self.series.values().map(|entry| &entry.series).filter(|series| !series.newest().is_nan());
        series.min_by(|a, b| a.newest().total_cmp(&b.newest()))
    }

    /// How much each changes, where there are values enough.
    pub(super) fn slopes(&self, count: usize, min: usize) -> Vec<(Box<str>, f64)> {
        let slopes = self.series.iter();
        slopes.filter_map(|(name, entry)| Some((name.clone(), entry.series.slope(count, min)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::series::Range;
    use super::*;

    fn values(values: &[(&str, f32)]) -> Vec<(Box<str>, f32)> {
        values.iter().map(|(name, value)| ((*name).into(), *value)).collect()
    }

    fn names(named: &Named) -> Vec<&str> {
        let mut names: Vec<&str> = named.series.keys().map(|name| &**name).collect();
        names.sort_unstable();
        names
    }

    #[test]
    fn the_largest_are_kept_and_do_not_take_turns() {
        let mut named = Named::new(2);
        named.note(0, 0, &values(&[("a", 5.0), ("b", 3.0), ("c", 4.0), ("d", 0.0)]));
        assert_eq!(names(&named), ["a", "c"]);
        named.note(1, 0, &values(&[("a", 5.0), ("b", 7.0), ("c", 4.0)]));
        assert_eq!(names(&named), ["a", "c"], "not much larger");
        named.note(2, 0, &values(&[("a", 5.0), ("b", 9.0), ("c", 4.0)]));
        assert_eq!(names(&named), ["a", "b"]);
    }

    #[test]
    fn who_is_gone_is_forgotten() {
        let mut named = Named::new(2);
        named.note(0, 0, &values(&[("a", 5.0), ("b", 3.0)]));
        named.note(1, 0, &values(&[("b", 0.0)]));
        assert_eq!(names(&named), ["b"]);
        assert_eq!(named.get("b").map(|series| series.values(Range::Hour)), Some(vec![Some(3.0), Some(0.0)]));
    }

    #[test]
    fn any_number_of_names_takes_bounded_memory() {
        let mut named = Named::new(50);
        for step in 0..20 {
            let many: Vec<(Box<str>, f32)> =
                (0..5_000).map(|n| (format!("{}", n + step * 1_000).into(), (n * step) as f32)).collect();
            named.note(step, 0, &many);
            assert!(named.series.len() <= 50);
        }
        assert_eq!(named.series.len(), 50);
    }
}
