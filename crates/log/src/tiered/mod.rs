//! A log whose oldest records are only in the object store (KIP-405).
//!
//! ```text
//! log_start <= local_start <= high_watermark <= log_end
//! |- remote only -|- on this disk ------------------|
//! ```
//! - The leader epochs cover everything from the log start. The producer snapshot at the local start stands for the batches before it.
//! - A segment above the log start is deleted only if it ends within a committed remote range that agrees with this log's epochs.
//! - A log opens without knowing that range. Until [`LogReader::set_remote`] it deletes nothing that is or may become remote.

mod retention;
mod segments;
mod start_file;
mod state;

use stream_types::{LeaderEpoch, Offset, TieredRange};

use crate::read::reader::{LogReader, View};

pub use retention::LocalRetention;
pub use segments::SegmentInfo;
pub use state::LogState;

/// The offsets whose upload is committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteRange {
    /// The first offset that total retention has left.
    pub start: Offset,
    /// The offset after the last; equal to `start` if the range is empty.
    pub end: Offset,
    /// The leader epoch of the last record; [`LeaderEpoch::NONE`] if there is none.
    pub last_epoch: LeaderEpoch,
}

impl From<TieredRange> for RemoteRange {
    fn from(range: TieredRange) -> RemoteRange {
        RemoteRange { start: range.start, end: range.end, last_epoch: range.last_epoch }
    }
}

/// What a log knows of the remote tier.
#[derive(Debug, Default)]
pub(crate) struct RemoteTier {
    /// `None` until the metadata is known, `Some(None)` if nothing is remote.
    range: Option<Option<RemoteRange>>,
    /// Whether the log may start before its first segment; see `start_file.rs`.
    pub(crate) has_start_file: bool,
}

impl LogReader {
    /// The first offset that can be read from this disk.
    pub fn local_start(&self) -> Offset {
        self.view.read().local_start()
    }

    /// Below this offset, total retention has deleted the records in both tiers. The log start follows when local retention
    /// removes their segments.
    pub fn expired_below(&self) -> Offset {
        self.view.read().agreed_remote().map_or(Offset::ZERO, |range| range.start)
    }

    /// Whether this log continues the remote range. Otherwise it is shorter, or has another history.
    pub fn agrees_with_remote(&self) -> bool {
        self.view.read().agreed_remote().is_some()
    }

    /// Takes over the committed remote range, and moves the log start to the first offset that either tier has. `None` gives up
    /// everything below the local start, so it must not come from metadata that is older than this log.
    pub fn set_remote(&self, range: Option<RemoteRange>) {
        let mut view = self.view.write();
        view.remote.range = Some(range);

        // A lost segment that was uploaded is as good as deleted. It must not count as lost once the tier deletes it.
        if let Some(uploaded) = view.agreed_remote().filter(|_| view.has_remote_part()) {
            let end = uploaded.end.min(view.local_start());
            view.forget_holes_below(end);
        }
        view.follow_remote_start();
    }
}

impl View {
    /// For holes whose offsets no longer belong on this disk.
    pub(crate) fn forget_holes_below(&mut self, end: Offset) {
        for hole in self.continuity.missing.extract_if(.., |hole| hole.offsets.end <= end) {
            // No repair will bring the epochs of a hole that is now only in the tier.
            self.unknown.wants_tiered_state |= hole.lacks_epochs && hole.offsets.end > self.log_start;
        }
    }

    pub(crate) fn local_start(&self) -> Offset {
        match self.segments.first() {
            Some(first) if self.remote.has_start_file => self.log_start.max(first.base_offset),
            _ => self.log_start,
        }
    }

    /// The local start, or the start of a hole before it. The tier has everything below.
    pub(crate) fn start_with_holes(&self) -> Offset {
        self.missing().next().map_or(self.local_start(), |hole| hole.start.min(self.local_start()))
    }

    /// Whether some records are only remote.
    pub(crate) fn has_remote_part(&self) -> bool {
        self.local_start() > self.log_start
    }

    pub(crate) fn has_remote_records(&self) -> bool {
        self.remote_records().is_some()
    }

    /// The remote range, if it has records that are not deleted.
    fn remote_records(&self) -> Option<RemoteRange> {
        self.remote.range.flatten().filter(|range| range.end > range.start.max(self.log_start))
    }

    /// Whether the remote records reach `end`, or are not known yet.
    pub(crate) fn may_be_remote(&self, end: Offset) -> bool {
        self.remote.range.is_none() || self.remote_records().is_some_and(|range| end <= range.end)
    }

    /// The remote range, unless this log has other records at its end, as after an unclean election.
    fn agreed_remote(&self) -> Option<RemoteRange> {
        self.remote.range.flatten().filter(|range| {
            let is_same = || self.epochs.epoch_of(range.end.plus(-1)) == Some(range.last_epoch);
            range.end <= self.end.offset && (self.remote_records().is_none() || is_same())
        })
    }

    /// Call it before the epochs below `start` are dropped. The followers may never learn of a DeleteRecords, and the next leader
    /// then serves the tier's earlier records again, so an uploaded state needs their epochs.
    pub(crate) fn keep_deleted_epochs(&mut self, start: Offset) {
        let Some(range) = self.remote.range.flatten() else { return };

        let mut epochs = self.epochs.after(&self.deleted_epochs);
        epochs.truncate_start(range.start.min(start));
        epochs.truncate_end(start.plus(1));
        self.deleted_epochs = epochs;
    }

    /// The epoch checkpoint may keep the older start: opening a log trims it.
    pub(crate) fn follow_remote_start(&mut self) {
        if self.remote.range.is_none() || !self.has_remote_part() {
            return;
        }
        // A lost first segment is no reason to start behind it.
        let local_start = self.start_with_holes();
        let start = self.remote_records().map_or(local_start, |range| range.start.min(local_start));
        if start > self.log_start {
            self.log_start = start;
            self.epochs.truncate_start(start);
        }
    }
}
