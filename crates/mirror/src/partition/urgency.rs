//! The order in which partitions that are behind get the bandwidth.
//!
//! They advance together in the time of their records, so that a forced promotion tears few transactions.

use stream_types::WallMillis;

use super::PartitionMirror;

/// The lowest is fetched first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Urgency {
    /// It has waited for long, perhaps because its records have timestamps in the future.
    Starved,
    /// Its next records have had half of their retention, and the source deletes them at this time.
    Expiring(WallMillis),
    /// Its last copied record has this timestamp.
    CopiedUntil(WallMillis),
}

impl PartitionMirror {
    /// Whether the source is known to have records to copy, and can be read.
    pub fn is_behind(&self) -> bool {
        self.is_copying() && self.error.is_none() && self.position() < self.observed.end
    }

    /// `retention_ms` is the source's.
    pub fn urgency(&self, now: WallMillis, retention_ms: i64) -> Urgency {
        let copied_until = self.last_copied.map(|last| last.timestamp).or(self.observed.complete.map(|(at, _)| at));
        let copied_until = copied_until.unwrap_or_default();
        match self.is_behind() && now.0.saturating_sub(copied_until.0) > retention_ms / 2 {
            true => Urgency::Expiring(WallMillis(copied_until.0.saturating_add(retention_ms))),
            false => Urgency::CopiedUntil(copied_until),
        }
    }
}
