//! Notes what the broker does at each step of its history, from its counters and the lag of its groups.

use std::sync::Arc;
use std::time::Duration;

use stream_types::Monotonic;
use tokio::time::MissedTickBehavior;

use crate::broker::Broker;
use crate::features::lag::{self, Backlog};
use crate::monitoring::disk_usage;
use crate::telemetry::history::{STEP, Sample};
use crate::telemetry::metrics::{LATENCY_BOUNDS, TrafficCount};

/// Looking at the groups may take one part in so many of the time: with very many offsets it is done less often.
const GROUPS_PART: u32 = 500;

/// What was counted at the last step, to tell what came since.
#[derive(Debug, Default)]
struct Sampler {
    last: Option<(Monotonic, TrafficCount)>,
    /// Answers by the time that they took, to Produce and to Fetch.
    latencies: [Vec<u64>; 2],
    groups: Groups,
}

/// What the groups said when they were asked last.
#[derive(Debug, Default)]
struct Groups {
    ask_at: Monotonic,
    /// How long the last sample took.
    took: Duration,
    lags: Vec<(Box<str>, f32)>,
    ages: Vec<(Box<str>, f32)>,
    generations: Vec<(Box<str>, i32)>,
}

/// Takes a sample at each step, for as long as it is polled.
pub(super) async fn keep_history(broker: &Arc<Broker>) {
    let mut interval = tokio::time::interval(STEP);
    interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut sampler = Sampler::default();
    loop {
        interval.tick().await;
        let broker = Arc::clone(broker);
        // File systems and the owners of groups may take their time.
        let taken = tokio::task::spawn_blocking(move || {
            Arc::clone(&broker).large_work.gathering.run_if(broker.groups.has_many_offsets(), move || {
                let sample = sampler.take(&broker);
                broker.history.note(broker.clock.now(), &sample);
                sampler
            })
        });
        match taken.await {
            Ok(after) => sampler = after,
            Err(error) => {
                tracing::error!("metrics history has stopped on this broker: {error}");
                return;
            }
        }
    }
}

impl Sampler {
    fn take(&mut self, broker: &Arc<Broker>) -> Sample {
        let now = broker.clock.monotonic();
        let [records_in, bytes_in, bytes_out] = self.throughput(now, broker.metrics.client_totals());
        let [produce, fetch] = ["Produce", "Fetch"].map(|api| {
            let known = broker.metrics.latencies().find(|(name, _)| *name == api);
            known.map(|(_, latency)| latency.counts).unwrap_or_default()
        });
        let [produce_before, fetch_before] = &mut self.latencies;
        let [produce_median, produce_p99] = percentiles(produce_before, produce);
        let [fetch_median, fetch_p99] = percentiles(fetch_before, fetch);
        self.groups.ask(broker, now);
        let lag = self.groups.lags.iter().map(|(_, lag)| lag).sum();
        let topics = broker.metrics.last_minute().into_iter();
        let disks = broker.disk_space.known().filter_map(|(path, _, _)| {
            let space = broker.host.space(path).ok().flatten()?;
            Some((path.to_string_lossy().into(), space.free_bytes as f32))
        });
        Sample {
            tracks: [records_in, bytes_in, bytes_out, produce_median, produce_p99, fetch_median, fetch_p99, lag],
            disks: disks.collect(),
            topic_sizes: disk_usage::measure(broker)
                .iter()
                .map(|usage| (usage.series_name(), usage.bytes as f32))
                .collect(),
            topics: topics.map(|(topic, rates)| (topic, rates.messages_in as f32)).collect(),
            lags: self.groups.lags.clone(),
            ages: self.groups.ages.clone(),
            generations: self.groups.generations.clone(),
        }
    }

    /// Records in, bytes in and bytes out each second since the last step.
    fn throughput(&mut self, now: Monotonic, count: TrafficCount) -> [f32; 3] {
        let Some((at, before)) = self.last.replace((now, count)) else { return [f32::NAN; 3] };
        let seconds = now.since(at).as_secs_f64();
        let rate = |now: u64, before: u64| (now.saturating_sub(before) as f64 / seconds) as f32;
        [
            rate(count.messages_in, before.messages_in),
            rate(count.bytes_in, before.bytes_in),
            rate(count.bytes_out, before.bytes_out),
        ]
    }
}

