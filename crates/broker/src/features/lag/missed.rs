//! Offsets that consumers asked for after their deletion. A Fetch names no group: `losses` finds the groups that have passed them.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use parking_lot::Mutex;
use stream_metadata::MetadataImage;
use stream_types::{Offset, PartitionIndex, Uuid};

use super::Position;

/// For each partition. The lowest are dropped.
const RANGES_MAX: usize = 64;

/// From the fetch offset to the log start at that time.
type Ranges = BTreeMap<Offset, Offset>;

#[derive(Debug, Default)]
pub(crate) struct MissedOffsets(Mutex<HashMap<Uuid, HashMap<PartitionIndex, Ranges>>>);

impl MissedOffsets {
    /// Notes a consumer's Fetch below the log start.
    pub(crate) fn record(&self, image: &MetadataImage, fetched: Position, log_start: Offset) {
        let mut topics = self.0.lock();
        if !topics.contains_key(&fetched.topic_id) {
            topics.retain(|topic_id, _| image.topics().by_id(*topic_id).is_some());
        }

        let ranges = topics.entry(fetched.topic_id).or_default().entry(fetched.partition).or_default();
        ranges.insert(fetched.offset, log_start);
        if ranges.len() > RANGES_MAX {
            ranges.pop_first();
        }
    }

    /// What was missed by consumers that had reached this position, without overlaps. One that was further behind is in another group.
    pub(super) fn after(&self, position: &Position) -> Vec<Range<Offset>> {
        let topics = self.0.lock();
        let Some(ranges) = topics.get(&position.topic_id).and_then(|topic| topic.get(&position.partition)) else {
            return Vec::new();
        };

        let mut merged: Vec<Range<Offset>> = Vec::new();
        for (start, end) in ranges.range(position.offset..) {
            match merged.last_mut() {
                Some(last) if *start <= last.end => last.end = last.end.max(*end),
                _ => merged.push(*start..*end),
            }
        }
        merged
    }
}
