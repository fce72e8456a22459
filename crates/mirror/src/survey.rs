//! One look at both clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stream_metadata::image::{MirrorMark, MirrorTopic};
use stream_metadata::{MetadataImage, TopicImage};
use stream_types::mirror::{GroupOffset, GroupScope, LocalGroup};
use stream_types::{LeaderEpoch, Now, Offset, PartitionIndex, TopicPartition, Uuid};

use crate::Progress;

/// What the mirror coordinator has read, in the order of the fields. The ends are read after the groups, so they include every record
/// that a group had consumed or produced at its commit.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    pub began: Now,
    pub image: Arc<MetadataImage>,
    pub local_groups: BTreeMap<String, LocalGroup>,
    /// With an entry, perhaps an empty one, for every group that has copied offsets.
    pub source_groups: BTreeMap<String, SourceGroup>,
    /// By the topic's id here. A topic is missing unless all its partitions have responded.
    pub ends: BTreeMap<Uuid, Vec<SourceEnd>>,
    /// The topics without ends for which groups have waited long enough. Only the offsets of other topics are copied.
    pub offline: BTreeSet<Uuid>,
    /// The topics of which every leader in the source has confirmed that it takes no records beyond those ends.
    pub demoted: BTreeSet<Uuid>,
    /// Whether the source could confirm that. It then has to, unless the operator has chosen a quiet time.
    pub can_demote: bool,
    /// The source's log starts by the topic's name, if a group has an offset below the copied records.
    pub starts: BTreeMap<String, Vec<Offset>>,
    /// What the operator has chosen instead of the default.
    pub quiet_times: BTreeMap<Uuid, Duration>,
    /// Why groups may be missing. Nothing is promoted then.
    pub group_errors: Vec<String>,
    /// Why topics, by name, are not copied as they are in the source.
    pub topic_errors: BTreeMap<String, String>,
}

/// A group in the source.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SourceGroup {
    /// Its offsets are the start offsets of a share group.
    pub is_share: bool,
    pub has_members: bool,
    /// An open transaction has offsets, so none are copied this time.
    pub is_unstable: bool,
    /// At least so many offsets behind a share group's start offsets are finished.
    pub finished_count: i64,
    /// Of the topics that are copied.
    pub offsets: BTreeMap<TopicPartition, GroupOffset>,
}

/// The end of a source partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SourceEnd {
    pub high_watermark: Offset,
    pub last_stable: Offset,
    pub leader_epoch: LeaderEpoch,
}

/// The reports of the leaders.
#[derive(Clone, Debug, Default)]
pub struct ClusterProgress(BTreeMap<(Uuid, PartitionIndex, LeaderEpoch), Progress>);

impl FromIterator<Progress> for ClusterProgress {
    fn from_iter<T: IntoIterator<Item = Progress>>(reports: T) -> ClusterProgress {
        ClusterProgress(reports.into_iter().map(|it| ((it.topic_id, it.partition, it.leader_epoch), it)).collect())
    }
}

impl ClusterProgress {
    /// The report of the current leader.
    pub fn get(&self, topic: &TopicImage, index: PartitionIndex) -> Option<&Progress> {
        self.0.get(&(topic.id, index, topic.partition(index)?.leader_epoch))
    }

    /// Describes a partition that is copied again, and lacks records that it had before.
    pub fn second_copy(&self, image: &MetadataImage, topic: &TopicImage) -> Option<String> {
        image.mirror(topic.id).filter(|mirror| mirror.state.is_mirror())?;
        topic.partitions.keys().find_map(|index| {
            let stored = image.mirror_partition(topic.id, *index);
            let end = stored.truncation.filter(|it| it.offset < it.valid_end)?.valid_end;
            let checkpoint = stored.observed.complete.map_or(Offset::ZERO, |(_, end)| end);
            let (name, copied) = (&topic.name, self.get(topic, *index).map_or(checkpoint, |it| it.high_watermark));
            (copied < end).then(|| {
                format!(
                    "{name}-{index} is being copied again: it lacks offsets {copied} to {end}, and its old records are in hanzo-set-aside"
                )
            })
        })
    }

