//! What a leader knows of one follower.

use stream_types::{Monotonic, Offset};

use crate::leader::FlushPolicy;
use crate::sync_report::{SyncReport, SyncSpeed};

/// How far a follower is, and since when it is up to date.
///
/// `last_caught_up` is the latest moment of which it is known that the follower held everything
/// that the leader had then (KAFKA-2143's definition): fetching from the end says it of now,
/// fetching from where the end was at the previous fetch says it of that fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    /// First offset that the follower does not hold; none before its first fetch.
    pub(crate) log_end: Option<Offset>,
    /// The log start that it has stored; none before its first fetch.
    pub(crate) log_start: Option<Offset>,
    pub(crate) last_fetch: Option<Monotonic>,
    pub(crate) last_caught_up: Monotonic,
    /// The registration of the broker that fetched last. Another may hold less.
    pub(crate) broker_epoch: i64,
    /// The broker epoch and the number of the newest connection on which it has fetched.
    pub(crate) newest_connection: (i64, u64),
    /// Its newest report, and the broker epoch in which it sent that.
    sync: Option<(i64, SyncReport)>,
    leader_log_end_at_fetch: Offset,
}

impl Progress {
    /// A follower that nothing is known of: it has from `now` on to catch up.
    pub(crate) fn new(now: Monotonic) -> Progress {
        Progress {
            log_end: None,
            log_start: None,
            last_fetch: None,
            last_caught_up: now,
            broker_epoch: -1,
            newest_connection: (-1, 0),
            sync: None,
            leader_log_end_at_fetch: Offset(i64::MAX),
        }
    }

    /// It fetches from `offset`, so it holds everything below.
    pub(crate) fn fetched(&mut self, now: Monotonic, broker_epoch: i64, offset: Offset, leader_log_end: Offset) {
        if offset >= leader_log_end {
            self.last_caught_up = self.last_caught_up.max(now);
        } else if offset >= self.leader_log_end_at_fetch
            && let Some(last_fetch) = self.last_fetch
        {
            self.last_caught_up = self.last_caught_up.max(last_fetch);
        }
        self.log_end = Some(offset);
        self.broker_epoch = broker_epoch;
        self.last_fetch = Some(now);
        self.leader_log_end_at_fetch = leader_log_end;
    }

    /// Keeps the report, unless it was sent before the one that is known.
    pub(crate) fn record_sync(&mut self, broker_epoch: i64, report: SyncReport) {
        let is_outdated = self.sync.is_some_and(|(known_epoch, known)| {
            broker_epoch < known_epoch || (broker_epoch == known_epoch && report.is_older_than(known))
        });
        if !is_outdated {
            self.sync = Some((broker_epoch, report));
        }
    }

    pub(crate) fn sync_report(&self) -> Option<SyncReport> {
        self.sync.map(|(_, report)| report)
    }

    /// The offset below which it has synced the records that it has fetched.
    pub(crate) fn synced(&self) -> Offset {
        match (self.log_end, self.sync) {
            (Some(log_end), Some((broker_epoch, report))) if broker_epoch == self.broker_epoch => {
                report.offset.min(log_end)
            }
            _ => Offset::ZERO,
        }
    }

    /// Whether it is about to report a sync of what it has fetched. If that report stays away, its link has failed.
    pub(crate) fn owes_report(&self) -> bool {
        let syncs_promptly =
            |report: SyncReport| report.flush_policy != FlushPolicy::Never && report.speed == SyncSpeed::Fast;
        self.sync_report().is_some_and(syncs_promptly) && Some(self.synced()) < self.log_end
    }

    /// Forgets its offsets, because it may have truncated its log, or may be a new replica by now. Its policy and its speed stay known.
    pub(crate) fn forget_offsets(&mut self) {
        self.log_end = None;
        if let Some((_, report)) = &mut self.sync {
            (report.offset, report.truncations) = (Offset::ZERO, 0);
        }
    }
}
