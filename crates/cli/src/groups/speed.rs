//! How fast a group reads, and when it will have read all.
//!
//! Most consumers commit every few seconds, so that what a group has committed grows in steps. It is measured from one step to a later
//! one: anything else would depend on where between two steps somebody looked.

use std::collections::VecDeque;
use std::time::Duration;

use serde_json::{Value, json};
use stream_admin::text::partitions;
use stream_types::lag::{COMMITS_CEASED_SECONDS, LagTrend, TotalLag};
use tokio::time::Instant;

use super::progress::{PartitionRow, total_lag};
use crate::time::format_about;

/// What is older says little about now.
const WINDOW: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    read: i64,
    written: i64,
}

/// What was seen of a group since somebody watches it.
#[derive(Debug, Default)]
pub(super) struct Speed {
    partitions: usize,
    /// The newest last.
    samples: VecDeque<Sample>,
    /// Those at which the group had committed something new.
    steps: VecDeque<Sample>,
}

/// Records a second, and how far there is to go.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Pace {
    /// `None` until it was measured.
    read: Option<f64>,
    written: Option<f64>,
    lag: TotalLag,
    /// Assigned partitions without a committed offset, which the lag leaves out.
    uncommitted: usize,
    /// Partitions whose commits have ceased. However fast the others are read, the group does not catch up.
    ceased: usize,
}

impl Speed {
    /// Takes in what is known at `at`.
    pub(super) fn note(&mut self, at: Instant, rows: &[PartitionRow]) -> Pace {
        let known = rows.iter().filter_map(|row| Some((row.position()?, row.end?)));
        let (partitions, read, written) = known
            .fold((0, 0, 0), |(count, read, written), (position, end)| (count + 1, read + position, written + end));
        let sample = Sample { at, read, written };
        let before = self.samples.back().copied();
        // With other partitions, or offsets that somebody has reset, it is another way to go.
        if partitions != self.partitions || before.is_some_and(|before| before.read > read) {
            *self = Speed { partitions, ..Speed::default() };
        } else if before.is_some_and(|before| before.read < read) {
            self.steps.push_back(sample);
        }
        self.samples.push_back(sample);
        for samples in [&mut self.samples, &mut self.steps] {
            while samples.front().is_some_and(|first| at.duration_since(first.at) > WINDOW) {
                samples.pop_front();
            }
        }
        let lag = total_lag(rows);
        // Consumers commit nothing in a partition without records, and have nothing to read there.
        let uncommitted = rows.iter().filter(|row| row.committed.is_none() && row.start < row.end).count();
        let ceased = rows.iter().filter(|row| row.have_commits_ceased).count();
        Pace { read: self.read(at), written: rate(&self.samples, |sample| sample.written), lag, uncommitted, ceased }
    }

    fn read(&self, now: Instant) -> Option<f64> {
        let last = self.steps.back().or(self.samples.front())?;
        if now.duration_since(last.at).as_secs_f64() >= COMMITS_CEASED_SECONDS {
            return Some(0.0);
        }
        rate(&self.steps, |sample| sample.read)
    }
}

fn rate(samples: &VecDeque<Sample>, count: fn(&Sample) -> i64) -> Option<f64> {
    let (first, last) = (samples.front()?, samples.back()?);
    let seconds = last.at.duration_since(first.at).as_secs_f64();
    (seconds > 0.0).then(|| (count(last) - count(first)) as f64 / seconds)
}

impl Pace {
    /// Records per second by which the lag grows.
    fn growth(self) -> Option<f64> {
        Some(self.written? - self.read?)
    }

    /// `reads 1200 records/s, 300 are written: caught up in 4 min`.
    pub(super) fn text(self) -> String {
        // Without Read on the topic there are no timestamps. For a group that keeps up, the time that it needs for its lag is the same.
        let time_lag = self.read.filter(|read| *read > 0.0).map(|read| self.lag.known as f64 / read);
        let outlook = match self.lag.trend(time_lag, self.growth()) {
            _ if self.ceased > 0 && self.read != Some(0.0) => {
                format!("does not catch up, as it stands still in {}", partitions(self.ceased))
            }
            LagTrend::CaughtUp | LagTrend::KeepingUp | LagTrend::CatchingUp(_) if self.uncommitted > 0 => {
                format!("the lag is unknown in {} without a committed offset", partitions(self.uncommitted))
            }
            LagTrend::CaughtUp => "caught up".to_owned(),
            LagTrend::KeepingUp => "keeps up".to_owned(),
            LagTrend::Unknown => "measuring how fast it reads".to_owned(),
            LagTrend::Incomplete => "the lag of offline partitions is unknown".to_owned(),
            LagTrend::CatchingUp(seconds) => format!("caught up in {}", format_about(seconds)),
            _ if self.read == Some(0.0) => "reads nothing".to_owned(),
            LagTrend::Steady => "does not catch up".to_owned(),
            LagTrend::FallingBehind(_) => "falls behind".to_owned(),
        };
        match self.read.zip(self.written) {
            Some((read, written)) => format!("reads {read:.0} records/s, {written:.0} are written: {outlook}"),
            None => outlook,
        }
    }

