//! Deliveries that fail: a release, an expired lock, a closed session. The record then waits for its backoff.

use std::ops::Range;

use stream_types::share::DeliveryState;
use stream_types::{Monotonic, Offset};

use super::unfinished::{Span, State};
use super::{Cause, SharePartition, count};

/// Records that have failed at their delivery limit, and are still retried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Exhausted {
    /// The lowest of their offsets.
    pub first: Offset,
    /// How many there are.
    pub count: u64,
}

impl SharePartition {
    /// When [`SharePartition::expire`] is due.
    pub fn deadline(&self) -> Option<Monotonic> {
        self.unfinished.deadline
    }

    /// Ends the locks and backoffs whose time is over.
    pub fn expire(&mut self, now: Monotonic) {
        let is_due = |deadline: Option<Monotonic>| deadline.is_some_and(|deadline| deadline <= now);
        if !is_due(self.deadline()) {
            return;
        }
        for span in self.unfinished.take(Offset::ZERO..self.end, |span| is_due(span.deadline())) {
            match span.state {
                State::Acquired { .. } => {
                    self.outcomes.expired += count(&span.offsets);
                    self.release(now, span);
                }
                _ => self.unfinished.insert(Span { state: State::Available, ..span }),
            }
        }
        self.unfinished.deadline = self.unfinished.iter().filter_map(Span::deadline).min();
    }

    /// Releases the records of a member whose session has closed. Their delivery counts.
    pub fn release_all(&mut self, now: Monotonic, owner: &str) {
        for span in self.unfinished.take(Offset::ZERO..self.end, |span| span.is_held_by(owner)) {
            self.outcomes.released += count(&span.offsets);
            self.release(now, span);
        }
    }

    /// Replaces the backoff of offsets that were just released.
    pub fn delay(&mut self, offsets: Range<Offset>, until: Monotonic) {
        for span in self.unfinished.take(offsets, Span::is_unclaimed) {
            self.unfinished.insert(Span { state: State::Waiting { until }, ..span });
        }
    }

    /// `None` if there is no such record, or their next failure archives them.
    pub fn exhausted(&self) -> Option<Exhausted> {
        if self.archives_at_limit() {
            return None;
        }

        let limit = self.config.delivery_count_limit;
        let mut spans = self.unfinished.iter().filter(|span| match span.state {
            State::Available | State::Waiting { .. } => span.delivery_count >= limit,
            // This delivery has not failed yet.
            State::Acquired { .. } => span.delivery_count > limit,
            State::Archiving { .. } => false,
        });
        let first = spans.next()?;
        let others: u64 = spans.map(|span| count(&span.offsets)).sum();
        Some(Exhausted { first: first.offsets.start, count: count(&first.offsets) + others })
    }

    pub(super) fn release(&mut self, now: Monotonic, span: Span) {
        assert!(matches!(span.state, State::Acquired { .. }));
        self.contested = match self.contested.is_empty() {
            true => span.offsets.clone(),
            false => self.contested.start.min(span.offsets.start)..self.contested.end.max(span.offsets.end),
        };

        let is_exhausted = span.delivery_count >= self.config.delivery_count_limit;
        if is_exhausted && self.archives_at_limit() {
            return self.archive(span, Cause::DeliveryLimit);
        }

        let backoff = if is_exhausted {
            self.config.backoff_max
        } else {
            let factor = 2u32.saturating_pow(u32::try_from(span.delivery_count - 1).unwrap_or(0));
            self.config.backoff.saturating_mul(factor).min(self.config.backoff_max)
        };
        let state = if backoff.is_zero() { State::Available } else { State::Waiting { until: now.plus(backoff) } };
        self.changes.push(&span, DeliveryState::Available);
        self.unfinished.insert(Span { state, ..span });
    }

    fn archives_at_limit(&self) -> bool {
        self.config.has_dead_letters || self.config.drops_at_limit
    }
}
