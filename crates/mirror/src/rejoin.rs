//! A former primary becomes the mirror of the cluster that was promoted in its place.

use serde::{Deserialize, Serialize};
use stream_metadata::commands::mirror::{RejoinPoint, TopicTransition, Transition};
use stream_metadata::{ConfigResource, MetadataImage, TopicImage};
use stream_types::mirror::{GroupOffset, LocalGroup, OffsetChange, OffsetCopy};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, TopicPartition, Uuid, WallMillis};

use crate::history::{self, Evidence};

/// What the new primary tells of a promoted topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PromotedTopic {
    pub name: String,
    /// The topic that it had mirrored.
    pub source_topic_id: Uuid,
    pub promoted_at: WallMillis,
    /// The leader epoch that the promotion gave its first partition.
    pub leader_epoch: LeaderEpoch,
    /// For each partition, where the copied records end.
    pub copied_ends: Vec<Offset>,
    /// Where they began at the promotion.
    #[serde(default)]
    pub copied_starts: Vec<Offset>,
    /// The `hanzo.*` keys that it had copied, and has removed since.
    #[serde(default)]
    pub removed_keys: Vec<String>,
}

impl PromotedTopic {
    /// `None` unless the topic was promoted, and has not become a mirror again.
    pub fn of(image: &MetadataImage, topic: &TopicImage) -> Option<PromotedTopic> {
        let mirror = image.mirror(topic.id)?;
        let copied_end =
            |index: &PartitionIndex| image.mirror_partition(topic.id, *index).copied_end.unwrap_or_default();
        let is_removed = |key: &&String| image.configs().value(&ConfigResource::topic(&topic.name), key).is_none();
        Some(PromotedTopic {
            name: topic.name.to_string(),
            source_topic_id: mirror.source_topic_id,
            promoted_at: mirror.promoted_at?,
            leader_epoch: image.mirror_partition(topic.id, PartitionIndex(0)).promotion?.leader_epoch,
            copied_ends: topic.partitions.keys().map(copied_end).collect(),
            copied_starts: topic
                .partitions
                .keys()
                .map(|index| image.mirror_partition(topic.id, *index).start_offset)
                .collect(),
            removed_keys: mirror.copied_keys.iter().filter(is_removed).cloned().collect(),
        })
    }

    /// Whether this cluster's `topic` may rejoin it.
    ///
    /// # Errors
    /// The reason why not.
    pub fn check(&self, image: &MetadataImage, topic: &TopicImage) -> Result<(), String> {
        if self.source_topic_id != topic.id {
            return Err("the source's topic was not a mirror of this one".to_owned());
        }
        // Each promotion raises the epoch above that of its source.
        if PromotedTopic::of(image, topic).is_some_and(|own| own.leader_epoch > self.leader_epoch) {
            return Err(
                "it was promoted here after it was promoted in the source: rejoin the other cluster instead".to_owned()
            );
        }
        Ok(())
    }

    /// Where the copied records of a partition end.
    pub fn copied_end(&self, index: PartitionIndex) -> Offset {
        usize::try_from(index.get()).ok().and_then(|index| self.copied_ends.get(index)).copied().unwrap_or_default()
    }

    /// Where a log rejoins if both have one history. A compacted log starts over unless it ends with the copied records: records of its
    /// own may have replaced values that the source still has, and the source may have removed tombstones that a shorter one lacks.
    pub fn point(&self, index: PartitionIndex, log_end: Offset, is_compacted: bool) -> RejoinPoint {
        let common_end = self.copied_end(index).min(log_end);
        RejoinPoint {
            common_end,
            offset: if is_compacted && log_end != self.copied_end(index) { Offset::ZERO } else { common_end },
            log_end,
        }
    }

    /// Where a log rejoins, and the offset up to which the source's log start deletes nothing here.
    ///
    /// # Errors
    /// When the source has lost records of which this log may be the last copy.
    pub fn decide(&self, index: PartitionIndex, logs: &ComparedLogs) -> Result<(RejoinPoint, Offset), String> {
        let ComparedLogs { own, source, evidence, .. } = logs;
        let mut point = self.point(index, own.end, logs.is_compacted);
        let (common_end, own_start) = (point.common_end, own.start.min(point.common_end));
        let was_restored = history::was_restored(self.leader_epoch, logs.source_epoch, None);
        let is_doubtful = own_start < common_end && *evidence != Evidence::Same;
        if source.end < common_end || (was_restored && is_doubtful && own_start < source.start) {
            return Err(format!(
                "the source has lost records of partition {index} below the promotion offset {common_end}, so only this \
                 cluster has them: copy them there with consume and 'produce --keep-partition' before you delete the topic here"
            ));
        }
        if is_doubtful {
            point.common_end = own_start;
        }
        if is_doubtful || logs.unexpired_start.max(source.start) < own_start {
            point.offset = Offset::ZERO;
        }
        // The source's log start deletes here only what the source has had, and removed on purpose.
        let had_from = usize::try_from(index.get()).ok().and_then(|index| self.copied_starts.get(index));
        let had_from = had_from.filter(|_| !was_restored).map_or(source.start, |start| source.start.min(*start));
        let start_offset = match point.offset {
            Offset::ZERO => source.start,
            _ if own_start == common_end => own_start,
            _ => had_from.max(own_start),
        };
        Ok((point, start_offset))
    }
}

/// One partition in both clusters.
#[derive(Clone, Debug)]
pub struct ComparedLogs {
    pub own: std::ops::Range<Offset>,
    pub source: std::ops::Range<Offset>,
    pub source_epoch: LeaderEpoch,
    /// The source's records below are due for its retention, and not worth a second copy of the partition.
    pub unexpired_start: Offset,
    pub is_compacted: bool,
    /// Of the records below the promotion offset.
    pub evidence: Evidence,
}

/// Lowers a group's offsets of rejoining topics to the common ends, and makes them copies.
pub fn lowered_offsets(image: &MetadataImage, group: &LocalGroup) -> Option<OffsetCopy> {
    let change = |(partition, own): &(TopicPartition, GroupOffset)| {
        let truncation = image.mirror_partition(image.topic(&partition.topic)?.id, partition.partition).truncation;
        let end = truncation.map_or(Offset::ZERO, |truncation| truncation.valid_end);
        let new = if own.offset > end { GroupOffset { offset: end, metadata: String::new() } } else { own.clone() };
        Some(OffsetChange { partition: partition.clone(), expected: Some(own.offset), new: Some(new) })
    };
    let changes: Vec<_> = group.offsets.iter().filter_map(change).collect();
    (!changes.is_empty()).then(|| OffsetCopy {
        group: group.id.clone(),
        is_share: group.is_share,
        is_rejoin: true,
        changes,
    })
}

/// To record once all those offsets are committed.
pub fn completions(image: &MetadataImage) -> Vec<TopicTransition> {
    let topics = image.mirrors().filter(|(_, mirror)| mirror.is_rejoining);
    topics
        .map(|(topic, it)| TopicTransition {
            topic_id: topic.id,
            epoch: Some(it.epoch),
            transition: Transition::CompleteRejoin,
        })
        .collect()
}
