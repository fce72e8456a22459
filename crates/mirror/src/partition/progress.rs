//! How far behind the source a partition is.

use serde::{Deserialize, Serialize};
use stream_metadata::image::SourceObservation;
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid, WallMillis};

use super::PartitionMirror;

const PENDING_ENDS_MAX: usize = 32;
/// An end of the source that is older says nothing about the lag in records.
const OBSERVATION_MILLIS_MAX: i64 = 5_000;

/// What a leader knows of its mirror partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Progress {
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
    pub leader_epoch: LeaderEpoch,
    pub high_watermark: Offset,
    pub has_open_transaction: bool,
    /// The epoch of the source's leader, if that was seen to have this log's records.
    pub verified_epoch: Option<LeaderEpoch>,
    pub observed: SourceObservation,
    /// `None` while the source's end is unknown.
    pub lag_records: Option<i64>,
    /// How long ago the source had no more than this log. Zero only if the lag in records is known to be zero.
    pub lag_ms: i64,
    /// Why the last request or append has failed.
    pub error: Option<String>,
    /// The first offset and the end of records that the source has, and that are below this log's start or in a hole of it.
    #[serde(default)]
    pub missing: Option<(Offset, Offset)>,
    /// The time up to which the source's records are copied: by this broker's clock, or during a long copy by their timestamps.
    #[serde(default)]
    pub complete_at: Option<WallMillis>,
    /// In a sample of the records.
    #[serde(default)]
    pub schema_ids: Vec<i32>,
    #[serde(default)]
    pub log_start: Offset,
    /// The first offset and the end of the records that the source has lost, and this log keeps.
    #[serde(default)]
    pub last_copy: Option<(Offset, Offset)>,
}

impl PartitionMirror {
    /// The progress at this moment.
    pub fn progress(&mut self, now: WallMillis) -> Progress {
        self.note_committed();
        let (high_watermark, observed) = (self.log.high_watermark(), self.observed);
        let is_verified = self.is_verified();
        let is_known = is_verified && now.0 - observed.seen_at.0 <= OBSERVATION_MILLIS_MAX;
        let missing = self.missing();
        let missing_count = missing.map_or(0, |(start, end)| end.get() - start.get());
        let behind = (observed.end.get() - high_watermark.max(self.source_start).get()).max(0);
        let lag_records = is_known.then_some(behind + missing_count);
        // During the first copy only the records tell their age.
        let began = self.copy_began.unwrap_or(self.stored.copy_began);
        let by_records =
            self.last_copied.map(|last| last.timestamp).filter(|at| at.0 > 0).map_or(began, |at| at.min(began));
        let complete_at = observed.complete.map_or(by_records, |(at, _)| at);
        let copied = self.last_copied.filter(|last| last.timestamp.0 > 0 && last.end <= high_watermark);
        let copied_until = copied.map(|last| last.timestamp.min(observed.seen_at));
        Progress {
            topic_id: self.log.topic_id(),
            partition: self.index,
            leader_epoch: self.leader_epoch,
            high_watermark,
            has_open_transaction: self.log.oldest_open_transaction().is_some(),
            verified_epoch: is_verified.then_some(self.source_epoch),
            observed,
            lag_records,
            lag_ms: if lag_records == Some(0) { 0 } else { (now.0 - complete_at.0).max(1) },
            error: self.error.clone(),
            missing,
            complete_at: observed.complete.map(|(at, _)| at).max(copied_until),
            schema_ids: self.schema_sample.iter().flat_map(|(_, ids)| ids.clone()).collect(),
            log_start: self.log.log_start(),
            last_copy: self.last_copy(),
        }
    }

    fn missing(&self) -> Option<(Offset, Offset)> {
        let beginning = self.is_verified().then(|| Offset::ZERO..self.log.log_start());
        let holes = self.log.holes().into_iter().map(|hole| hole.offsets);
        // A log that was filled from a backup skips what that lacked.
        let lacking = beginning.into_iter().chain(holes).chain(self.log.unacknowledged_losses());
        lacking.map(|offsets| (offsets.start.max(self.source_start), offsets.end)).find(|(start, end)| start < end)
    }

    pub(super) fn note_source_end(&mut self, now: WallMillis, requested_at: WallMillis, end: Offset) {
        (self.observed.end, self.observed.seen_at) = (end, now);
        let is_full = self.pending_ends.len() >= PENDING_ENDS_MAX;
        self.pending_ends.pop_back_if(|(_, last)| is_full || *last == end);
        self.pending_ends.push_back((requested_at, end));
        self.note_committed();
    }

    pub(super) fn note_committed(&mut self) {
        let high_watermark = self.log.high_watermark();
        while let Some((at, end)) = self.pending_ends.pop_front_if(|(_, end)| *end <= high_watermark) {
            self.observed.complete = Some((at, end));
            self.copy_began.take_if(|began| *began <= at);
        }
    }
}
