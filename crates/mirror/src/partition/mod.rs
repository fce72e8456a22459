//! The leader of one mirror partition, for one leader epoch.
//!
//! ```text
//! CheckEpoch -> Compare -> Copy        a new source leader, a new connection and any error start at the left
//!                  ^--- Bounds <-'     after OFFSET_OUT_OF_RANGE, or a high watermark below the log end
//! ```
//! - Batches are appended, and the log start is followed, only after the source was seen to have this log's last batch.
//! - The log start follows only as far as the source says that it has deleted records, and not lost them.
//!   It passes offsets that this log never had without either check.
//! - A response counts only if neither the log nor the phase has changed since its request.
//! - Nothing is fetched while an event waits for the controller.

mod progress;
mod records;
mod report;
mod request;
mod urgency;

use std::collections::VecDeque;
use std::sync::Arc;

use stream_codec::batch::Batch;
use stream_log::LogReader;
use stream_metadata::MetadataImage;
use stream_metadata::commands::mirror::LeaderEvent;
use stream_metadata::image::{MirrorPartition, SourceObservation};
use stream_partition::MirrorAppend;
use stream_types::mirror::MirrorState;
use stream_types::{LeaderEpoch, Monotonic, Offset, PartitionIndex, WallMillis};

pub use progress::Progress;
pub use records::Fetched;
pub use report::Step;
pub use request::{Query, Request, Response};
pub use urgency::Urgency;

/// Copies one partition. It reads only what its log has in memory.
#[derive(Debug)]
pub struct PartitionMirror {
    log: Arc<LogReader>,
    index: PartitionIndex,
    leader_epoch: LeaderEpoch,
    state: MirrorState,
    stored: MirrorPartition,
    /// `delete.retention.ms`, if the topic is compacted.
    tombstone_retention_ms: Option<i64>,
    /// Neither tiered storage, the archive nor a retention group keeps the log from starting over.
    may_copy_again: bool,

    phase: Phase,
    /// Counts the restarts of the phases, which void the requests in flight.
    attempt: u64,
    event: Option<LeaderEvent>,
    error: Option<String>,
    retry_at: Monotonic,
    /// The next fetch waits until this offset is committed, so that followers keep up.
    commit_first: Offset,

    source_epoch: LeaderEpoch,
    source_start: Offset,
    /// The last such start of which the source has said how much of it is deleted, and up to where that is.
    checked_start: (Offset, Offset),
    /// The source's log start when this machine last saw this log empty.
    empty_below: Offset,
    /// The source's end by ListOffsets, which a new leader withholds until its high watermark is true (KIP-207).
    listed_end: Offset,
    observed: SourceObservation,
    /// Ends of the source that are not committed here yet, and when they were requested.
    pending_ends: VecDeque<(WallMillis, Offset)>,
    last_copied: Option<LastCopied>,
    /// When the copy began with an empty log, until it is complete.
    copy_began: Option<WallMillis>,
    /// The epoch of the source's leader that served the first records of that copy.
    copy_epoch: LeaderEpoch,
    /// The source's end when that copy began. Zero if another process began it.
    copy_end: Offset,
    /// The source's tombstone horizon when that copy began. Zero if another process began it.
    copy_horizon: Offset,
    /// Since when the source ends below this log.
    short_since: Option<Monotonic>,
    /// Since when the source returns nothing below this high watermark.
    empty_since: Option<(Monotonic, Offset)>,
    /// The schema ids of one record, and when it was fetched.
    schema_sample: Option<(Monotonic, Vec<i32>)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    CheckEpoch,
    Compare,
    Bounds,
    Copy,
}

/// The last batch as the source has it.
#[derive(Clone, Copy, Debug)]
struct LastCopied {
    end: Offset,
    source_epoch: LeaderEpoch,
    timestamp: WallMillis,
}

impl PartitionMirror {
    /// For the leader that `image` names. `previous` is this broker's machine of an earlier epoch, which knows more than the checkpoint.
    pub fn new(
        image: &MetadataImage,
        log: Arc<LogReader>,
        index: PartitionIndex,
        leader_epoch: LeaderEpoch,
        previous: Option<&PartitionMirror>,
    ) -> PartitionMirror {
        let stored = image.mirror_partition(log.topic_id(), index);
        let is_newer = |it: &&PartitionMirror| {
            it.stored.truncation == stored.truncation && it.observed.seen_at >= stored.observed.seen_at
        };
        let previous = previous.filter(is_newer);
        let mut observed = previous.map_or(stored.observed, |previous| previous.observed);
        // An election may have lost records.
        observed.complete.take_if(|(_, end)| *end > log.log_end());
        let has_own_records = log.epoch_of(log.log_start()).is_some_and(|epoch| epoch < stored.first_epoch);
        PartitionMirror {
            index,
            leader_epoch,
            state: image.mirror(log.topic_id()).map_or(MirrorState::Failed, |mirror| mirror.state),
            stored,
            tombstone_retention_ms: None,
            may_copy_again: false,
            phase: Phase::Compare,
            attempt: 0,
            event: has_own_records
                .then(|| LeaderEvent::Failed("it got records here before it became a mirror".to_owned())),
            error: None,
            retry_at: Monotonic::default(),
            commit_first: Offset::ZERO,
            source_epoch: LeaderEpoch::NONE,
            source_start: stored.start_offset,
            checked_start: (stored.start_offset, stored.start_offset),
            empty_below: Offset::ZERO,
            listed_end: Offset::NONE,
            observed,
            pending_ends: VecDeque::new(),
            last_copied: None,
            copy_began: observed.complete.is_none().then_some(stored.copy_began),
            copy_epoch: previous.map_or(observed.leader_epoch, |previous| previous.copy_epoch),
            copy_end: previous.map_or(Offset::ZERO, |previous| previous.copy_end),
            copy_horizon: previous.map_or(Offset::ZERO, |previous| previous.copy_horizon),
            short_since: None,
            empty_since: None,
            schema_sample: None,
            log,
        }
    }

