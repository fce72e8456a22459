//! What Kafka's files lack: how far a log reached at a checkpoint, and checksums of its segment sizes, epochs and aborted transactions.
//!
//! A log changes after a checkpoint, so a checksum that differs proves nothing. It makes `open/verify.rs` compare the files with the
//! batches, which is too slow for every start.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use stream_codec::batch::crc32c;
use stream_types::{LeaderEpoch, Offset};

use crate::files::leader_epochs::Epochs;
use crate::read::reader::{LogReader, View};
use crate::repair::Hole;
use crate::segment::Segment;
use crate::transaction::{AbortedIndex, StoredAborts};

/// The synced part of a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Extent {
    /// No segment from here on is deleted before the next checkpoint.
    pub(crate) start: Offset,
    /// Everything below was synced.
    pub(crate) end: Offset,
    /// Base offset of the segment that `end` is in.
    pub(crate) last_segment: Offset,
    /// Its size, if the log ended at `end`.
    pub(crate) last_segment_bytes: Option<u64>,
    /// The epoch of the last record, if that is known.
    pub(crate) last_epoch: LeaderEpoch,
    /// Gaps between segments up to here were there when the log got its first extent.
    pub(crate) gaps_end: Offset,
    pub(crate) tombstone_horizon: Offset,
    /// The log starts before its first segment, or will once the announced segments are deleted.
    pub(crate) has_remote_part: bool,
    pub(crate) segments_crc: u32,
    pub(crate) epochs_crc: u32,
    pub(crate) aborted_crc: u32,
    /// The log start, and the checksum of the epochs from there to `start`. 0.8.0 ignores both, and writes neither.
    tiered_epochs: Option<(Offset, u32)>,
}

/// What a log knows of the segments that it should have.
#[derive(Debug, Default)]
pub(crate) struct Continuity {
    /// Ascending.
    pub(crate) missing: Vec<Hole>,
    /// See [`LogReader::unacknowledged_losses`].
    pub(crate) lost: Vec<Range<Offset>>,
    /// See [`Extent::gaps_end`].
    pub(crate) gaps_end: Offset,
    /// The segments below may be deleted after the next checkpoint.
    pub(crate) expiring_end: Offset,
    /// The log is being emptied, to begin again at `expiring_end`. Nothing can be read meanwhile.
    pub(crate) is_restarting: bool,
}

impl Extent {
    /// That of a log that was created after the last checkpoint.
    pub const NEW: Extent = Extent {
        start: Offset::ZERO,
        end: Offset::ZERO,
        last_segment: Offset::ZERO,
        last_segment_bytes: None,
        last_epoch: LeaderEpoch::NONE,
        gaps_end: Offset::ZERO,
        tombstone_horizon: Offset::ZERO,
        has_remote_part: false,
        segments_crc: 0,
        epochs_crc: 0,
        aborted_crc: 0,
        tiered_epochs: None,
    };

    /// Everything below was synced. A checkpoint's recovery point must not be lower, or a lost tail would go unnoticed.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Reads what `Display` has written.
    pub fn parse<'a>(mut words: impl Iterator<Item = &'a str>) -> Option<Extent> {
        let mut next = || words.next()?.parse::<i64>().ok();
        Some(Extent {
            start: Offset(next()?),
            end: Offset(next()?),
            last_segment: Offset(next()?),
            last_segment_bytes: next()?.try_into().ok(),
            last_epoch: LeaderEpoch(next()?.try_into().ok()?),
            gaps_end: Offset(next()?),
            tombstone_horizon: Offset(next()?),
            has_remote_part: next()? != 0,
            segments_crc: next()?.try_into().ok()?,
            epochs_crc: next()?.try_into().ok()?,
            aborted_crc: next()?.try_into().ok()?,
            tiered_epochs: next().map(Offset).zip(next().and_then(|crc| crc.try_into().ok())),
        })
    }

    pub(crate) fn crc_of_segments(&self, segments: &[Arc<Segment>]) -> u32 {
        let closed = segments.windows(2).filter(|pair| (self.start..self.last_segment).contains(&pair[0].base_offset));
        let fields = closed.flat_map(|pair| [pair[0].base_offset.0, pair[0].size() as i64, pair[1].base_offset.0]);
        crc32c(&fields.flat_map(i64::to_be_bytes).collect::<Vec<u8>>())
    }

    /// The checkpoint file may begin before the log start.
    pub(crate) fn crc_of_epochs(&self, epochs: &Epochs, log_start: Offset) -> u32 {
        crc_of_epochs(epochs, self.start.max(log_start)..self.end)
    }

    /// Whether the epochs of the tiered offsets have changed. The file may have followed a later log start since.
    pub(crate) fn contradicts_tiered_epochs(&self, epochs: &Epochs) -> bool {
        self.tiered_epochs.is_some_and(|(log_start, crc)| {
            epochs.epoch_of(log_start).is_some() && crc_of_epochs(epochs, log_start..self.start) != crc
        })
    }

    fn crc_of_aborted(&self, resident: &AbortedIndex, stored: &StoredAborts) -> u32 {
        stored.checksum(resident, self.start.min(self.end)..self.end)
    }

    /// The aborts of a log with holes are confirmed only while its segments are the same: a repair adds to them.
    pub(crate) fn confirms_aborted(
        &self,
        resident: &AbortedIndex,
        stored: &StoredAborts,
        segments: &[Arc<Segment>],
    ) -> bool {
        let had_same_holes = self.crc_of_segments(segments) ^ self.segments_crc == 1;
        self.crc_of_aborted(resident, stored) ^ self.aborted_crc == u32::from(had_same_holes)
    }

    /// Whether the closed segments are the recorded ones, and no repair has split the last or added a first.
    pub(crate) fn has_same_segments(&self, segments: &[Arc<Segment>]) -> bool {
        let is_split = segments.iter().any(|it| self.last_segment < it.base_offset && it.base_offset < self.end);

        // A hole may begin at a log start within a batch. Its fill then begins below what the checksum covers.
        let spans_start =
            segments.windows(2).any(|it| it[0].base_offset < self.start && self.start < it[1].base_offset);
        self.crc_of_segments(segments) ^ self.segments_crc <= 1 && !is_split && !spans_start
    }

    /// The offsets before the first segment that the log should have.
    pub(crate) fn missing_before(&self, first_segment: Offset, log_start: Offset) -> Option<Range<Offset>> {
        let start = self.start.max(log_start);
        (start < first_segment).then_some(start..first_segment)
    }
}

