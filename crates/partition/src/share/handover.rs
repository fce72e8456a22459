//! Locks and backoffs, from one leader to the next.
//!
//! They only apply to offsets that the stored state calls available. So a late or wrong handover can delay a record, and never brings
//! back one that is finished.

use std::ops::Range;
use std::time::Duration;

use stream_types::{Monotonic, Offset};

use super::unfinished::{Span, State};
use super::{Owner, SharePartition};

/// Offsets that are locked, or in their backoff.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unavailable {
    /// The offsets.
    pub offsets: Range<Offset>,
    /// Including a delivery in progress.
    pub delivery_count: i16,
    /// `None` for a backoff.
    pub owner: Option<Owner>,
    /// How long it still lasts.
    pub left: Duration,
}

impl SharePartition {
    /// Ascending.
    pub fn unavailable(&self, now: Monotonic) -> impl Iterator<Item = Unavailable> {
        self.unfinished.iter().filter_map(move |span| {
            let owner = if let State::Acquired { owner, .. } = &span.state { Some(owner.clone()) } else { None };
            let (offsets, left) = (span.offsets.clone(), span.deadline()?.since(now));
            Some(Unavailable { offsets, delivery_count: span.delivery_count, owner, left })
        })
    }

    /// Continues what the previous leader reported at `reported`. The log must have these offsets.
    pub fn resume(&mut self, reported: Monotonic, Unavailable { offsets, delivery_count, owner, left }: Unavailable) {
        assert!(!offsets.is_empty(), "the caller drops the empty entries of a handover");
        if offsets.end > self.end {
            self.unfinished.insert(Span::undelivered(self.end..offsets.end));
            self.end = offsets.end;
        }
        // A delivery is counted in the stored state only once it has ended.
        let stored_max = delivery_count.saturating_sub(owner.is_some().into());
        let until = reported.plus(left);
        let state = owner.map_or(State::Waiting { until }, |owner| State::Acquired { owner, until });
        let is_current = |span: &Span| span.state == State::Available && span.delivery_count <= stored_max;
        let before = self.unfinished.counts();
        for span in self.unfinished.take(offsets, is_current) {
            self.unfinished.insert(Span { state: state.clone(), delivery_count, ..span });
        }
        let after = self.unfinished.counts();
        assert_eq!(after.total(), before.total(), "a handover neither finishes a record nor brings one back");
        assert_eq!(after.archiving, before.archiving, "a handover leaves pending dead letters alone");
    }
}
