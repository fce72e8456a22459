//! One round of evictions over all logs of a budget. `budget` has the rules.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use stream_types::{Monotonic, Now, WallMillis};

use super::evict::ANY_TIME;
use crate::memory::{MemoryBudget, Usage};
use crate::read::reader::LogReader;

/// A round goes this far below a threshold, so that the next append does not need another one (bytes).
const STEP_BYTES_MAX: usize = 1024 * 1024;
/// The pause after a round that could not free enough.
const BACKOFF: Duration = Duration::from_millis(250);
/// A log is read only once its oldest entry has exceeded `idle_min` by this part. Otherwise a steady flood would have
/// every log read in every round, for a few entries.
const SLACK_PART: u32 = 16;

/// What is kept between rounds.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    next_idle_round: Monotonic,
    next_early_round: Monotonic,
    /// Two readings of the clocks. The first is at least `idle_min` old, unless it is the first of all.
    readings: Option<(Now, Now)>,
    evictions_seen: u64,
    last_eviction: Option<Monotonic>,
}

impl Rounds {
    /// The latest last write of a producer that has been idle for `idle_min`.
    ///
    /// A wall clock that jumps forward would make every producer look idle, so it counts only as far as the monotonic
    /// clock has advanced since the older reading.
    fn cutoff(&mut self, now: Now, idle_min: Duration) -> WallMillis {
        let (older, newer) = self.readings.get_or_insert((now, now));
        if now.monotonic.since(newer.monotonic) >= idle_min {
            *older = std::mem::replace(newer, now);
        }

        let steady = older.wall.0.saturating_add(millis(now.monotonic.since(older.monotonic)));
        WallMillis(now.wall.0.min(steady).saturating_sub(millis(idle_min)))
    }
}

impl MemoryBudget {
    /// Evicts producers if there are too many. Nobody may have the producers of a log locked.
    pub fn evict_producers(&self, now: Now) {
        let budget = &self.producers;
        let limits = budget.limits;
        let has_full_log = budget.largest_bytes.load(Relaxed) > limits.log_bytes_max() / 2;
        if self.charged(Usage::Producers) <= limits.bytes_max / 2 && !has_full_log {
            return;
        }

        // A leader's append need not wait for another thread's round: it is rejected before the state outgrows the limit.
        let rounds = if self.followers_exceed(0) { Some(budget.rounds.lock()) } else { budget.rounds.try_lock() };
        let Some(mut rounds) = rounds else { return };

        let evicts_early = self.followers_exceed(0) && now.monotonic >= rounds.next_early_round;
        if !evicts_early && now.monotonic < rounds.next_idle_round {
            return;
        }

        // The idle ones go first in any case: they may make enough room.
        let logs: Vec<Arc<LogReader>> = budget.logs.lock().iter().filter_map(|log| log.upgrade()).collect();
        let cutoff = rounds.cutoff(now, limits.idle_min);
        if !self.evict_idle(&logs, cutoff) {
            rounds.next_idle_round = now.monotonic.plus(BACKOFF);
        }
        if evicts_early && !self.evict_early(&logs) {
            rounds.next_early_round = now.monotonic.plus(BACKOFF);
        }

        let largest = logs.iter().map(|log| log.producers.lock().entries.bytes()).max();
        budget.largest_bytes.store(largest.unwrap_or(0), Relaxed);
    }

    /// Call it every few seconds. It reads the clocks, and evicts what became idle while nothing was appended.
    pub fn maintain_producers(&self, now: Now) {
        self.evict_producers(now);

        let stats = self.producer_stats();
        let evictions = stats.idle_evictions + stats.early_evictions;
        let mut rounds = self.producers.rounds.lock();
        rounds.cutoff(now, self.producers.limits.idle_min);
        if std::mem::replace(&mut rounds.evictions_seen, evictions) != evictions {
            rounds.last_eviction = Some(now.monotonic);
        }
    }

