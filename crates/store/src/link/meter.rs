//! The speed of the link, from the transfers that have succeeded.
//!
//! Bytes that were handed to a socket prove nothing, because the kernel takes megabytes at once.

use std::time::Duration;

use tokio::time::Instant;

use super::SMALL_BYTES_MAX;

/// Assumed for the whole link while its speed is unknown: 8 Mbit/s.
const UNKNOWN_BYTES_PER_SECOND: f64 = 1e6;
/// What earlier transfers still count after a new one.
const DECAY: f64 = 0.5;
/// Keeps every speed finite.
const SECONDS_MIN: f64 = 1e-6;

#[derive(Debug, Default)]
pub(super) struct Meter {
    in_flight: u32,
    /// The [`Sample::link_seconds`] of a transfer that had always been in flight, and when that was computed.
    link_seconds: f64,
    computed_at: Option<Instant>,
    recent: Option<Sample>,
    /// `recent` may be too fast.
    is_doubted: bool,
}

/// When a transfer began.
#[derive(Clone, Copy, Debug)]
pub(super) struct Start {
    pub(super) at: Instant,
    link_seconds: f64,
}

/// One transfer, or the sum of several.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) bytes: f64,
    pub(super) seconds: f64,
    /// Its share of that time: each moment is divided among the transfers in flight.
    pub(super) link_seconds: f64,
}

impl Sample {
    pub(super) fn link_bytes_per_second(self) -> f64 {
        self.bytes / self.link_seconds
    }

    /// The mean number of transfers in flight.
    pub(super) fn concurrency(self) -> f64 {
        self.seconds / self.link_seconds
    }

    /// Adds `earlier`, which counts with this `weight`.
    pub(super) fn plus(self, earlier: Sample, weight: f64) -> Sample {
        Sample {
            bytes: self.bytes + earlier.bytes * weight,
            seconds: self.seconds + earlier.seconds * weight,
            link_seconds: self.link_seconds + earlier.link_seconds * weight,
        }
    }
}

impl Meter {
    pub(super) fn begin(&mut self, now: Instant) -> Start {
        self.advance(now);
        self.in_flight += 1;
        Start { at: now, link_seconds: self.link_seconds }
    }

    /// Returns what the transfer shows, if it has succeeded with enough `bytes`.
    pub(super) fn end(&mut self, start: Start, bytes: Option<usize>, now: Instant) -> Option<Sample> {
        self.advance(now);
        self.in_flight -= 1;

        let sample = Sample {
            bytes: bytes.filter(|bytes| *bytes > SMALL_BYTES_MAX)? as f64,
            seconds: now.duration_since(start.at).as_secs_f64().max(SECONDS_MIN),
            link_seconds: (self.link_seconds - start.link_seconds).max(SECONDS_MIN),
        };
        self.recent = Some(sample.plus(self.recent.unwrap_or_default(), DECAY));
        self.is_doubted = false;
        Some(sample)
    }

    /// Assumes a slow link until the next transfer has succeeded.
    pub(super) fn doubt(&mut self) {
        self.is_doubted = true;
    }

    pub(super) fn link_bytes_per_second(&self) -> Option<f64> {
        self.recent.map(Sample::link_bytes_per_second)
    }

    pub(super) fn request_bytes_per_second(&self) -> Option<f64> {
        self.recent.map(|recent| recent.bytes / recent.seconds)
    }

    /// Either the link or each request may be what is limited, so this takes the slower of the two.
    pub(super) fn time_for(&self, bytes: usize) -> Duration {
        let of_link = match self.link_bytes_per_second() {
            Some(measured) if self.is_doubted => (measured / 2.0).min(UNKNOWN_BYTES_PER_SECOND),
            Some(measured) => measured,
            None => UNKNOWN_BYTES_PER_SECOND,
        };
        let share = of_link / f64::from(self.in_flight.max(1));
        let speed = self.request_bytes_per_second().map_or(share, |of_request| of_request.min(share));
        Duration::from_secs_f64(bytes as f64 / speed.max(1.0))
    }

    fn advance(&mut self, now: Instant) {
        if let Some(before) = self.computed_at.replace(now)
            && self.in_flight > 0
        {
            self.link_seconds += now.duration_since(before).as_secs_f64() / f64::from(self.in_flight);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1_000_000;

    /// Four transfers of 8 MB that have shared a link of 16 MB/s.
    fn measured(now: Instant) -> Meter {
        let mut meter = Meter::default();
        for start in [(); 4].map(|()| meter.begin(now)) {
            meter.end(start, Some(8 * MB), now + Duration::from_secs(2));
        }
        meter
    }

    #[test]
    fn transfers_that_overlap_add_up_to_the_link() {
        let meter = measured(Instant::now());
        assert_eq!(meter.link_bytes_per_second(), Some(16e6));
        assert_eq!(meter.request_bytes_per_second(), Some(4e6));
    }

    #[test]
    fn a_transfer_gets_more_time_in_a_crowd_and_in_doubt() {
        let now = Instant::now();
        let mut meter = measured(now);
        assert_eq!(meter.time_for(8 * MB), Duration::from_secs(2));

        for _ in 0..8 {
            meter.begin(now + Duration::from_secs(2));
        }
        assert_eq!(meter.time_for(8 * MB), Duration::from_secs(4));

        meter.doubt();
        assert_eq!(meter.time_for(8 * MB), Duration::from_secs(64));
    }
}
