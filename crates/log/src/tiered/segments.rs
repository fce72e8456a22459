//! The local segments, as uploads and size reports see them.

use std::sync::Arc;

use stream_types::Offset;

use crate::error::{Context, ReadError};
use crate::read::reader::LogReader;

/// A closed segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentInfo {
    /// Its base offset.
    pub base: Offset,
    /// The base offset of the next segment.
    pub end: Offset,
    /// Size of its batches (bytes).
    pub size: u64,
    /// Its largest timestamp (milliseconds); -1 if no batch has one.
    pub max_timestamp: i64,
}

impl LogReader {
    /// The closed segments that have batches, end above `from` and the log start, and end at or below the last stable offset. Oldest
    /// first. May read the disk.
    pub fn closed_segments(&self, from: Offset) -> Result<Vec<SegmentInfo>, ReadError> {
        let closed: Vec<_> = {
            let view = self.view.read();
            self.check_readable(&view)?;
            let (from, last_stable) = (from.max(view.log_start), view.last_stable().offset());
            let ends = view.segments.iter().skip(1).map(|next| next.base_offset);
            let stable = view.segments.iter().zip(ends).take_while(|(_, end)| *end <= last_stable);
            let wanted = stable.filter(|(segment, end)| *end > from && segment.size() > 0);
            wanted.map(|(segment, end)| (Arc::clone(segment), end)).collect()
        };
        let mut infos = Vec::with_capacity(closed.len());
        for (segment, end) in closed {
            let max = segment.max_timestamp().read_context(&segment.log_path())?;
            let max_timestamp = max.map_or(-1, |max| max.timestamp);
            infos.push(SegmentInfo { base: segment.base_offset, end, size: segment.size(), max_timestamp });
        }
        Ok(infos)
    }

    /// The size of the segments that reach above `offset`, and of the active one (bytes).
    pub fn bytes_from(&self, offset: Offset) -> u64 {
        let view = self.view.read();
        view.segments.iter().skip(view.segment_index(offset)).map(|segment| segment.size()).sum()
    }
}
