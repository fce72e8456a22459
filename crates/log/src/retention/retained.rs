//! When each segment would expire under another `retention.ms`, for the preview of that change.

use stream_types::{Offset, WallMillis};

use crate::error::LogError;
use crate::log::Log;
use crate::retention::grace::Grace;
use crate::segment::Segment;

/// A segment as retention sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetainedSegment {
    /// The offset after it.
    pub end: Offset,
    /// Its size (bytes).
    pub size: u64,
    /// It is expired after this time; `None` without `retention.ms`.
    pub expires: Option<WallMillis>,
    /// Whether records are still appended to it.
    pub is_active: bool,
}

impl Log {
    /// The local segments, oldest first, without an empty active one.
    pub fn retained_segments(
        &self,
        retention_ms: Option<i64>,
        now: WallMillis,
    ) -> Result<Vec<RetainedSegment>, LogError> {
        self.check_online()?;
        let segments = self.reader.view.read().segments.clone();

        let mut retained = Vec::with_capacity(segments.len());
        for (index, segment) in segments.iter().enumerate() {
            let next = segments.get(index + 1);
            if next.is_none() && segment.size() == 0 {
                break;
            }
            retained.push(RetainedSegment {
                end: next.map_or(self.log_end(), |next| next.base_offset),
                size: segment.size(),
                expires: retention_ms.map(|retention_ms| self.expires_after(segment, retention_ms, now)).transpose()?,
                is_active: next.is_none(),
            });
        }
        Ok(retained)
    }

    /// The grace period counts in a tiered log too, because an upload carries it into the manifest.
    fn expires_after(&self, segment: &Segment, retention_ms: i64, now: WallMillis) -> Result<WallMillis, LogError> {
        let by_grace = Grace::under(retention_ms, &self.config).plausible_timestamp(segment, now);
        let since = self.ages_from(segment, now)?.max(by_grace.unwrap_or(i64::MIN));
        Ok(WallMillis(since.saturating_add(retention_ms)))
    }
}
