//! What this broker did over the last hours, in bounded memory: a value each [`STEP`] for an hour, and means of them for a day.
//!
//! - Of the broker each of [`TRACKS`]; of topics their size and incoming records, of groups their lag in records and seconds, of disks what is free.
//! - Of topics and groups the largest are kept, each kind [`NAMES_MAX`] at most. A series takes some 4.5 kB: all of it fits into 4 MB.
//! - Whoever is gone is forgotten at the next step, and everything at a restart.

mod named;
mod restless;
mod series;

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use stream_types::{Monotonic, Now, WallMillis};

use named::Named;
use restless::Restless;
use series::Series;

pub(crate) use series::Range;

/// From one value to the next.
pub(crate) const STEP: Duration = Duration::from_secs(10);
/// Topics that are kept, and groups.
const NAMES_MAX: usize = 256;
/// Sizes that are kept, each of one topic in one log directory.
const TOPIC_SIZES_MAX: usize = 96;
const DISKS_MAX: usize = 16;
/// A group's trend is that of the last five minutes.
const TREND_STEPS: usize = 30;
/// With fewer values there is no trend.
const TREND_STEPS_MIN: usize = 3;

/// What is kept of the broker, in this order.
pub(crate) const TRACKS: [&str; 8] = [
    "records_in_per_second",
    "bytes_in_per_second",
    "bytes_out_per_second",
    "produce_median_seconds",
    "produce_p99_seconds",
    "fetch_median_seconds",
    "fetch_p99_seconds",
    "lag_records",
];

/// The name of [`History::of_fullest_disk`].
pub(crate) const DISK_TRACK: &str = "disk_free_bytes";

/// What is noted at a step; not a number where a value is not known.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    /// In the order of [`TRACKS`].
    pub(crate) tracks: [f32; TRACKS.len()],
    /// Free bytes of the file system of each log directory.
    pub(crate) disks: Vec<(Box<str>, f32)>,
    /// Bytes of each topic in each log directory.
    pub(crate) topic_sizes: Vec<(Box<str>, f32)>,
    /// Records that come in (per second).
    pub(crate) topics: Vec<(Box<str>, f32)>,
    /// Lags of groups (records).
    pub(crate) lags: Vec<(Box<str>, f32)>,
    /// How long the oldest of those records have waited (seconds).
    pub(crate) ages: Vec<(Box<str>, f32)>,
    /// Generations of groups.
    pub(crate) generations: Vec<(Box<str>, i32)>,
}

/// The time over which the trend of a disk is taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskPeriod {
    /// Two of retention's default intervals, so that what it deletes is included.
    TenMinutes,
    Hour,
}

/// Bytes per second, by the names in [`Sample`].
#[derive(Debug)]
pub(crate) struct DiskTrends {
    pub(crate) free: HashMap<Box<str>, f64>,
    pub(crate) topic_sizes: HashMap<Box<str>, f64>,
}

/// The last hours.
#[derive(Debug)]
pub(crate) struct History {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    began: WallMillis,
    /// When the last values were noted, and the number of their step.
    last: Option<(WallMillis, u64)>,
    tracks: [Series; TRACKS.len()],
    disks: Named,
    topic_sizes: Named,
    topics: Named,
    lags: Named,
    ages: Named,
    restless: Restless,
}

/// When the values of a range end, and when the first of all was noted (milliseconds since 1970).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Times {
    pub(crate) began: i64,
    pub(crate) end: i64,
}

impl History {
    /// Nothing has happened yet.
    pub(crate) fn new(began: WallMillis) -> History {
        let state = State {
            began,
            last: None,
            tracks: Default::default(),
            disks: Named::new(DISKS_MAX),
            topic_sizes: Named::new(TOPIC_SIZES_MAX),
            topics: Named::new(NAMES_MAX),
            lags: Named::new(NAMES_MAX),
            ages: Named::new(NAMES_MAX),
            restless: Restless::default(),
        };
        History { state: Mutex::new(state) }
    }

    /// Adds a step. Those that were missed since the last one are gaps; a second one within a step is left out.
    pub(crate) fn note(&self, now: Now, sample: &Sample) {
        let step = number(now.monotonic);
        let mut state = self.state.lock();
        let missed = state.last.map_or(0, |(_, last)| step.saturating_sub(last + 1));
        if state.last.is_some_and(|(_, last)| step <= last) {
            return;
        }
        state.last = Some((now.wall, step));
        for (series, value) in state.tracks.iter_mut().zip(sample.tracks) {
            series.push(step, missed, value);
        }
        state.disks.note(step, missed, &sample.disks);
        state.topic_sizes.note(step, missed, &sample.topic_sizes);
        state.topics.note(step, missed, &sample.topics);
        state.lags.note(step, missed, &sample.lags);
        state.ages.note(step, missed, &sample.ages);
        state.restless.note(&sample.generations);
    }

    /// A new topic of the same name begins without values.
    pub(crate) fn forget_topic(&self, topic: &str) {
        self.state.lock().topics.remove(topic);
    }

