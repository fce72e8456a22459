//! What consumer lag is. Metrics, the console and the command line measure in their own ways, and all compute with these types.
//!
//! ```text
//!   committed     log start     committed     end
//! ------|-------------|=============|==========|
//!       |<- deleted ->|             |<- left ->|
//! ```

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// A group whose time lag is at most this keeps up: records come in bursts, and commits every few seconds (seconds).
const KEEPS_UP_SECONDS: f64 = 10.0;
/// A change that would come to less than this part of the lag in [`CHANGE_SECONDS`] is none.
const CHANGE_PART: f64 = 0.001;
const CHANGE_SECONDS: f64 = 300.0;
/// Commits have ceased once a record has waited this long for one. Consumers commit every five seconds by default.
pub const COMMITS_CEASED_SECONDS: f64 = 20.0;

/// A group's committed offset in a partition's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupOffsets {
    /// The first offset that the group has not committed as read.
    pub committed: i64,
    /// The log start offset.
    pub log_start: i64,
    /// The high watermark.
    pub end: i64,
}

impl GroupOffsets {
    /// The offsets that are left to read. It starts at the next one that the group reads, also if that is beyond the end.
    pub fn left(self) -> Range<i64> {
        self.committed.max(self.log_start)..self.end
    }

    /// The offsets that were deleted unread. They are lost, and no lag.
    pub fn deleted(self) -> Range<i64> {
        self.committed.max(0)..self.log_start.min(self.end)
    }

    /// How many offsets are left to read.
    pub fn lag(self) -> u64 {
        length(&self.left())
    }

    /// How many offsets were deleted unread.
    pub fn lost(self) -> u64 {
        length(&self.deleted())
    }
}

/// How long a committed offset has had its value. Field names are part of the protocol between nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Standstill {
    /// The time since the last change.
    pub millis: u64,
    /// Whether that change was before the coordinator took over, so that the standstill may be longer.
    pub is_lower_bound: bool,
}

impl Standstill {
    /// The time since the last change.
    pub fn seconds(self) -> f64 {
        self.millis as f64 / 1e3
    }

    /// Whether the commits so far predict nothing. `waited_seconds` is how long the oldest unread record has been there:
    /// an offset also stands still while there is nothing to read.
    pub fn have_commits_ceased(self, waited_seconds: Option<f64>) -> bool {
        self.seconds() >= COMMITS_CEASED_SECONDS && waited_seconds.is_none_or(|wait| wait >= COMMITS_CEASED_SECONDS)
    }
}

/// The oldest unread record of a partition in which a group is stuck. Field names are part of the protocol.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct StuckRecord {
    /// Its offset. Offsets without a record can lie between the committed offset and this one.
    pub offset: i64,
    /// Its age.
    pub age_seconds: f64,
    /// Why the group should not skip it; `None` if it can.
    pub no_skip_reason: Option<String>,
}

/// The lag of several partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TotalLag {
    /// The sum over the partitions whose leaders responded.
    pub known: u64,
    /// The other partitions.
    pub unknown_partitions: usize,
}

impl TotalLag {
    /// `None` where a 0 would hide an unknown partition.
    pub fn value(self) -> Option<u64> {
        (self.known > 0 || self.unknown_partitions == 0).then_some(self.known)
    }

    /// `7`, `at least 7` or `unknown`.
    pub fn text(self, format: impl Fn(u64) -> String) -> String {
        match self.value() {
            None => "unknown".to_owned(),
            Some(lag) if self.unknown_partitions > 0 => format!("at least {}", format(lag)),
            Some(lag) => format(lag),
        }
    }

    /// `growth` is in records per second, and negative while the group catches up. `None` if it never does.
    pub fn seconds_to_catch_up(self, growth: Option<f64>) -> Option<f64> {
        if self.known == 0 {
            return Some(0.0);
        }
        growth.filter(|growth| *growth < 0.0).map(|growth| self.known as f64 / -growth)
    }

