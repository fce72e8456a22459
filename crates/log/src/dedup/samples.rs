//! When records were appended, which the log does not record.
//!
//! A sample says that the records from its offset up to the next sample were appended within one interval after its time. Times are on
//! this process's monotonic clock, and travel between brokers as ages. Records before the first sample have expired.

use stream_types::{Monotonic, Offset};

const SAMPLES_PER_WINDOW: i64 = 100;
const INTERVAL_MIN_MS: i64 = 100;

/// A sample, as a leader sends it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SampleAge {
    /// The first offset that it covers.
    pub offset: Offset,
    /// How long ago that record was appended.
    pub age_ms: i64,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    offset: Offset,
    /// Negative if it was before this process started.
    time_ms: i64,
}

/// Ascending by offset and by time.
#[derive(Debug, Default)]
pub(super) struct Samples(Vec<Sample>);

impl Sample {
    fn age_ms(self, now: Monotonic) -> i64 {
        millis(now).saturating_sub(self.time_ms).max(0)
    }
}

impl Samples {
    /// The first offset in the window.
    pub(super) fn start(&self) -> Option<Offset> {
        self.0.first().map(|sample| sample.offset)
    }

    pub(super) fn last_offset(&self) -> Option<Offset> {
        self.0.last().map(|sample| sample.offset)
    }

    /// Whether a record that is appended now needs a new sample.
    pub(super) fn is_due(&self, now: Monotonic, window_ms: i64) -> bool {
        self.0.last().is_none_or(|last| last.age_ms(now) >= interval_ms(window_ms))
    }

    /// Returns false if the offset has a sample already. Where two samples contradict each other, the older time counts.
    pub(super) fn insert(&mut self, now: Monotonic, SampleAge { offset, age_ms }: SampleAge) -> bool {
        let Err(position) = self.0.binary_search_by_key(&offset, |sample| sample.offset) else { return false };
        let next = self.0.get(position).map_or(i64::MAX, |next| next.time_ms);
        let time_ms = millis(now).saturating_sub(age_ms.max(0)).min(next);
        let newer = self.0[..position].iter_mut().rev().take_while(|sample| sample.time_ms > time_ms);
        newer.for_each(|sample| sample.time_ms = time_ms);
        self.0.insert(position, Sample { offset, time_ms });
        true
    }

    pub(super) fn expire(&mut self, now: Monotonic, window_ms: i64) {
        let count = self.0.iter().take_while(|sample| is_expired(sample.age_ms(now), window_ms)).count();
        self.0.drain(..count);
    }

    /// Drops the samples from `end` on, and returns whether there were any.
    pub(super) fn truncate(&mut self, end: Offset) -> bool {
        let kept = self.0.partition_point(|sample| sample.offset < end);
        self.0.drain(kept..).count() > 0
    }

    pub(super) fn age_of(&self, now: Monotonic, offset: Offset) -> Option<i64> {
        self.0.iter().rfind(|sample| sample.offset <= offset).map(|sample| sample.age_ms(now))
    }

    /// The sample that covers `offset`, and the later ones.
    pub(super) fn ages_from(&self, now: Monotonic, offset: Offset) -> Vec<SampleAge> {
        let first = self.0.partition_point(|sample| sample.offset <= offset).saturating_sub(1);
        self.0[first..].iter().map(|sample| SampleAge { offset: sample.offset, age_ms: sample.age_ms(now) }).collect()
    }

    /// Unlike a clone, it reuses its memory.
    pub(super) fn copy_from(&mut self, other: &Samples) {
        self.0.clone_from(&other.0);
    }
}

/// Whether even the last record of a sample of this age has left the window.
pub(super) fn is_expired(age_ms: i64, window_ms: i64) -> bool {
    age_ms >= window_ms.saturating_add(interval_ms(window_ms))
}

pub(super) fn millis(now: Monotonic) -> i64 {
    now.0.as_millis() as i64
}

pub(super) fn interval_ms(window_ms: i64) -> i64 {
    (window_ms / SAMPLES_PER_WINDOW).max(INTERVAL_MIN_MS)
}
