//! Two rates that move on every five seconds: Kafka's exponentially weighted one for metrics, and the plain average of the last
//! minute for people.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How often [`OneMinuteRate::tick`] is to be called.
pub(crate) const TICK: Duration = Duration::from_secs(5);

/// Events per second, weighted over about a minute, as Kafka's meters report under OneMinuteRate.
#[derive(Debug, Default)]
pub(crate) struct OneMinuteRate {
    /// The counter's value at the last tick.
    seen: AtomicU64,
    /// The rate as the bits of an `f64`; no bits set before the first tick that saw an event.
    rate: AtomicU64,
}

impl OneMinuteRate {
    /// Moves the average on by one [`TICK`]; `total` is the counter that it follows. Called by one task only.
    pub(crate) fn tick(&self, total: u64) {
        let seen = self.seen.swap(total, Ordering::Relaxed);
        let current = total.saturating_sub(seen) as f64 / TICK.as_secs_f64();
        let rate = self.per_second();
        // The first interval with events counts in full, as in Kafka, instead of rising slowly from zero.
        let moved = if rate == 0.0 { current } else { rate + weight() * (current - rate) };
        self.rate.store(moved.to_bits(), Ordering::Relaxed);
    }

    /// Events per second.
    pub(crate) fn per_second(&self) -> f64 {
        f64::from_bits(self.rate.load(Ordering::Relaxed))
    }
}

/// The increase of a counter in each of the last ticks.
#[derive(Debug, Default)]
pub(crate) struct LastMinute {
    /// The counter's value at the last tick.
    seen: u64,
    /// Oldest first. It takes no memory while the counter stands still.
    increases: VecDeque<u64>,
}

impl LastMinute {
    const TICKS: usize = 60 / TICK.as_secs() as usize;

    /// Moves on by one [`TICK`]; `total` is the counter that it follows.
    pub(crate) fn tick(&mut self, total: u64) {
        let increase = total.saturating_sub(std::mem::replace(&mut self.seen, total));
        if self.increases.len() == Self::TICKS {
            self.increases.pop_front();
        }

        if increase == 0 && self.increases.iter().all(|earlier| *earlier == 0) {
            self.increases = VecDeque::new();
        } else {
            self.increases.push_back(increase);
        }
    }

    /// Events per second. It is 0 a minute after the last one.
    pub(crate) fn per_second(&self) -> f64 {
        self.increases.iter().sum::<u64>() as f64 / 60.0
    }
}

/// The weight of the newest interval in an average over one minute.
fn weight() -> f64 {
    1.0 - (-TICK.as_secs_f64() / 60.0).exp()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_counts_for_exactly_a_minute() {
        let mut rate = LastMinute::default();
        for _ in 0..12 {
            rate.tick(600);
            assert_eq!(rate.per_second(), 10.0);
        }
        rate.tick(600);
        assert_eq!(rate.per_second(), 0.0);
    }

    #[test]
    fn a_steady_stream_shows_its_rate_and_silence_decays_by_e_in_a_minute() {
        let rate = OneMinuteRate::default();
        rate.tick(0);
        assert_eq!(rate.per_second(), 0.0);
        for tick in 1..=3 {
            rate.tick(tick * 500);
            assert!((rate.per_second() - 100.0).abs() < 1e-9);
        }
        for _ in 0..12 {
            rate.tick(1500);
        }
        assert!((rate.per_second() - 100.0 / std::f64::consts::E).abs() < 1e-9);
    }
}