impl Groups {
    /// Asks the owners of the groups, if it is time to.
    fn ask(&mut self, broker: &Arc<Broker>, now: Monotonic) {
        if now < self.ask_at {
            return;
        }
        self.generations = broker.groups.generations();
        let mut pass = broker.lag.begin_pass();
        let totals: Vec<_> = broker.groups.offset_pages().flat_map(|page| lag::by_group(&pass.measure(page))).collect();
        let values = |value: fn(Backlog) -> Option<f64>| -> Vec<(Box<str>, f32)> {
            totals
                .iter()
                .map(|(group, total)| ((**group).into(), total.and_then(value).unwrap_or(f64::NAN) as f32))
                .collect()
        };
        self.lags = values(|total| Some(total.lag as f64));
        self.ages = values(|total| total.age_seconds);
        let took: Duration = broker.clock.monotonic().since(now).saturating_sub(pass.measurement.waited);
        // The shorter of two counts: one stall would otherwise freeze the lag for minutes.
        self.ask_at = now.plus(took.min(self.took).saturating_mul(GROUPS_PART));
        self.took = took;
    }
}

/// The median and the 99th percentile of what was answered since the last step (seconds); not a number where nothing was.
fn percentiles(before: &mut Vec<u64>, counts: Vec<u64>) -> [f32; 2] {
    let news = |(index, count): (usize, &u64)| count.saturating_sub(before.get(index).copied().unwrap_or(0));
    let since: Vec<u64> = counts.iter().enumerate().map(news).collect();
    *before = counts;
    [0.5, 0.99].map(|part| percentile(&since, part))
}

/// Between the bounds of a bucket its durations are taken as evenly spread.
pub(super) fn percentile(counts: &[u64], part: f64) -> f32 {
    let rank = counts.iter().sum::<u64>() as f64 * part;
    let (mut below, mut from) = (0.0, 0.0);
    for (count, to) in counts.iter().zip(LATENCY_BOUNDS) {
        let count = *count as f64;
        if count > 0.0 && below + count >= rank {
            return (from + (to - from) * (rank - below) / count) as f32;
        }
        (below, from) = (below + count, to);
    }
    // Longer than the longest that is told apart.
    if counts.iter().any(|count| *count > 0) { from as f32 } else { f32::NAN }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_those_of_the_last_step() {
        let mut before = Vec::new();
        let counts = |fast, slow| {
            let mut counts = vec![0; LATENCY_BOUNDS.len() + 1];
            (counts[3], counts[9]) = (fast, slow);
            counts
        };
        // 0.5 to 1 ms, and 50 to 100 ms.
        let [median, p99] = percentiles(&mut before, counts(98, 2));
        assert!((0.0005..0.001).contains(&median) && (0.05..=0.1).contains(&p99), "{median} {p99}");
        let [median, _] = percentiles(&mut before, counts(98, 12));
        assert!((0.05..=0.1).contains(&median), "{median}");
        assert!(percentiles(&mut before, counts(98, 12)).iter().all(|value| value.is_nan()), "nothing was answered");
        let mut longest = vec![0; LATENCY_BOUNDS.len() + 1];
        longest[LATENCY_BOUNDS.len()] = 3;
        assert_eq!(percentile(&longest, 0.5), 5.0);
    }

    #[test]
    fn throughput_is_what_came_since_the_last_step() {
        let mut sampler = Sampler::default();
        let count = |messages_in| TrafficCount { messages_in, bytes_in: messages_in * 10, bytes_out: 0 };
        assert!(sampler.throughput(Monotonic::from_millis(0), count(50)).iter().all(|value| value.is_nan()));
        assert_eq!(sampler.throughput(Monotonic::from_millis(10_000), count(150)), [10.0, 100.0, 0.0]);
    }
}