    /// The first partition that has not committed the source's records up to its end.
    pub(crate) fn first_behind(&self, topic: &TopicImage, ends: &[SourceEnd]) -> Option<(PartitionIndex, SourceEnd)> {
        (0..).map(PartitionIndex).zip(ends.iter().copied()).find(|(index, end)| {
            self.get(topic, *index)
                .is_none_or(|it| it.high_watermark < end.high_watermark || it.verified_epoch < Some(end.leader_epoch))
        })
    }
}

impl Survey {
    /// The topics that were copied when it began.
    pub fn topics(&self) -> impl Iterator<Item = (&Arc<TopicImage>, &MirrorTopic)> {
        self.image.mirrors().filter(|(_, mirror)| mirror.state.is_copying())
    }

    /// Whether only the source's demotion can show that the topic takes no more records there.
    pub(crate) fn awaits_demotion(&self, topic_id: Uuid) -> bool {
        self.can_demote && !self.demoted.contains(&topic_id) && !self.quiet_times.contains_key(&topic_id)
    }

    /// The share groups that have become copies, and those that no longer are. A copy stays one if a worker joins it here.
    pub fn changed_queues(&self) -> [Vec<String>; 2] {
        let is_queue = |id: &str| self.source_groups.get(id).is_some_and(|it| it.is_share && !it.offsets.is_empty());
        let is_new = |id: &&String| {
            is_queue(id) && !self.has_moved(id) && !self.image.has_mirror_mark(MirrorMark::CopiedQueue(id))
        };
        let ended = self.image.copied_queues().filter(|id| self.group_errors.is_empty() && !is_queue(id));
        [self.source_groups.keys().filter(is_new).cloned().collect(), ended.map(str::to_owned).collect()]
    }

    /// Whether the group's copying has stopped.
    pub fn has_moved(&self, group: &str) -> bool {
        self.local_groups.get(group).is_some_and(|local| local.has_moved)
            || self.image.has_mirror_mark(MirrorMark::MovedGroup(group))
    }

    /// The groups whose move is not recorded yet. The record outlasts their expiry or deletion here.
    pub fn newly_moved(&self) -> Vec<String> {
        let groups = self.source_groups.iter().filter(|(id, group)| !group.offsets.is_empty() && self.has_moved(id));
        groups.map(|(id, _)| id).filter(|id| !self.image.has_mirror_mark(MirrorMark::MovedGroup(id))).cloned().collect()
    }

    /// Where `--from` has made the copy of a partition begin, if that is above `offset`.
    pub fn start_above(&self, partition: &TopicPartition, offset: Offset) -> Option<Offset> {
        let stored = self.image.mirror_partition(self.image.topic(&partition.topic)?.id, partition.partition);
        Some(stored.start_offset).filter(|start| *start > offset && stored.truncation.is_none())
    }

    pub(crate) fn is_offline(&self, partition: &TopicPartition) -> bool {
        self.image.topic(&partition.topic).is_some_and(|topic| self.offline.contains(&topic.id))
    }

    pub(crate) fn local_offset(&self, group: &str, partition: &TopicPartition) -> Option<&GroupOffset> {
        self.local_groups.get(group)?.offset(partition)
    }
}

/// The topics whose offsets are copied, or with `is_rejoin` those whose offsets have to be lowered first.
pub fn group_scope(image: &MetadataImage, is_rejoin: bool) -> GroupScope {
    let topics =
        || image.mirrors().filter(|(_, it)| it.is_rejoining == is_rejoin && (is_rejoin || it.state.is_copying()));
    GroupScope {
        topics: topics().map(|(topic, _)| (topic.name.to_string(), topic.id)).collect(),
        since: topics().map(|(_, mirror)| mirror.started_at).min().unwrap_or_default(),
    }
}
