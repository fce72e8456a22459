//! Acknowledgements. Those of one request for one partition count together or not at all.

use std::ops::Range;

use stream_types::share::DeliveryState;
use stream_types::{ErrorCode, Monotonic, Offset};

use super::unfinished::{Span, State};
use super::{Cause, SharePartition, Version, count, intersection};

/// A member's acknowledgement of records, with Kafka's codes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcknowledgeType {
    /// The offsets have no records.
    Gap = 0,
    /// They are processed.
    Accept = 1,
    /// They are to be delivered again.
    Release = 2,
    /// They cannot be processed.
    Reject = 3,
    /// They need more time (KIP-1222).
    Renew = 4,
}

/// Offsets with one outcome.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acknowledgement {
    /// The offsets.
    pub offsets: Range<Offset>,
    /// Their outcome.
    pub kind: AcknowledgeType,
}

/// Why no acknowledgement was applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AcknowledgeError {
    /// The member does not hold every offset.
    #[error(
        "the member does not hold the record: its lock has expired, it is already acknowledged, or the leader has changed"
    )]
    NotHeld,
    /// An offset was never delivered.
    #[error("the acknowledged offsets go beyond the acquired records")]
    NeverAcquired,
    /// The group allows no renewal.
    #[error("the group has share.renew.acknowledge.enable=false")]
    RenewalDisabled,
}

impl AcknowledgeType {
    /// `None` for an unknown code.
    pub fn from_code(code: i8) -> Option<AcknowledgeType> {
        [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew].into_iter().find(|kind| *kind as i8 == code)
    }
}

impl AcknowledgeError {
    /// Kafka's error.
    pub fn code(self) -> ErrorCode {
        match self {
            AcknowledgeError::NotHeld | AcknowledgeError::RenewalDisabled => ErrorCode::InvalidRecordState,
            AcknowledgeError::NeverAcquired => ErrorCode::InvalidRequest,
        }
    }
}

impl SharePartition {
    /// Applies disjoint acknowledgements. They may be confirmed once the returned version [is stored](SharePartition::is_stored).
    ///
    /// # Errors
    /// If one of them is illegal.
    pub fn acknowledge(
        &mut self,
        now: Monotonic,
        owner: &str,
        acknowledgements: &[Acknowledgement],
    ) -> Result<Version, AcknowledgeError> {
        self.expire(now);
        acknowledgements.iter().try_for_each(|acknowledgement| self.check(owner, acknowledgement))?;
        for Acknowledgement { offsets, kind } in acknowledgements {
            for span in self.unfinished.take(offsets.clone(), |span| span.is_held_by(owner)) {
                match kind {
                    AcknowledgeType::Gap => self.changes.push(&span, DeliveryState::Archived),
                    AcknowledgeType::Accept => {
                        self.outcomes.accepted += count(&span.offsets);
                        self.changes.push(&span, DeliveryState::Acknowledged);
                    }
                    AcknowledgeType::Release => {
                        self.outcomes.released += count(&span.offsets);
                        self.release(now, span);
                    }
                    AcknowledgeType::Reject => self.archive(span, Cause::Rejected),
                    AcknowledgeType::Renew => {
                        let state = State::Acquired { owner: owner.into(), until: now.plus(self.config.lock_duration) };
                        self.unfinished.insert(Span { state, ..span });
                    }
                }
            }
        }
        let only_renews = acknowledgements.iter().all(|acknowledgement| acknowledgement.kind == AcknowledgeType::Renew);
        Ok(if only_renews { Version::default() } else { self.version() })
    }

    /// Whether `owner` has the lock of every offset.
    pub fn is_held(&self, owner: &str, offsets: &Range<Offset>) -> bool {
        let held = self.unfinished.overlapping(offsets.clone()).filter(|span| span.is_held_by(owner));
        held.map(|span| count(&intersection(&span.offsets, offsets))).sum::<u64>() == count(offsets)
    }

    fn check(&self, owner: &str, Acknowledgement { offsets, kind }: &Acknowledgement) -> Result<(), AcknowledgeError> {
        if *kind == AcknowledgeType::Renew && !self.config.allows_renewal {
            return Err(AcknowledgeError::RenewalDisabled);
        }
        if offsets.end > self.end.max(self.contested.end) && self.counts().total() > 0 {
            return Err(AcknowledgeError::NeverAcquired);
        }
        // As in Kafka, offsets below the start offset succeed. But not if that could confirm the acceptance of a second member.
        let start = self.start_offset().max(offsets.start).min(offsets.end);
        let is_contested = !intersection(&(offsets.start..start), &self.contested).is_empty();
        let renews_finished = *kind == AcknowledgeType::Renew && start > offsets.start;
        if is_contested || renews_finished || !self.is_held(owner, &(start..offsets.end)) {
            return Err(AcknowledgeError::NotHeld);
        }
        Ok(())
    }
}
