//! Retention that waits for named groups (`hanzo.retention.groups`): what they have read, and what goes unread when space runs out.
//!
//! A *held* segment is one that retention would delete, and that some named group has not read. The hold only ever keeps more.

use stream_types::{Offset, WallMillis};

use crate::error::{Context, LogError};
use crate::log::Log;
use crate::read::reader::LogReader;

/// Where a named group is in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GroupPosition {
    /// It needs no record below this offset.
    At(Offset),
    /// It has not committed an offset, or was deleted.
    NoOffset,
    /// Its coordinator did not respond.
    Unavailable,
}

/// A segment of either tier that retention by time or size would delete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExpiredSegment {
    /// Its base offset.
    pub base: Offset,
    /// The offset after it.
    pub end: Offset,
    /// Its size.
    pub bytes: u64,
    /// Orders the segments of different partitions by age.
    pub timestamp: i64,
}

impl LogReader {
    /// The offset below which the group has read every record. In doubt that is the log start. May read the disk.
    pub fn read_by(&self, position: GroupPosition) -> Offset {
        let offset = match position {
            GroupPosition::At(offset) if offset <= self.log_end() => offset.max(self.log_start()),
            _ => return self.log_start(),
        };
        // Consumers do not commit the markers, gaps and aborted batches behind their last record.
        let stable = self.last_stable_offset();
        let is_local = || offset >= self.local_start() && self.missing_offsets().is_none();
        match (offset < stable && is_local()).then(|| self.first_record(offset..stable)) {
            // Local retention may have moved the records to the remote tier meanwhile.
            Some(Ok(first)) if is_local() => first.map_or(stable, |first| first.offset),
            _ => offset,
        }
    }
}

impl Log {
    /// The local segments below `limit` that only a hold can keep, oldest first. None while segments are uploaded. Without `now`,
    /// nothing expires by time.
    pub fn expired_segments(&self, now: Option<WallMillis>, limit: Offset) -> Result<Vec<ExpiredSegment>, LogError> {
        self.check_online()?;
        if self.config.local_retention.is_some() {
            return Ok(Vec::new());
        }
        let (segments, limits) = (self.reader.view.read().segments.clone(), self.local_limits());
        let ends = segments.iter().skip(1).map(|next| next.base_offset).chain([self.log_end()]);
        let (mut later_bytes, mut expired) = (self.reader.size().bytes, Vec::new());
        for (segment, end) in segments.iter().zip(ends).take_while(|(segment, end)| segment.base_offset < *end) {
            later_bytes -= segment.size();
            let is_due = end <= self.reader.log_start()
                || limits.bytes.is_some_and(|bytes| later_bytes >= bytes)
                || now.map_or(Ok(false), |now| self.is_expired(segment, limits.ms, now))?;
            if end > limit || !is_due {
                break;
            }
            let timestamp = match segment.modified() {
                Some(modified) => modified.0,
                None => segment.known_timestamp().read_context(&segment.log_path())?.unwrap_or(0),
            };
            expired.push(ExpiredSegment { base: segment.base_offset, end, bytes: segment.size(), timestamp });
        }
        Ok(expired)
    }

    /// The limit for [`Log::expire`] if the records from `held_from` on are held. A tiered log deletes only uploaded segments anyway.
    pub fn limit_under_hold(&self, held_from: Offset) -> Offset {
        match self.tiered_limit() {
            Some(uploaded) => uploaded.max(self.reader.log_start()),
            None => held_from.max(self.reader.log_start()),
        }
    }
}

/// The size of the segments that a group holds which has read up to `read_to`.
pub fn held_bytes(expired: &[ExpiredSegment], read_to: Offset) -> u64 {
    expired.iter().filter(|segment| segment.end > read_to).map(|segment| segment.bytes).sum()
}

/// The offset below which segments go even if they are unread: the fewest that leave `bytes_max`, and free everything below `released`.
pub fn forced_end(expired: &[ExpiredSegment], bytes_max: Option<u64>, released: Offset) -> Offset {
    let (mut left, mut end) = (held_bytes(expired, Offset::ZERO), Offset::ZERO);
    for segment in expired {
        if segment.base >= released && bytes_max.is_none_or(|bytes_max| left <= bytes_max) {
            break;
        }
        (left, end) = (left - segment.bytes, segment.end);
    }
    end
}

/// Frees `bytes` of a disk with segments that are read, and then with the oldest. Each partition comes with the offset up to which all
/// its groups have read, and gets the offset below which it has to give up unread segments: 0 for none.
pub fn release_oldest(partitions: &[(&[ExpiredSegment], Offset)], mut bytes: u64) -> Vec<Offset> {
    let mut unread = Vec::new();
    for (index, (expired, read_to)) in partitions.iter().enumerate() {
        // A segment cannot go before the earlier ones of its log, whatever its timestamp.
        let mut timestamp = i64::MIN;
        for segment in *expired {
            if segment.end <= *read_to {
                bytes = bytes.saturating_sub(segment.bytes);
            } else {
                timestamp = timestamp.max(segment.timestamp);
                unread.push((timestamp, segment.end, index, segment.bytes));
            }
        }
    }
    unread.sort_unstable();
    let mut ends = vec![Offset::ZERO; partitions.len()];
    for (_, end, index, size) in unread {
        if bytes == 0 {
            break;
        }
        (ends[index], bytes) = (end, bytes.saturating_sub(size));
    }
    ends
}
