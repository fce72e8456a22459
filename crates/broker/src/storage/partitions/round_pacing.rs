//! When a journal starts its next round.
//!
//! A producer with five requests in flight sends the next five one after another. A round that started with the first would make the
//! other four wait for two fsyncs. So a round waits briefly for as many batches as the previous one committed, and for requests that the
//! broker has already received. A lone request, or one after a pause, does not wait.
//!
//! Where an fsync takes less time than the producer needs for its five requests, waiting would leave the disk and the producer idle in
//! turn. The round then starts with what has been received, and the producer prepares the rest during the fsync.

use std::time::Duration;

use stream_types::Monotonic;

/// A round waits for as long as an fsync takes, and no longer than this for requests that a client may never send.
const EXPECTED_WAIT_MAX: Duration = Duration::from_millis(2);
/// The same for requests that have been received.
const ARRIVING_WAIT_MAX: Duration = Duration::from_millis(20);
/// Roughly what a producer needs to compress and send five batches, for each byte of one of them.
const PIPELINE_TIME_PER_BYTE: Duration = Duration::from_nanos(64);

#[derive(Debug, Default)]
pub(super) struct RoundPacing {
    /// How long the last two rounds took. The shorter counts, so that one stall changes nothing.
    durations: [Duration; 2],
    last_end: Monotonic,
    /// Values of the journal's count of appended batches.
    at_last_start: u64,
    expected: u64,
    /// How long a producer needs to fill its pipeline with batches like the latest.
    pipeline_time: Duration,
}

/// How many batches a log directory had received at some time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) time: Monotonic,
    pub(super) batches: u64,
}

impl RoundPacing {
    /// Records the size of a batch that was received.
    pub(super) fn record_batch(&mut self, bytes: usize) {
        self.pipeline_time = PIPELINE_TIME_PER_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
    }

    /// Records a round that has ended. Each batch that it acknowledges lets a producer send another.
    pub(super) fn record_round(&mut self, start: Progress, end: Progress) {
        let committed_batches = start.batches - self.at_last_start;
        self.expected = end.batches + committed_batches;
        self.at_last_start = start.batches;

        self.durations = [end.time.since(start.time), self.durations[0]];
        self.last_end = end.time;
    }

    /// The earliest start of a round whose first work came at `first`. `is_arriving`: received requests are not appended yet.
    pub(super) fn start(&self, first: Monotonic, appended: u64, is_arriving: bool) -> Monotonic {
        let wait = self.durations[0].min(self.durations[1]);
        if is_arriving {
            first.max(self.last_end).plus(wait.min(ARRIVING_WAIT_MAX))
        } else if appended < self.expected && wait > self.pipeline_time {
            self.last_end.plus(wait.min(EXPECTED_WAIT_MAX))
        } else {
            first
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Monotonic {
        Monotonic(Duration::from_millis(millis))
    }

    /// After 20 rounds of 10 ms with this many batches each.
    fn after_rounds(batches: u64) -> RoundPacing {
        let mut pacing = RoundPacing::default();
        for round in 1..=20 {
            let start = Progress { time: at(round * 10 - 10), batches: round * batches };
            pacing.record_round(start, Progress { time: at(round * 10), ..start });
        }
        pacing
    }

    #[test]
    fn a_round_waits_briefly_for_the_rest_of_a_pipeline() {
        let pacing = after_rounds(5);
        assert_eq!(pacing.start(at(200), 104, false), at(202));
        assert_eq!(pacing.start(at(200), 105, false), at(200));
        assert_eq!(pacing.start(at(300), 105, true), at(310));
    }

    #[test]
    fn a_round_does_not_wait_for_a_producer_that_is_slower_than_the_disk() {
        let mut pacing = after_rounds(5);
        pacing.record_batch(200_000);
        assert_eq!(pacing.start(at(200), 104, false), at(200));
        pacing.record_batch(1_000);
        assert_eq!(pacing.start(at(200), 104, false), at(202));
    }

    #[test]
    fn a_lone_request_and_one_after_a_pause_do_not_wait() {
        assert_eq!(after_rounds(1).start(at(200), 21, false), at(200));
        assert!(after_rounds(5).start(at(300), 101, false) <= at(300));
    }
}
