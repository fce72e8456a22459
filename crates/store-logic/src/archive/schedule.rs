//! When the leader of a partition uploads.
//!
//! A round archives everything below the last stable offset at its start, in as many objects as that takes. It is due one
//! interval after the first record began to wait, or when a full object waits. A new leader does not know how long records
//! have waited, so its first round is due at once.

use std::time::Duration;

use stream_types::{Monotonic, Now, Offset, WallMillis};

use super::ObjectLimits;

/// The pause after a failure doubles from the first to the second.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// What waits for the archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Backlog {
    /// The committed progress.
    pub archived: Offset,
    /// The last stable offset.
    pub last_stable: Offset,
    /// About how many bytes of the log lie between them.
    pub bytes: u64,
}

/// The schedule of one partition in one leader epoch.
#[derive(Clone, Debug, Default)]
pub struct Schedule {
    has_polled: bool,
    waiting_since: Option<Monotonic>,
    round: Option<Round>,
    failures: u32,
    retry_at: Monotonic,
}

#[derive(Clone, Copy, Debug)]
struct Round {
    began: Now,
    end: Offset,
}

impl Schedule {
    /// The end of the upload to begin now, if one is due.
    pub fn poll(&mut self, now: Now, interval: Duration, backlog: Backlog) -> Option<Offset> {
        let is_first = !std::mem::replace(&mut self.has_polled, true);
        if backlog.last_stable <= backlog.archived {
            (self.waiting_since, self.round, self.failures) = (None, None, 0);
            return None;
        }
        let waited = now.monotonic.since(*self.waiting_since.get_or_insert(now.monotonic));
        let is_due = is_first || waited >= interval || backlog.bytes >= ObjectLimits::BROKER.line_bytes;
        if self.round.is_none() && is_due {
            self.round = Some(Round { began: now, end: backlog.last_stable });
        }
        let round = self.round.as_mut().filter(|_| now.monotonic >= self.retry_at)?;
        if self.failures > 0 {
            // After an outage, what has arrived meanwhile is overdue too.
            round.end = round.end.max(backlog.last_stable);
        }
        Some(round.end.min(backlog.last_stable))
    }

    /// An upload has left nothing to archive below `end`.
    pub fn on_uploaded(&mut self, end: Offset) {
        self.failures = 0;
        if let Some(round) = self.round.take_if(|round| end >= round.end) {
            self.waiting_since = Some(round.began.monotonic);
        }
    }

    /// An upload has failed.
    pub fn on_failed(&mut self, now: Monotonic) {
        self.retry_at = now.plus(BACKOFF_MIN.saturating_mul(2u32.saturating_pow(self.failures)).min(BACKOFF_MAX));
        self.failures = self.failures.saturating_add(1);
    }

    /// When the round became due that has not ended yet.
    pub fn due_since(&self) -> Option<WallMillis> {
        self.round.map(|round| round.began.wall)
    }
}