    /// When the values begin and end.
    pub(crate) fn times(&self) -> Times {
        let state = self.state.lock();
        let end = state.last.map_or(state.began, |(end, _)| end);
        Times { began: state.began.0, end: end.0 }
    }

    /// The values of the broker, the oldest first; none where one is not known.
    pub(crate) fn of_broker(&self, range: Range) -> Vec<(&'static str, Vec<Option<f32>>)> {
        let state = self.state.lock();
        TRACKS.into_iter().zip(state.tracks.iter().map(|series| series.values(range))).collect()
    }

    /// Free bytes of the disk that has the least.
    pub(crate) fn of_fullest_disk(&self, range: Range) -> Option<Vec<Option<f32>>> {
        let state = self.state.lock();
        state.disks.smallest().map(|series| series.values(range))
    }

    /// Records that came into a topic (per second).
    pub(crate) fn of_topic(&self, topic: &str, range: Range) -> Option<Vec<Option<f32>>> {
        self.state.lock().topics.get(topic).map(|series| series.values(range))
    }

    /// The lag of a group, in records and in seconds.
    pub(crate) fn of_group(&self, group: &str, range: Range) -> Vec<(&'static str, Vec<Option<f32>>)> {
        let state = self.state.lock();
        let known = [("lag_records", &state.lags), ("lag_seconds", &state.ages)];
        known.into_iter().filter_map(|(name, series)| Some((name, series.get(group)?.values(range)))).collect()
    }

    /// Records that the lag of each group grows by (per second); below zero it catches up. Only where there are values enough.
    pub(crate) fn group_trends(&self) -> Vec<(Box<str>, f64)> {
        self.state.lock().lags.slopes(TREND_STEPS, TREND_STEPS_MIN)
    }

    /// How free space and the sizes of topics change.
    pub(crate) fn disk_trends(&self, period: DiskPeriod) -> DiskTrends {
        let (steps, steps_min) = match period {
            DiskPeriod::TenMinutes => (60, 6),
            DiskPeriod::Hour => (360, 60),
        };
        let state = self.state.lock();
        DiskTrends {
            free: state.disks.slopes(steps, steps_min).into_iter().collect(),
            topic_sizes: state.topic_sizes.slopes(steps, TREND_STEPS_MIN).into_iter().collect(),
        }
    }

    /// What a topic has gained in the last `seconds`, without the steps in which it has shrunk (bytes).
    pub(crate) fn topic_gain(&self, name: &str, seconds: f64) -> f64 {
        let state = self.state.lock();
        let Some(series) = state.topic_sizes.get(name) else { return 0.0 };

        let sizes: Vec<f32> = series.values(Range::Hour).into_iter().flatten().collect();
        let steps = sizes.windows(2).rev().take((seconds / STEP.as_secs_f64()) as usize);
        steps.map(|pair| f64::from(pair[1] - pair[0]).max(0.0)).sum()
    }

    /// The last known age of the group's oldest unread record (seconds).
    pub(crate) fn group_age(&self, group: &str) -> Option<f32> {
        self.state.lock().ages.get(group)?.values(Range::Hour).into_iter().flatten().next_back()
    }

    /// Groups that rebalance again and again, with how often they did in the last five minutes.
    pub(crate) fn restless_groups(&self) -> Vec<(Box<str>, u32)> {
        self.state.lock().restless.found()
    }
}

/// The step that a moment is in.
fn number(now: Monotonic) -> u64 {
    now.0.as_secs() / STEP.as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Now {
        Now { monotonic: Monotonic::from_millis(seconds * 1000), wall: WallMillis(seconds as i64 * 1000) }
    }

    fn sample(value: f32) -> Sample {
        Sample { tracks: [value; TRACKS.len()], lags: vec![("g".into(), value)], ..Sample::default() }
    }

    #[test]
    fn steps_that_were_missed_are_gaps() {
        let history = History::new(WallMillis(500));
        for seconds in [3, 9, 10, 21, 55] {
            history.note(at(seconds), &sample(seconds as f32));
        }
        let expected = vec![Some(3.0), Some(10.0), Some(21.0), None, None, Some(55.0)];
        assert_eq!(history.of_broker(Range::Hour)[7], ("lag_records", expected.clone()));
        assert_eq!(history.of_group("g", Range::Hour), [("lag_records", expected)]);
        assert_eq!(history.times(), Times { began: 500, end: 55_000 });
        assert_eq!(history.of_group("h", Range::Hour), []);
    }

    #[test]
    fn a_lag_that_grows_has_a_trend() {
        let history = History::new(WallMillis(0));
        for step in 1..3 {
            history.note(at(step * 10), &sample(step as f32 * 70.0));
        }
        assert_eq!(history.group_trends(), [], "two values are no trend");
        history.note(at(30), &sample(210.0));
        assert_eq!(history.group_trends(), [("g".into(), 7.0)]);
    }
}
