//! The unfinished offsets of a share partition: disjoint ranges, each in one state.

use std::collections::BTreeMap;
use std::ops::Range;

use stream_types::{Monotonic, Offset};

use super::{Cause, Owner, Version, count, intersection};

/// Unfinished offsets by state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// Ready for another delivery.
    pub available: u64,
    /// Acquired by a member.
    pub locked: u64,
    /// In their backoff.
    pub waiting: u64,
    /// Their dead letters are not written yet.
    pub archiving: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum State {
    Available,
    Acquired { owner: Owner, until: Monotonic },
    Waiting { until: Monotonic },
    Archiving { cause: Cause, version: Version },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Span {
    pub(super) offsets: Range<Offset>,
    pub(super) state: State,
    pub(super) delivery_count: i16,
    /// How many offsets its last delivery had.
    pub(super) delivery_size: u64,
}

#[derive(Debug, Default)]
pub(super) struct Unfinished {
    /// By last offset, so that the first one at or after an offset is one lookup away.
    spans: BTreeMap<Offset, Span>,
    counts: Counts,
    /// No lock or backoff ends earlier.
    pub(super) deadline: Option<Monotonic>,
}

impl Counts {
    /// Of all states.
    pub fn total(self) -> u64 {
        self.available + self.locked + self.waiting + self.archiving
    }

    fn of(&mut self, state: &State) -> &mut u64 {
        match state {
            State::Available => &mut self.available,
            State::Acquired { .. } => &mut self.locked,
            State::Waiting { .. } => &mut self.waiting,
            State::Archiving { .. } => &mut self.archiving,
        }
    }
}

impl Span {
    pub(super) fn undelivered(offsets: Range<Offset>) -> Span {
        Span { offsets, state: State::Available, delivery_count: 0, delivery_size: 0 }
    }

    pub(super) fn is_held_by(&self, member: &str) -> bool {
        matches!(&self.state, State::Acquired { owner, .. } if **owner == *member)
    }

    pub(super) fn is_unclaimed(&self) -> bool {
        matches!(self.state, State::Available | State::Waiting { .. })
    }

    pub(super) fn deadline(&self) -> Option<Monotonic> {
        match self.state {
            State::Acquired { until, .. } | State::Waiting { until } => Some(until),
            State::Available | State::Archiving { .. } => None,
        }
    }
}

impl Unfinished {
    pub(super) fn counts(&self) -> Counts {
        self.counts
    }

    pub(super) fn len(&self) -> usize {
        self.spans.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Span> {
        self.spans.values()
    }

    pub(super) fn overlapping(&self, offsets: Range<Offset>) -> impl Iterator<Item = &Span> {
        let spans = self.spans.range(offsets.start..).map(|(_, span)| span);
        spans.take_while(move |span| !offsets.is_empty() && span.offsets.start < offsets.end)
    }

    /// Ignores an empty span.
    pub(super) fn insert(&mut self, span: Span) {
        if span.offsets.is_empty() {
            return;
        }
        assert!(self.overlapping(span.offsets.clone()).next().is_none(), "an offset has one state");
        *self.counts.of(&span.state) += count(&span.offsets);
        self.deadline = self.deadline.into_iter().chain(span.deadline()).min();
        self.spans.insert(span.offsets.end.plus(-1), span);
    }

    /// Removes the parts of the matching spans that are within `offsets`.
    pub(super) fn take(&mut self, offsets: Range<Offset>, matches: impl Fn(&Span) -> bool) -> Vec<Span> {
        let mut taken: Vec<Span> = self.overlapping(offsets.clone()).filter(|span| matches(span)).cloned().collect();
        for span in &mut taken {
            self.spans.remove(&span.offsets.end.plus(-1));
            *self.counts.of(&span.state) -= count(&span.offsets);
            for rest in [span.offsets.start..offsets.start, offsets.end..span.offsets.end] {
                self.insert(Span { offsets: rest, ..span.clone() });
            }
            span.offsets = intersection(&span.offsets, &offsets);
        }
        taken
    }
}
