//! One quantity over an hour, six hours and a day, with the same number of values for each.

use std::collections::VecDeque;

use super::STEP;

/// Values of a range.
const VALUES: usize = 360;
/// A ring grows by so many places, and never beyond its [`VALUES`].
const PLACES: usize = 60;

/// How far a look goes back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Range {
    Hour,
    SixHours,
    Day,
}

impl Range {
    const ALL: [Range; 3] = [Range::Hour, Range::SixHours, Range::Day];

    /// The shortest that holds so many hours.
    pub(crate) fn of(hours: u32) -> Range {
        match hours {
            0..=1 => Range::Hour,
            2..=6 => Range::SixHours,
            _ => Range::Day,
        }
    }

    /// Steps that one value is the mean of.
    const fn steps(self) -> u64 {
        match self {
            Range::Hour => 1,
            Range::SixHours => 6,
            Range::Day => 24,
        }
    }

    /// From one value to the next.
    pub(crate) fn step_seconds(self) -> u32 {
        u32::try_from(self.steps() * STEP.as_secs()).unwrap_or(u32::MAX)
    }
}

/// The rings of one quantity.
#[derive(Debug, Default)]
pub(super) struct Series {
    rings: [Ring; Range::ALL.len()],
}

#[derive(Debug, Default)]
struct Ring {
    /// The oldest first; not a number where nothing is known.
    values: VecDeque<f32>,
    /// Of the value that is not whole yet.
    sum: f64,
    count: u32,
}

impl Series {
    /// Adds the value of a step, after `missed` ones without any.
    pub(super) fn push(&mut self, step: u64, missed: u64, value: f32) {
        for (ring, range) in self.rings.iter_mut().zip(Range::ALL) {
            // More gaps than it holds are as many as it holds.
            let missed = missed.min(VALUES as u64 * range.steps());
            for at in step - missed..=step {
                ring.push(if at < step { f32::NAN } else { value }, (at + 1).is_multiple_of(range.steps()));
            }
        }
    }

    /// The oldest first. The last one may be the mean of a part of its time.
    pub(super) fn values(&self, range: Range) -> Vec<Option<f32>> {
        let ring = &self.rings[range as usize];
        let part = (ring.count > 0).then(|| ring.mean());
        let mut values: Vec<Option<f32>> =
            ring.values.iter().copied().chain(part).map(|value| Some(value).filter(|value| !value.is_nan())).collect();
        values.drain(..values.len().saturating_sub(VALUES));
        values
    }

    /// The newest value; not a number where it is not known.
    pub(super) fn newest(&self) -> f32 {
        self.rings[0].values.back().copied().unwrap_or(f32::NAN)
    }

    /// How much it changes each second, by the line that fits the last `count` values best. None with fewer than `min`.
    pub(super) fn slope(&self, count: usize, min: usize) -> Option<f64> {
        let values = &self.rings[0].values;
        let last = values.iter().rev().take(count).enumerate().filter(|(_, value)| !value.is_nan());
        let points: Vec<(f64, f64)> = last.map(|(index, value)| (-(index as f64), f64::from(*value))).collect();
        if points.len() < min.max(2) {
            return None;
        }
        let number = points.len() as f64;
        let sum = points.iter().fold((0.0, 0.0), |(x, y), point| (x + point.0, y + point.1));
        let middle = (sum.0 / number, sum.1 / number);
        let part = |of: fn(f64, f64) -> f64| points.iter().map(|(x, y)| of(x - middle.0, y - middle.1)).sum::<f64>();
        let (along, spread) = (part(|x, y| x * y), part(|x, _| x * x));
        Some(along / spread / STEP.as_secs_f64())
    }
}

impl Ring {
    fn push(&mut self, value: f32, is_last: bool) {
        if !value.is_nan() {
            self.sum += f64::from(value);
            self.count += 1;
        }
        if !is_last {
            return;
        }
        let mean = self.mean();
        (self.sum, self.count) = (0.0, 0);
        if self.values.len() == VALUES {
            self.values.pop_front();
        } else if self.values.len() == self.values.capacity() {
            self.values.reserve_exact(PLACES);
        }
        self.values.push_back(mean);
    }

    fn mean(&self) -> f32 {
        if self.count == 0 { f32::NAN } else { (self.sum / f64::from(self.count)) as f32 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(steps: std::ops::Range<u64>) -> Series {
        let mut series = Series::default();
        steps.for_each(|step| series.push(step, 0, step as f32));
        series
    }

    #[test]
    fn each_range_has_its_means_and_its_end() {
        let series = filled(0..100_000);
        let expected = [(Range::Hour, 99_999.0), (Range::SixHours, 99_997.5), (Range::Day, 99_991.5)];
        for (range, last) in expected {
            let values = series.values(range);
            assert_eq!((values.len(), values[VALUES - 1]), (VALUES, Some(last)), "{range:?}");
            assert_eq!(values[VALUES - 3].zip(values[VALUES - 2]).map(|(a, b)| b - a), Some(range.steps() as f32));
        }
        assert!(series.rings.iter().all(|ring| ring.values.capacity() <= VALUES), "it takes no more than it holds");
    }

    #[test]
    fn what_is_not_whole_yet_is_seen() {
        assert_eq!(filled(0..8).values(Range::SixHours), [Some(2.5), Some(6.5)]);
        assert_eq!(filled(0..2).values(Range::Day), [Some(0.5)]);
    }

    #[test]
    fn a_long_gap_costs_no_more_than_the_ring() {
        let mut series = filled(0..10);
        series.push(u64::MAX / 2, u64::MAX / 2 - 10, 7.0);
        for range in Range::ALL {
            let values = series.values(range);
            assert_eq!((values.len(), values.iter().flatten().count()), (VALUES, 1), "{range:?}");
        }
    }

    #[test]
    fn the_trend_is_that_of_the_last_values() {
        let mut series = filled(0..100);
        assert_eq!(series.slope(30, 3), Some(0.1));
        (100..130).for_each(|step| series.push(step, 0, 50.0));
        assert_eq!(series.slope(30, 3), Some(0.0));
        assert_eq!(filled(0..2).slope(30, 3), None);
        assert_eq!(Series::default().slope(30, 0), None);
    }
}
