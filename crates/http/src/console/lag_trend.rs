//! Whether a group consumes faster than records arrive, from its lag and how that changed over the last minutes.

use super::model::GroupRow;
use super::parts::figure::{count, duration};

/// A group with a smaller time lag keeps up, even if records come in bursts (seconds).
const KEEPS_UP_SECONDS: f64 = 10.0;
/// A change that would come to less than this part of the lag in [`CHANGE_SECONDS`] is none.
const CHANGE_PART: f64 = 0.001;
const CHANGE_SECONDS: f64 = 300.0;

/// How a group's lag develops.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum LagTrend {
    /// Nothing is left to read.
    CaughtUp,
    KeepingUp,
    /// There are too few samples.
    Unknown,
    /// The lag is unknown in some partitions.
    Incomplete,
    /// The lag stays what it is.
    Steady,
    /// It will have read all that there is in so many seconds.
    CatchingUp(f64),
    /// Its lag grows by so many records a minute.
    FallingBehind(f64),
}

impl LagTrend {
    pub(crate) fn of(group: &GroupRow) -> LagTrend {
        let lag = group.lag as f64;
        match group.growth {
            _ if group.unknown_partitions > 0 => LagTrend::Incomplete,
            _ if group.lag == 0 => LagTrend::CaughtUp,
            _ if group.age_seconds.is_some_and(|age| age < KEEPS_UP_SECONDS) => LagTrend::KeepingUp,
            None => LagTrend::Unknown,
            Some(growth) if growth.abs() * CHANGE_SECONDS < (lag * CHANGE_PART).max(1.0) => LagTrend::Steady,
            Some(growth) if growth < 0.0 => LagTrend::CatchingUp(lag / -growth),
            Some(growth) => LagTrend::FallingBehind(growth * 60.0),
        }
    }

    pub(crate) fn text(self) -> String {
        match self {
            LagTrend::CaughtUp => "is caught up".to_owned(),
            LagTrend::KeepingUp => "is keeping up".to_owned(),
            LagTrend::Unknown => "has no lag trend yet; that takes 30 seconds".to_owned(),
            LagTrend::Incomplete => "consumes partitions whose leader is unavailable".to_owned(),
            LagTrend::Steady => "is not catching up".to_owned(),
            LagTrend::CatchingUp(seconds) => format!("will catch up in {}", duration(seconds)),
            LagTrend::FallingBehind(records) => {
                format!("is falling behind by {} records a minute", count(records.ceil() as u64))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_and_its_change_give_the_trend() {
        let trend = |lag, age_seconds, growth| {
            LagTrend::of(&GroupRow { lag, age_seconds, growth, ..GroupRow::default() }).text()
        };
        assert_eq!(trend(0, Some(0.0), Some(5.0)), "is caught up");
        assert_eq!(trend(500, Some(2.0), Some(50.0)), "is keeping up");
        assert_eq!(trend(500, None, None), "has no lag trend yet; that takes 30 seconds");
        assert_eq!(trend(500, None, Some(0.001)), "is not catching up");
        assert_eq!(trend(1_000_000, Some(90.0), Some(-1.0)), "is not catching up");
        assert_eq!(trend(36_000, Some(90.0), Some(-5.0)), "will catch up in 2 h");
        assert_eq!(trend(500, Some(90.0), Some(5.0)), "is falling behind by 300 records a minute");
    }
}