    /// When [`MemoryBudget::maintain_producers`] last saw that producers had been evicted.
    pub fn last_producer_eviction(&self) -> Option<Monotonic> {
        self.producers.rounds.lock().last_eviction
    }

    /// Evicts from the logs whose producers have been idle longest. Returns whether another round may follow at once.
    fn evict_idle(&self, logs: &[Arc<LogReader>], cutoff: WallMillis) -> bool {
        let limits = self.producers.limits;
        let due = WallMillis(cutoff.0.saturating_sub(millis(limits.idle_min / SLACK_PART)));
        let mut freed = 0;

        // Each log is queued by a bound of its oldest entry, and by whether that bound is exact.
        let mut queue = BinaryHeap::new();
        for (index, log) in logs.iter().enumerate() {
            let (idle_since, bytes) = log.idle_since_and_bytes();
            if idle_since <= due && bytes > limits.log_bytes_max() / 2 {
                freed += self.evict_idle_from(log, cutoff);
            }
            queue.push(Reverse((idle_since, index, false)));
        }

        // An append waits for this, so a round frees a few steps at most.
        let target = limits.bytes_max / 2 - self.step_bytes();
        while self.charged(Usage::Producers) > target && freed < 2 * STEP_BYTES_MAX {
            let Some(Reverse((_, index, is_exact))) = queue.pop().filter(|Reverse(next)| next.0 <= due) else {
                return false;
            };

            if is_exact {
                freed += self.evict_idle_from(&logs[index], cutoff);
            } else {
                logs[index].producers.lock().entries.refresh_idle_since();
            }
            queue.push(Reverse((logs[index].idle_since_and_bytes().0, index, true)));
        }
        freed > 0
    }

    /// Returns the bytes that it has freed.
    fn evict_idle_from(&self, log: &LogReader, cutoff: WallMillis) -> usize {
        let mut producers = log.producers.lock();
        let before = producers.entries.bytes();
        let count = producers.evict(cutoff);
        self.producers.idle_evictions.fetch_add(count as u64, Relaxed);
        before - producers.entries.bytes()
    }

    /// Evicts from the fullest logs that do not lead, whatever the age. Returns whether those fit now.
    fn evict_early(&self, logs: &[Arc<LogReader>]) -> bool {
        if !self.followers_exceed(0) {
            return true;
        }

        let sizes = logs.iter().enumerate().map(|(index, log)| (log.idle_since_and_bytes().1, index));
        let mut queue: BinaryHeap<(usize, usize)> = sizes.collect();
        while self.followers_exceed(self.step_bytes()) {
            let Some((_, index)) = queue.pop() else { return false };

            // The role is read under the same lock, so a log that has just begun to lead loses nothing.
            let mut producers = logs[index].producers.lock();
            if producers.entries.account().is_some_and(|account| account.is_leading()) {
                continue;
            }

            let count = producers.evict(ANY_TIME);
            self.producers.early_evictions.fetch_add(count as u64, Relaxed);
            if count > 0 {
                queue.push((producers.entries.bytes(), index));
            }
        }
        true
    }

    /// Whether the logs that do not lead have less than `margin` left of their share. That is half of the limit, or what
    /// the leaders leave, and at least an eighth.
    fn followers_exceed(&self, margin: usize) -> bool {
        let bytes_max = self.producers.limits.bytes_max;
        let followers = self.producers.follower_bytes.load(Relaxed);
        let leaders = self.charged(Usage::Producers).saturating_sub(followers);
        followers + margin > bytes_max.saturating_sub(leaders).clamp(bytes_max / 8, bytes_max / 2)
    }

    fn step_bytes(&self) -> usize {
        (self.producers.limits.bytes_max / 64).min(STEP_BYTES_MAX)
    }
}

impl LogReader {
    fn idle_since_and_bytes(&self) -> (WallMillis, usize) {
        let producers = self.producers.lock();
        (producers.entries.idle_since(), producers.entries.bytes())
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
