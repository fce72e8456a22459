//! Offsets that were archived, lost in an election, and assigned again. The archive only moves forward, so it lacks their new records.

use stream_types::{Offset, PartitionIndex, WallMillis};

use super::{ConfigResource, MetadataImage, RecordLoss, TopicImage};

/// The topic key with the time up to which an operator has acknowledged gaps.
pub const ARCHIVE_GAP_KEY: &str = "hanzo.archive.gap.acknowledged";

/// A range that covers the reused offsets of all elections since the last acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ArchiveGap {
    /// The first reused offset.
    pub start: Offset,
    /// Where the archive continues.
    pub end: Offset,
    /// The time of the last such election, but later than every earlier gap and acknowledgement.
    pub timestamp: WallMillis,
}

impl MetadataImage {
    /// The gap in a partition's archive, until it is acknowledged.
    pub fn archive_gap(&self, topic: &TopicImage, index: PartitionIndex) -> Option<ArchiveGap> {
        topic.partition(index)?.recovery.archive_gap.filter(|gap| gap.timestamp.0 > self.gaps_acknowledged(topic))
    }

    /// The gap after an election that has lost records.
    pub(crate) fn archive_gap_after(
        &self,
        topic: &TopicImage,
        index: PartitionIndex,
        loss: RecordLoss,
    ) -> Option<ArchiveGap> {
        let (earlier, end) = (self.archive_gap(topic, index), self.archive_progress(topic.id, index).offset);
        if end <= loss.end_offset {
            return earlier;
        }
        let latest = earlier.map_or_else(|| self.gaps_acknowledged(topic), |gap| gap.timestamp.0);
        let start = earlier.map_or(loss.end_offset, |gap| gap.start.min(loss.end_offset));
        Some(ArchiveGap { start, end, timestamp: loss.timestamp.max(WallMillis(latest.saturating_add(1))) })
    }

    fn gaps_acknowledged(&self, topic: &TopicImage) -> i64 {
        let value = self.configs.value(&ConfigResource::topic(&topic.name), ARCHIVE_GAP_KEY);
        value.and_then(|value| value.trim().parse().ok()).unwrap_or(0)
    }
}
