//! The requests to the source's leader, and the responses without records.

use std::time::Duration;

use stream_metadata::commands::mirror::LeaderEvent;
use stream_partition::MirrorAppend;
use stream_types::{LeaderEpoch, Monotonic, Now, Offset, WallMillis};

use super::{Fetched, PartitionMirror, Phase};
use crate::api::{RESTORED, TRUNCATED};

const BACKOFF: Duration = Duration::from_millis(250);
/// How long the source has to end below this log before the topic fails. A deposed leader may do so for a moment.
const SHORT_SOURCE_WAIT: Duration = Duration::from_secs(5);

/// A request for one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Request {
    pub query: Query,
    /// To send as the current leader epoch.
    pub source_epoch: LeaderEpoch,
    /// The end of this cluster's log.
    pub log_end: Offset,
    pub(super) sent_at: WallMillis,
    attempt: u64,
}

/// What is requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Query {
    /// A Fetch with `read_uncommitted`: `read_committed` can return a transaction without its marker.
    Fetch(Offset),
    /// OffsetForLeaderEpoch.
    EpochEnd(LeaderEpoch),
    /// ListOffsets for the earliest and the latest offset.
    Bounds,
}

/// The source's response for one partition.
#[derive(Clone, Debug)]
pub enum Response {
    Records(Fetched),
    OutOfRange,
    /// -1 if the source does not know the epoch.
    EpochEnd(Offset),
    Bounds {
        start: Offset,
        end: Offset,
    },
    Error(String),
}

impl Request {
    /// Whether it fetches the last batch again. The caller then supplies [`Fetched::own_last`].
    pub fn compares(&self) -> bool {
        matches!(self.query, Query::Fetch(offset) if offset < self.log_end)
    }
}

impl PartitionMirror {
    /// The highest leader epoch of the source's partition so far; `None` if it was never read.
    pub fn known_source_epoch(&self) -> Option<LeaderEpoch> {
        (self.observed.seen_at.0 > 0).then_some(self.observed.leader_epoch)
    }

    /// The source has another history, and a leader with this epoch. Nothing more is fetched or deleted.
    pub fn on_restored_source(&mut self, epoch: LeaderEpoch) {
        (self.source_epoch, self.event) = (epoch, Some(LeaderEvent::Failed(RESTORED.to_owned())));
    }

    /// The source's metadata names a leader with this epoch.
    pub fn set_source_epoch(&mut self, epoch: LeaderEpoch) {
        self.observed.leader_epoch = self.observed.leader_epoch.max(epoch);
        if std::mem::replace(&mut self.source_epoch, epoch) != epoch {
            self.short_since = None;
            self.check_again();
        }
    }

    /// The source may have lost records, as between any two connections.
    pub fn check_again(&mut self) {
        (self.phase, self.attempt, self.empty_since) = (Phase::CheckEpoch, self.attempt + 1, None);
    }

    /// A request or an append has failed. It is retried after a backoff.
    pub fn on_error(&mut self, now: Monotonic, error: String) {
        (self.error, self.retry_at) = (Some(error), now.plus(BACKOFF));
        self.check_again();
    }

    /// Whether the next fetch waits for this cluster's followers or disk.
    pub fn awaits_commit(&self) -> bool {
        self.log.high_watermark() < self.commit_first
    }

    /// What to request now, if anything.
    pub fn request(&self, now: Now) -> Option<Request> {
        if !self.is_copying() || self.event.is_some() || now.monotonic < self.retry_at || self.awaits_commit() {
            return None;
        }
        let log_end = self.log.log_end();
        let last = self.last_copied.filter(|last| last.end == log_end && last.source_epoch.get() >= 0);
        let query = match (self.phase, last) {
            (Phase::Bounds, _) => Query::Bounds,
            (Phase::CheckEpoch, Some(last)) if last.source_epoch < self.source_epoch => {
                Query::EpochEnd(last.source_epoch)
            }
            (Phase::CheckEpoch | Phase::Compare, _) if self.overlaps_source() => Query::Fetch(log_end.plus(-1)),
            _ => Query::Fetch(self.position()),
        };
        Some(Request { query, source_epoch: self.source_epoch, log_end, sent_at: now.wall, attempt: self.attempt })
    }

    /// Returns what to append. If that fails, call [`PartitionMirror::on_error`].
    pub fn on_response(&mut self, now: Now, request: Request, response: Response) -> Option<MirrorAppend> {
        self.request(now).filter(|current| Request { sent_at: request.sent_at, ..*current } == request)?;
        match response {
            Response::Records(fetched) => return self.on_records(now, request, &fetched),
            Response::OutOfRange => self.phase = Phase::Bounds,
            Response::EpochEnd(end) if (Offset::ZERO..request.log_end).contains(&end) => self.fail_as_truncated(end),
            Response::EpochEnd(_) => self.phase = Phase::Compare,
            Response::Bounds { start, end } => self.on_bounds(now.monotonic, start, end),
            Response::Error(error) => self.on_error(now.monotonic, error),
        }
        None
    }

    fn on_bounds(&mut self, now: Monotonic, start: Offset, end: Offset) {
        let position = self.position();
        (self.phase, self.listed_end) = (Phase::Compare, end);
        if start <= self.source_start || end < position {
            self.retry_at = now.plus(BACKOFF);
        }
        if end < position {
            if now.since(*self.short_since.get_or_insert(now)) >= SHORT_SOURCE_WAIT {
                self.fail_as_truncated(end);
            }
            return;
        }
        let known = [self.stored.missed.map(|(_, end)| end), self.stored.truncation.map(|it| it.valid_end)];
        let first_missed = known.into_iter().flatten().fold(position, Offset::max);
        if start > first_missed {
            self.event = Some(LeaderEvent::Missed { start: first_missed, end: start });
        }
        (self.source_start, self.short_since) = (self.source_start.max(start), None);
    }

    fn fail_as_truncated(&mut self, end: Offset) {
        let reason = format!("{TRUNCATED} to offset {end}, and this cluster has records up to {}", self.position());
        self.event = Some(LeaderEvent::Failed(reason));
    }
}