    /// From the time lag in seconds and the growth in records per second, each if it is known.
    pub fn trend(self, time_lag: Option<f64>, growth: Option<f64>) -> LagTrend {
        let change_min = (self.known as f64 * CHANGE_PART).max(1.0) / CHANGE_SECONDS;
        match growth {
            _ if self.unknown_partitions > 0 => LagTrend::Incomplete,
            _ if self.known == 0 => LagTrend::CaughtUp,
            _ if time_lag.is_some_and(|seconds| seconds <= KEEPS_UP_SECONDS) => LagTrend::KeepingUp,
            None => LagTrend::Unknown,
            Some(growth) if growth.abs() < change_min => LagTrend::Steady,
            Some(growth) => {
                self.seconds_to_catch_up(Some(growth)).map_or(LagTrend::FallingBehind(growth), LagTrend::CatchingUp)
            }
        }
    }
}

/// How a group's lag develops.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum LagTrend {
    /// Nothing is left to read.
    CaughtUp,
    /// The lag is only that of the last seconds.
    KeepingUp,
    /// There are too few samples.
    Unknown,
    /// The lag is unknown in some partitions.
    Incomplete,
    /// The lag stays what it is.
    Steady,
    /// The lag will be 0 in so many seconds.
    CatchingUp(f64),
    /// The lag grows by so many records per second.
    FallingBehind(f64),
}

fn length(offsets: &Range<i64>) -> u64 {
    u64::try_from(offsets.end.saturating_sub(offsets.start)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_offsets_are_lost_and_no_lag() {
        let count = |committed, log_start| {
            let offsets = GroupOffsets { committed, log_start, end: 1000 };
            (offsets.lag(), offsets.lost())
        };
        assert_eq!(count(10, 0), (990, 0));
        assert_eq!(count(10, 300), (700, 290));
        assert_eq!(count(10, 1000), (0, 990));
        assert_eq!(count(i64::MAX, 300), (0, 0));
        assert_eq!(count(i64::MIN, 300), (700, 300));
    }

    #[test]
    fn commits_have_not_ceased_while_there_was_nothing_to_commit() {
        let have_ceased = |millis, age| Standstill { millis, is_lower_bound: false }.have_commits_ceased(age);
        assert!(have_ceased(167_000, Some(200.0)));
        assert!(have_ceased(167_000, None));
        assert!(!have_ceased(167_000, Some(2.0)));
        assert!(!have_ceased(4_000, Some(200.0)));
    }

    #[test]
    fn a_total_says_when_partitions_are_missing() {
        let text = |known, unknown_partitions| TotalLag { known, unknown_partitions }.text(|lag| lag.to_string());
        assert_eq!([text(0, 0), text(7, 0), text(7, 1), text(0, 1)], ["0", "7", "at least 7", "unknown"]);
    }

    #[test]
    fn the_lag_and_its_growth_give_the_trend() {
        let trend = |known, time_lag, growth| TotalLag { known, unknown_partitions: 0 }.trend(time_lag, growth);
        assert_eq!(trend(0, Some(0.0), Some(5.0)), LagTrend::CaughtUp);
        assert_eq!(trend(500, Some(2.0), Some(50.0)), LagTrend::KeepingUp);
        assert_eq!(trend(500, None, None), LagTrend::Unknown);
        assert_eq!(trend(500, None, Some(0.001)), LagTrend::Steady);
        assert_eq!(trend(1_000_000, Some(90.0), Some(-1.0)), LagTrend::Steady);
        assert_eq!(trend(36_000, Some(90.0), Some(-5.0)), LagTrend::CatchingUp(7200.0));
        assert_eq!(trend(500, Some(90.0), Some(5.0)), LagTrend::FallingBehind(5.0));
        assert_eq!(TotalLag { known: 0, unknown_partitions: 1 }.trend(None, None), LagTrend::Incomplete);
    }
}
