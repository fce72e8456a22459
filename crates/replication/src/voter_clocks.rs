//! Whether this broker's wall clock may expire records: not if it is far ahead of most voters'.
//!
//! A reading is kept relative to the monotonic clock. So it stays valid while that voter is down, and a jump of the local wall clock counts
//! at once.

use std::collections::BTreeMap;

use stream_types::{NodeId, Now, WallMillis};

/// How far a clock may be ahead of another.
pub const CLOCK_LEAD_MAX_MS: i64 = 60 * 60 * 1000;

/// The last reading of each voter's clock.
#[derive(Debug, Default)]
pub struct VoterClocks {
    /// Wall time at monotonic zero.
    origins: BTreeMap<NodeId, i64>,
}

/// This broker's clock, compared with the voters'.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClockCheck {
    /// Half of the voters at least are not far behind.
    Agrees,
    /// Too few have responded since the start.
    Unknown,
    /// Most are behind.
    Ahead {
        /// By at least so much.
        lead_ms: i64,
    },
}

impl VoterClocks {
    /// A voter's clock showed `wall` just now.
    pub fn record(&mut self, now: Now, voter: NodeId, wall: WallMillis) {
        self.origins.insert(voter, wall.0.saturating_sub(millis(now)));
    }

    /// For the broker `node`, which may be one of the `voters`.
    pub fn check(&self, now: Now, node: NodeId, voters: &[NodeId]) -> ClockCheck {
        let own = now.wall.0.saturating_sub(millis(now));
        let lead = |voter: &NodeId| match *voter == node {
            true => Some(0),
            false => self.origins.get(voter).map(|origin| own.saturating_sub(*origin)),
        };
        let (ahead, agreeing): (Vec<i64>, Vec<i64>) =
            voters.iter().filter_map(lead).partition(|lead| *lead > CLOCK_LEAD_MAX_MS);
        match ahead.iter().min() {
            Some(lead_ms) if 2 * ahead.len() > voters.len() => ClockCheck::Ahead { lead_ms: *lead_ms },
            _ if !voters.is_empty() && 2 * agreeing.len() >= voters.len() => ClockCheck::Agrees,
            _ => ClockCheck::Unknown,
        }
    }
}

fn millis(now: Now) -> i64 {
    i64::try_from(now.monotonic.0.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use stream_types::Monotonic;

    use super::*;

    const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
    const DAY: i64 = 24 * CLOCK_LEAD_MAX_MS;

    fn at(monotonic: i64, wall: i64) -> Now {
        Now { monotonic: Monotonic::from_millis(monotonic.unsigned_abs()), wall: WallMillis(wall) }
    }

    #[test]
    fn a_clock_counts_until_most_voters_are_behind() {
        let mut clocks = VoterClocks::default();
        assert_eq!(clocks.check(at(0, DAY), VOTERS[0], &VOTERS[..1]), ClockCheck::Agrees);
        assert_eq!(clocks.check(at(0, DAY), VOTERS[0], &VOTERS), ClockCheck::Unknown);
        clocks.record(at(0, DAY), VOTERS[1], WallMillis(DAY));
        clocks.record(at(0, DAY), VOTERS[2], WallMillis(0));
        assert_eq!(clocks.check(at(DAY, 2 * DAY), VOTERS[0], &VOTERS), ClockCheck::Agrees);
        assert_eq!(clocks.check(at(5, 3 * DAY + 5), VOTERS[0], &VOTERS), ClockCheck::Ahead { lead_ms: 2 * DAY });
        assert_eq!(
            clocks.check(at(0, 0), NodeId(9), &VOTERS),
            ClockCheck::Agrees,
            "a clock that is behind deletes late"
        );
    }
}