    /// The same for scripts.
    pub(super) fn add_to(self, object: &mut Value) {
        object["read_per_second"] = json!(self.read);
        object["written_per_second"] = json!(self.written);
        let seconds = self.lag.seconds_to_catch_up(self.growth()).filter(|_| self.uncommitted == 0 && self.ceased == 0);
        object["caught_up_in_seconds"] = json!(seconds);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks every 2 seconds; the group commits every 6.
    fn watch(seconds: u64, read_per_second: i64, written_per_second: i64) -> Pace {
        let (start, mut speed, mut pace) = (Instant::now(), Speed::default(), None);
        for second in (0..=seconds).step_by(2) {
            let row = PartitionRow {
                committed: Some((second / 6 * 6) as i64 * read_per_second),
                start: Some(0),
                end: Some(100_000 + second as i64 * written_per_second),
                ..PartitionRow::default()
            };
            pace = Some(speed.note(start + Duration::from_secs(second), &[row]));
        }
        pace.expect("it was looked at")
    }

    #[test]
    fn the_rate_does_not_depend_on_when_somebody_looks() {
        assert_eq!(watch(4, 500, 100).text(), "measuring how fast it reads");
        for seconds in [12, 14, 16, 40, 90] {
            let pace = watch(seconds, 500, 100);
            assert_eq!((pace.read, pace.written), (Some(500.0), Some(100.0)), "{seconds}");
        }
        assert_eq!(watch(12, 500, 100).text(), "reads 500 records/s, 100 are written: caught up in 4 min");
    }

    #[test]
    fn who_does_not_come_closer_is_told_so() {
        assert_eq!(watch(30, 0, 10).text(), "reads 0 records/s, 10 are written: reads nothing");
        assert_eq!(watch(30, 100, 200).text(), "reads 100 records/s, 200 are written: falls behind");
    }

    #[test]
    fn a_partition_that_stands_still_keeps_a_fast_group_from_catching_up() {
        let (start, mut speed) = (Instant::now(), Speed::default());
        let row = |committed, have_commits_ceased| PartitionRow {
            committed: Some(committed),
            start: Some(0),
            end: Some(1000),
            have_commits_ceased,
            ..PartitionRow::default()
        };
        let [.., pace] = [0, 1, 2]
            .map(|step| speed.note(start + Duration::from_secs(step), &[row(5, true), row(400 * step as i64, false)]));

        let expected = "reads 400 records/s, 0 are written: does not catch up, as it stands still in 1 partition";
        assert_eq!(pace.text(), expected);
        let mut object = json!({});
        pace.add_to(&mut object);
        assert_eq!(object["caught_up_in_seconds"], Value::Null);
    }

    #[test]
    fn a_group_is_not_caught_up_where_it_has_never_committed() {
        let row =
            |committed, end| PartitionRow { committed, start: Some(0), end: Some(end), ..PartitionRow::default() };
        let text = |end| Speed::default().note(Instant::now(), &[row(Some(5), 5), row(None, end)]).text();
        assert_eq!(text(9), "the lag is unknown in 1 partition without a committed offset");
        assert_eq!(text(0), "caught up");
    }

    #[test]
    fn a_reset_begins_a_new_measurement() {
        let (start, mut speed) = (Instant::now(), Speed::default());
        let mut look = |second, committed| {
            let row =
                PartitionRow { committed: Some(committed), start: Some(0), end: Some(100), ..PartitionRow::default() };
            speed.note(start + Duration::from_secs(second), &[row]).text()
        };
        look(0, 10);
        look(2, 20);
        assert_eq!(look(4, 30), "reads 5 records/s, 0 are written: caught up in 14 s");
        assert_eq!(look(6, 0), "measuring how fast it reads");
        look(8, 10);
        assert_eq!(look(10, 14), "reads 2 records/s, 0 are written: caught up in 43 s");
    }
}
