//! A record that has expired before it arrives, such as a backfill or one with its timestamp in seconds, stays for a grace period:
//! `hanzo.retention.grace.ms`, or `retention.ms` if that is shorter. Its segment ages as if it had this timestamp:
//!
//! ```text
//! arrival + grace period - retention.ms
//! ```
//! Every replica notes the arrival itself, so it survives a failover. It is not stored: after a restart the file's time stands in
//! for it. An upload puts that timestamp into the manifest, so local retention of a tiered log needs no grace period.

use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};

use stream_codec::batch::BatchHeader;
use stream_types::{Offset, WallMillis};

use crate::append::Group;
use crate::config::LogConfig;
use crate::log::Log;
use crate::read::reader::LogReader;
use crate::retention::oldest_unread::timestamp_of;
use crate::segment::Segment;

/// A timestamp that is further in the future comes from a wrong clock, and must not stop retention.
const FUTURE_MILLIS_MAX: i64 = 60_000;

/// A batch that has expired before it arrives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExpiredBatch {
    /// The timestamp of an expired record (milliseconds).
    pub timestamp: i64,
    /// How long it stays.
    pub grace_ms: i64,
}

/// The log's settings, for readers and for every produce request, which take no lock.
#[derive(Debug, Default)]
pub(crate) struct Grace {
    retention_ms: AtomicI64,
    /// 0 if there is no grace period.
    period_ms: AtomicI64,
}

impl Grace {
    /// The settings that a log would have with another `retention.ms`.
    pub(crate) fn under(retention_ms: i64, config: &LogConfig) -> Grace {
        let grace = Grace::default();
        grace.set(retention_ms, config);
        grace
    }

    pub(crate) fn configure(&self, config: &LogConfig) {
        self.set(config.retention_ms.filter(|_| config.delete).unwrap_or(0), config);
    }

    fn set(&self, retention_ms: i64, config: &LogConfig) {
        self.retention_ms.store(retention_ms, Ordering::Relaxed);
        self.period_ms.store(config.retention_grace_ms.min(retention_ms), Ordering::Relaxed);
    }

    /// `retention.ms` and the grace period, if there is one.
    fn get(&self) -> Option<(i64, i64)> {
        let period_ms = self.period_ms.load(Ordering::Relaxed);
        (period_ms > 0).then(|| (self.retention_ms.load(Ordering::Relaxed), period_ms))
    }

    /// The timestamp by which the segment ages, unless it has a larger one.
    pub(crate) fn timestamp(&self, segment: &Segment) -> Option<i64> {
        let (retention_ms, period_ms) = self.get()?;
        Some(segment.expired_arrival()?.0.saturating_add(period_ms).saturating_sub(retention_ms))
    }

    /// That timestamp, if a deletion may rely on it.
    pub(crate) fn plausible_timestamp(&self, segment: &Segment, now: WallMillis) -> Option<i64> {
        self.timestamp(segment).filter(|timestamp| timestamp.saturating_sub(now.0) <= FUTURE_MILLIS_MAX)
    }
}

impl LogReader {
    /// `Some` if a batch that arrives now gets a grace period. The header tells the timestamps of its first and its newest record.
    pub fn expired_batch(&self, header: &BatchHeader, now: WallMillis) -> Option<ExpiredBatch> {
        let (retention_ms, grace_ms) = self.grace.get()?;
        let timestamp = timestamp_of(header)?;
        let has_records = header.record_count > 0 && !header.attributes.is_control();
        (has_records && now.0.saturating_sub(timestamp) > retention_ms).then_some(ExpiredBatch { timestamp, grace_ms })
    }

    /// The timestamp by which a copy of these offsets has to age, unless it has a larger one. May read the disk.
    pub fn grace_timestamp(&self, offsets: Range<Offset>, now: WallMillis) -> Option<i64> {
        let segments = self.segments_of(offsets).ok()?;
        segments.iter().filter_map(|segment| self.grace.plausible_timestamp(segment, now)).max()
    }
}

impl Log {
    /// Starts the active segment's grace period again, if the group has an expired batch.
    pub(crate) fn note_expired_batches(&mut self, group: &Group, now: WallMillis) {
        if group.batches.iter().any(|placed| self.reader.expired_batch(&placed.header, now).is_some()) {
            self.active.segment.set_expired_arrival(Some(now));
            self.active.has_expired_batch = true;
        }
    }

    /// Whether the active segment is old only by its timestamps. If it rolled at every retention check, a producer with a wrong clock
    /// would leave hundreds of segments in each partition until the grace period ends.
    pub(crate) fn is_collecting_expired_batches(&self, now: WallMillis) -> bool {
        let period_ms = self.reader.grace.get().map_or(0, |(_, period_ms)| period_ms.min(self.config.segment_ms));
        let age_ms = now.0.saturating_sub(self.active.created.0);
        self.active.has_expired_batch && self.config.local_retention.is_none() && (0..period_ms).contains(&age_ms)
    }
}
