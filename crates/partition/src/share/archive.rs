//! Records that are not delivered again (KIP-1191). With a dead-letter topic they stay unfinished until it has them.

use std::ops::Range;
use std::sync::Arc;

use stream_types::Offset;
use stream_types::share::DeliveryState;

use super::unfinished::{Span, State};
use super::{SharePartition, count, intersection};

/// Why a record is archived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// A member has rejected it.
    Rejected,
    /// Its last delivery has failed.
    DeliveryLimit,
}

/// Offsets whose records are due for the dead-letter topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetter {
    /// Some may have no record.
    pub offsets: Range<Offset>,
    /// How often each was delivered.
    pub delivery_count: i16,
    /// Why.
    pub cause: Cause,
}

impl SharePartition {
    /// The archiving offsets from `from` on whose state is stored, so that no leader delivers them again. Ascending.
    pub fn dead_letters(&self, from: Offset) -> impl Iterator<Item = DeadLetter> {
        self.unfinished.overlapping(from..self.end).filter_map(move |span| match span.state {
            State::Archiving { cause, version } if self.is_stored(version) => {
                let offsets = intersection(&span.offsets, &(from..self.end));
                Some(DeadLetter { offsets, delivery_count: span.delivery_count, cause })
            }
            _ => None,
        })
    }

    /// Keeps why a worker has just rejected this offset, for its dead letter.
    pub fn set_reason(&mut self, offset: Offset, reason: &Arc<str>) {
        if self.unfinished.overlapping(offset..offset.plus(1)).any(|span| matches!(span.state, State::Archiving { .. }))
        {
            self.reasons.insert(offset, Arc::clone(reason));
        }
    }

    /// See [`SharePartition::set_reason`].
    pub fn reason(&self, offset: Offset) -> Option<&Arc<str>> {
        self.reasons.get(&offset)
    }

    /// The dead-letter topic has committed the records of these offsets.
    pub fn dead_letters_written(&mut self, offsets: Range<Offset>) {
        self.reasons.extract_if(offsets.clone(), |_, _| true).for_each(drop);
        for span in self.unfinished.take(offsets, |span| matches!(span.state, State::Archiving { .. })) {
            self.changes.push(&span, DeliveryState::Archived);
        }
    }

    pub(super) fn archive(&mut self, span: Span, cause: Cause) {
        if !self.config.has_dead_letters {
            self.outcomes.dropped += count(&span.offsets);
            return self.changes.push(&span, DeliveryState::Archived);
        }
        self.changes.push(&span, DeliveryState::Archiving);
        self.unfinished.insert(Span { state: State::Archiving { cause, version: self.version() }, ..span });
    }
}
