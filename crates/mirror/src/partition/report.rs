//! What a leader does without the source: reports to the controller, and its part in a promotion.

use stream_metadata::commands::mirror::{LeaderEvent, LeaderReport, NEEDS_NEW_COPY};
use stream_metadata::image::SourceObservation;
use stream_partition::MirrorAppend;
use stream_types::mirror::{MirrorState, Promotion};
use stream_types::{LeaderEpoch, Offset, WallMillis, planted};

use super::PartitionMirror;
use crate::batch::{abort_markers, placeholder};

/// The interval of checkpoints while the source gets records.
const CHECKPOINT_MILLIS: i64 = 30_000;
const IDLE_CHECKPOINT_MILLIS: i64 = 600_000;

/// The next thing to do. It is returned again until it has had its effect.
#[derive(Clone, Debug)]
pub enum Step {
    /// Send this to the controller.
    Report(LeaderReport),
    /// Append these batches.
    Append(MirrorAppend),
}

impl PartitionMirror {
    /// Call it a few times a second.
    pub fn poll(&mut self, now: WallMillis) -> Option<Step> {
        self.note_committed();
        if self.state.is_stopping() {
            return self.stop(now);
        }
        let event = self.event_to_report();
        (self.is_copying() && (event.is_some() || self.is_checkpoint_due())).then(|| self.report(event))
    }

    /// A partition starts over only if nothing needs the records that it has.
    fn event_to_report(&self) -> Option<LeaderEvent> {
        let holder = match self.event {
            Some(LeaderEvent::Outdated { .. }) if self.has_unchecked_start() => return None,
            Some(LeaderEvent::Outdated { .. }) if self.last_copy().is_some() => {
                "it has records that the source has lost"
            }
            Some(LeaderEvent::Outdated { .. }) if !self.may_copy_again => {
                "tiered storage, the archive or a retention group holds its records"
            }
            // The source's log start may have been checked since.
            Some(LeaderEvent::Outdated { log_end, .. }) => return Some(self.outdated(log_end)),
            _ => return self.event.clone(),
        };
        Some(LeaderEvent::Failed(format!(
            "it may have missed tombstones or markers, so {NEEDS_NEW_COPY}, but {holder}"
        )))
    }

    /// The event that has the partition copied again.
    pub(super) fn outdated(&self, log_end: Offset) -> LeaderEvent {
        LeaderEvent::Outdated { log_end, deleted_below: self.deleted_below() }
    }

    fn stop(&self, now: WallMillis) -> Option<Step> {
        let log_end = self.log.log_end();
        let is_committed = self.log.high_watermark() == log_end || planted::is("a-promotion-precedes-the-last-commit");
        if !is_committed
            || self.stored.promotion == Some(Promotion { offset: log_end, leader_epoch: self.leader_epoch })
        {
            return None;
        }
        let mut batches = abort_markers(&self.log, now);
        // In the middle of a second copy, groups are further than the log. New records must not get offsets that they have passed.
        let valid_end = self.stored.truncation.map(|truncation| truncation.valid_end);
        batches.extend(valid_end.filter(|end| *end > log_end.plus(batches.len() as i64)).map(placeholder));
        // The end of the source's records is recorded first: a later leader could not tell it from the markers.
        let is_recorded = self.stored.copied_end.is_some_and(|end| end <= log_end);
        if self.state == MirrorState::Forcing && is_recorded && !batches.is_empty() {
            return Some(Step::Append(self.append(log_end, batches)));
        }
        Some(self.report(Some(LeaderEvent::Stopped {
            log_start: self.log.log_start().max(self.copy_start()),
            log_end,
            is_final: batches.is_empty(),
        })))
    }

    /// Intervals are aligned, so that all partitions of a broker share one command.
    fn is_checkpoint_due(&self) -> bool {
        let (own, stored) = (self.observed, self.stored.observed);
        let is_idle = own.end == stored.end && own.complete.map(|(_, end)| end) == stored.complete.map(|(_, end)| end);
        let interval = if is_idle { IDLE_CHECKPOINT_MILLIS } else { CHECKPOINT_MILLIS };
        own.seen_at.0 / interval != stored.seen_at.0 / interval || own.complete.is_some() != stored.complete.is_some()
    }

    fn report(&self, event: Option<LeaderEvent>) -> Step {
        let (topic_id, leader_epoch) = (self.log.topic_id(), self.leader_epoch);
        let observed = SourceObservation { leader_epoch: self.source_epoch_to_record(event.as_ref()), ..self.observed };
        Step::Report(LeaderReport { topic_id, partition: self.index, leader_epoch, observed, event })
    }

    fn source_epoch_to_record(&self, event: Option<&LeaderEvent>) -> LeaderEpoch {
        // The next leader here takes the recorded epoch for the one that began an unfinished copy. A newer one would
        // hide from it that the source's leader has changed, and it would accept the gap of a removed tombstone.
        let is_unfinished = self.tombstone_retention_ms.is_some() && self.observed.complete.is_none();
        if is_unfinished && matches!(event, None | Some(LeaderEvent::Missed { .. })) {
            return self.copy_epoch;
        }

        // A restored source's epoch is recorded only together with the failure. A promotion then skips past it too.
        self.observed.leader_epoch.max(self.source_epoch)
    }
}