fn crc_of_epochs(epochs: &Epochs, Range { start, end }: Range<Offset>) -> u32 {
    let first = epochs.epoch_of(start).filter(|_| start < end).map(|epoch| (epoch, start));
    let later = epochs.entries().iter().map(|entry| (entry.epoch, entry.start_offset));
    let entries = first.into_iter().chain(later.filter(|(_, offset)| start < *offset && *offset < end));
    let fields = entries.flat_map(|(epoch, offset)| [i64::from(epoch.0), offset.0]);
    crc32c(&fields.flat_map(i64::to_be_bytes).collect::<Vec<u8>>())
}

impl fmt::Display for Extent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Extent { start, end, last_segment, last_epoch, gaps_end, tombstone_horizon, .. } = self;
        let (bytes, is_tiered) =
            (self.last_segment_bytes.map_or(-1, |bytes| bytes as i64), u8::from(self.has_remote_part));
        write!(f, "{start} {end} {last_segment} {bytes} {last_epoch} {gaps_end} {tombstone_horizon} {is_tiered} ")?;
        write!(f, "{} {} {}", self.segments_crc, self.epochs_crc, self.aborted_crc)?;
        self.tiered_epochs.map_or(Ok(()), |(log_start, crc)| write!(f, " {log_start} {crc}"))
    }
}

impl LogReader {
    /// What belongs into the next checkpoint.
    pub fn extent(&self) -> Extent {
        self.extent_from(Offset::ZERO)
    }

    /// The same for a checkpoint with a `log_start` that the log is about to get.
    pub fn extent_from(&self, log_start: Offset) -> Extent {
        let view = self.view.read();
        let end = view.synced;
        // A log that is being emptied has no segment for a moment.
        let Some(last) = view.segments.get(view.segment_index(end)) else {
            return Extent { start: view.continuity.expiring_end, ..Extent::NEW };
        };
        let (first, missing) = (view.segments[0].base_offset, view.missing().next());
        let expiring_end = view.continuity.expiring_end;
        let is_going_remote = expiring_end > view.log_start && view.has_remote_records();
        // A guess would contradict the batches that fill the hole.
        let lacks_last_epoch = view.holes().any(|hole| hole.lacks_epochs && hole.offsets.contains(&end.plus(-1)));
        let mut extent = Extent {
            start: missing.map_or(first, |missing| missing.start.min(first)).max(expiring_end),
            end,
            last_segment: last.base_offset,
            last_segment_bytes: (end == view.end.offset).then_some(view.end.position),
            last_epoch: view.epochs.epoch_of(end.plus(-1)).filter(|_| !lacks_last_epoch).unwrap_or(LeaderEpoch::NONE),
            gaps_end: view.continuity.gaps_end,
            tombstone_horizon: self.tombstone_horizon.get(),
            has_remote_part: (view.has_remote_part() || is_going_remote) && end >= first,
            ..Extent::NEW
        };
        if view.continuity.is_restarting && view.has_remote_part() {
            // The tiered offsets will be on this disk.
            extent.start = expiring_end;
        }

        // The next start has to find the missing offsets again.
        extent.segments_crc = extent.crc_of_segments(&view.segments) ^ u32::from(missing.is_some());
        // And it must not take the epochs for complete, whatever becomes of `hanzo-holes`.
        let lacks_epochs = view.unknown.wants_tiered_state || view.holes().any(|hole| hole.lacks_epochs);
        let log_start = view.log_start.max(log_start);
        extent.epochs_crc = extent.crc_of_epochs(&view.epochs, log_start) ^ u32::from(lacks_epochs);
        extent.tiered_epochs = (extent.has_remote_part && log_start < extent.start)
            .then(|| (log_start, crc_of_epochs(&view.epochs, log_start..extent.start)));
        extent.aborted_crc =
            extent.crc_of_aborted(&view.transactions.aborted, &view.transactions.stored) ^ u32::from(missing.is_some());
        extent
    }

    /// The first offsets that this log has lost: those of its first hole.
    pub fn missing_offsets(&self) -> Option<Range<Offset>> {
        self.view.read().missing().next().cloned()
    }
}

impl View {
    /// The missing offsets that are neither deleted by now, nor read from tiered storage.
    pub(crate) fn missing(&self) -> impl Iterator<Item = &Range<Offset>> {
        self.holes().map(|hole| &hole.offsets)
    }

    /// The same, with what else is known of them.
    pub(crate) fn holes(&self) -> impl Iterator<Item = &Hole> {
        let is_remote = |end: Offset| end <= self.local_start() && self.may_be_remote(end);
        self.continuity
            .missing
            .iter()
            .filter(move |hole| hole.offsets.end > self.log_start && !is_remote(hole.offsets.end))
    }
}