    /// Takes over an image with the same leader epoch, and `delete.retention.ms` if the topic is compacted.
    pub fn update(&mut self, image: &MetadataImage, tombstone_retention_ms: Option<i64>) {
        self.state = image.mirror(self.log.topic_id()).map_or(MirrorState::Failed, |mirror| mirror.state);
        self.stored = image.mirror_partition(self.log.topic_id(), self.index);
        self.tombstone_retention_ms = tombstone_retention_ms;
        self.may_copy_again = image.topics().by_id(self.log.topic_id()).is_some_and(|topic| {
            image.tiered(topic.id, self.index).is_none()
                && image.archive_limit(&topic.name, self.index).is_none_or(|limit| limit >= self.log.log_end())
                && image.hold_settings(&topic.name).is_none()
        });
        let recorded = self.stored.missed.map(|(_, end)| end);
        self.event.take_if(|event| matches!(event, LeaderEvent::Missed { end, .. } if Some(*end) <= recorded));
    }

    /// The epoch in which this broker leads.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// `delete.retention.ms`, if the topic is compacted.
    pub fn tombstone_retention_ms(&self) -> Option<i64> {
        self.tombstone_retention_ms
    }

    /// Whether it needs the source.
    pub fn is_copying(&self) -> bool {
        self.state.is_copying()
    }

    /// Where the log is to start, if that is later than now.
    pub fn due_log_start(&self) -> Option<Offset> {
        let deleted_below = self.deleted_below();
        let start = deleted_below.min(self.log.high_watermark());
        // A former primary keeps the records that its source never had, until the source deletes later ones.
        let is_kept = deleted_below <= self.stored.start_offset
            && self.stored.truncation.is_some_and(|truncation| truncation.offset > Offset::ZERO);
        (self.is_verified() && self.is_copying() && !is_kept && start > self.log.log_start()).then_some(start)
    }

    /// Below this offset the log has no records, because the source had none when the copy began. Its start can move
    /// there without asking the source or a retention group.
    pub fn copy_start(&self) -> Offset {
        // A former primary that was not emptied keeps records from before its copy.
        let was_emptied = self.stored.truncation.is_some_and(|truncation| truncation.offset == Offset::ZERO);
        let recorded = if was_emptied { self.stored.start_offset } else { Offset::ZERO };
        recorded.max(self.empty_below).min(self.log.high_watermark())
    }

    /// The source's log start, unless everything below it is known to be deleted.
    pub fn doubtful_start(&self) -> Option<Offset> {
        (self.source_start > self.deleted_below()).then_some(self.source_start)
    }

    /// Whether the source's log start has moved since the last [`PartitionMirror::on_start_checked`].
    pub fn has_unchecked_start(&self) -> bool {
        self.is_copying() && self.source_start > self.checked_start.0
    }

    /// Of the offsets below `start`, the source has deleted those below `deleted_below`, and lost the others.
    pub fn on_start_checked(&mut self, start: Offset, deleted_below: Offset) {
        self.checked_start = (start, deleted_below.max(self.stored.start_offset));
    }

    fn deleted_below(&self) -> Offset {
        self.source_start.min(self.checked_start.1)
    }

    /// The offsets that the source has lost, and this log has.
    fn last_copy(&self) -> Option<(Offset, Offset)> {
        let start = self.deleted_below().max(self.log.log_start());
        let end = self.source_start.min(self.checked_start.0).min(self.log.log_end());
        let end = self.stored.missed.filter(|missed| missed.1 >= end).map_or(end, |missed| missed.0.min(end));
        (start < end).then_some((start, end))
    }

    fn is_verified(&self) -> bool {
        self.phase == Phase::Copy && self.event.is_none()
    }

    /// The next offset to copy.
    fn position(&self) -> Offset {
        self.log.log_end().max(self.source_start)
    }

    /// Whether the log has offsets that the source has too.
    fn overlaps_source(&self) -> bool {
        self.log.log_end() > self.log.log_start().max(self.source_start)
    }

    fn append(&self, log_end: Offset, batches: Vec<Batch>) -> MirrorAppend {
        MirrorAppend { leader_epoch: self.leader_epoch, log_end, batches, age_ms: None }
    }
}
