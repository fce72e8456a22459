//! Where a group is going: whether it reads faster than records come, told from its lag and from how that changed over the last minutes.

use super::model::GroupRow;
use super::parts::figure::{count, duration};

/// Who is no further behind keeps up, whatever comes in bursts (seconds).
const KEEPS_UP_SECONDS: f64 = 10.0;
/// A change that would come to less than this part of the lag in [`CHANGE_SECONDS`] is none.
const CHANGE_PART: f64 = 0.001;
const CHANGE_SECONDS: f64 = 300.0;

/// Where a group is going.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Course {
    /// Nothing is left to read.
    Done,
    KeepsUp,
    /// It has not been looked at for long enough.
    Unknown,
    /// The lag is unknown in some partitions.
    Incomplete,
    /// The lag stays what it is.
    Stands,
    /// It will have read all that there is in so many seconds.
    CatchesUp(f64),
    /// Its lag grows by so many records a minute.
    FallsBehind(f64),
}

impl Course {
    pub(crate) fn of(group: &GroupRow) -> Course {
        let lag = group.lag as f64;
        match group.growth {
            _ if group.unknown_partitions > 0 => Course::Incomplete,
            _ if group.lag == 0 => Course::Done,
            _ if group.age_seconds.is_some_and(|age| age < KEEPS_UP_SECONDS) => Course::KeepsUp,
            None => Course::Unknown,
            Some(growth) if growth.abs() * CHANGE_SECONDS < (lag * CHANGE_PART).max(1.0) => Course::Stands,
            Some(growth) if growth < 0.0 => Course::CatchesUp(lag / -growth),
            Some(growth) => Course::FallsBehind(growth * 60.0),
        }
    }

    pub(crate) fn text(self) -> String {
        match self {
            Course::Done => "has read everything".to_owned(),
            Course::KeepsUp => "keeps up".to_owned(),
            Course::Unknown => "has not been watched for half a minute yet".to_owned(),
            Course::Incomplete => "reads partitions whose leader does not respond".to_owned(),
            Course::Stands => "does not catch up".to_owned(),
            Course::CatchesUp(seconds) => format!("catches up in {}", duration(seconds)),
            Course::FallsBehind(records) => {
                format!("falls behind by {} records a minute", count(records.ceil() as u64))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_and_its_change_say_where_it_goes() {
        let course =
            |lag, age_seconds, growth| Course::of(&GroupRow { lag, age_seconds, growth, ..GroupRow::default() }).text();
        assert_eq!(course(0, Some(0.0), Some(5.0)), "has read everything");
        assert_eq!(course(500, Some(2.0), Some(50.0)), "keeps up");
        assert_eq!(course(500, None, None), "has not been watched for half a minute yet");
        assert_eq!(course(500, None, Some(0.001)), "does not catch up");
        assert_eq!(course(1_000_000, Some(90.0), Some(-1.0)), "does not catch up");
        assert_eq!(course(36_000, Some(90.0), Some(-5.0)), "catches up in 2 h");
        assert_eq!(course(500, Some(90.0), Some(5.0)), "falls behind by 300 records a minute");
    }
}
