//! Copies of committed offsets, for metrics and the console: those of one group, or all of them a page at a time.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_coordinator::{AssignedTopic, GroupReply, Groups, OffsetActivity, Shards};
use stream_types::share::ShareKey;
use stream_types::{Monotonic, Offset, PartitionIndex, ProducerId, TopicPartition, Uuid};

use super::{GroupCoordinator, ReplyTo};

/// A page ends with the first group that brings it to this many offsets.
pub(crate) const PAGE_OFFSETS: usize = 4096;

/// A committed offset.
#[derive(Clone, Debug)]
pub(crate) struct Committed {
    pub(crate) group: Arc<str>,
    pub(crate) topic: Arc<str>,
    /// Zero where the record does not say.
    pub(crate) topic_id: Uuid,
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
    /// A partition of a share group. Its offset is -1: the share coordinator has the start offset.
    pub(crate) is_share: bool,
    pub(crate) activity: OffsetActivity,
}

impl Committed {
    pub(crate) fn of_share_group(group: &str, topics: &[AssignedTopic]) -> Vec<Committed> {
        let (group, mut partitions) = (Arc::<str>::from(group), Vec::new());
        for topic in topics {
            let name = Arc::<str>::from(topic.name.as_str());
            partitions.extend(topic.partitions.iter().map(|index| Committed {
                group: Arc::clone(&group),
                topic: Arc::clone(&name),
                topic_id: topic.topic_id,
                partition: PartitionIndex(*index),
                offset: Offset::NONE,
                is_share: true,
                activity: OffsetActivity::default(),
            }));
        }
        partitions
    }

    pub(crate) fn share_key(&self) -> ShareKey {
        ShareKey { group_id: self.group.to_string(), topic_id: self.topic_id, partition: self.partition }
    }
}

impl GroupCoordinator {
    /// Sorted by topic and partition. Blocks: not for tasks.
    pub(crate) fn offsets_of(&self, group: &str) -> Vec<Committed> {
        let (shard, group) = (self.partition_of(group), group.to_owned());
        let clock = self.clock;
        let offsets = shard.and_then(|shard| {
            self.inspect_shard(shard.get(), move |machine| {
                if let Ok(topics) = machine.share_topics(&group) {
                    return share_partitions(&group, &topics, machine.since_last_member(&group, clock.monotonic()));
                }
                let offsets = machine.committed_offsets_from(Bound::Included(&group), clock.monotonic());
                copy(offsets.take_while(|(id, ..)| id.as_str() == group), usize::MAX)
            })
        });
        offsets.unwrap_or_default()
    }

    /// The partitions whose offsets open transactions hold, each with the producer. Blocks: not for tasks.
    pub(crate) fn pending_offsets_of(&self, shard: PartitionIndex, group: &str) -> Vec<(ProducerId, TopicPartition)> {
        let group = group.to_owned();
        let pending = self.inspect_shard(shard.get(), move |machine| {
            let pending = machine.pending_offsets(&group);
            pending
                .map(|(producer_id, topic, index)| (producer_id, TopicPartition::new(topic.as_str(), index)))
                .collect()
        });
        pending.unwrap_or_default()
    }

    /// Whether there is more than one page. Blocks: not for tasks.
    pub(crate) fn has_many_offsets(&self) -> bool {
        let counts =
            self.inspect(|shards| shards.machines().flat_map(|it| it.committed_offsets()).take(PAGE_OFFSETS).count());
        counts.into_iter().sum::<usize>() >= PAGE_OFFSETS
    }

    /// Every offset, in pages of whole groups. A page is copied when it is requested. Blocks: not for tasks.
    pub(crate) fn offset_pages(&self) -> impl Iterator<Item = Vec<Committed>> {
        self.committed_pages().chain(self.share_pages())
    }

    fn share_pages(&self) -> impl Iterator<Item = Vec<Committed>> + use<> {
        let now = self.clock.monotonic();
        let groups = self.inspect(move |shards| {
            let groups = shards.machines().flat_map(|machine| {
                let ids = machine.share_group_ids();
                ids.map(move |id| (id.clone(), machine.share_topics(id), machine.since_last_member(id, now)))
            });
            groups.collect::<Vec<_>>()
        });
        let mut groups = groups.into_iter().flatten();
        std::iter::from_fn(move || {
            let mut page = Vec::new();
            while page.len() < PAGE_OFFSETS
                && let Some((group, topics, since_last_member)) = groups.next()
            {
                page.extend(share_partitions(&group, &topics.unwrap_or_default(), since_last_member));
            }
            (!page.is_empty()).then_some(page)
        })
    }

    /// An owner copies from all its shards in one inspection, because each inspection wakes several threads.
    fn committed_pages(&self) -> impl Iterator<Item = Vec<Committed>> {
        let start = Cursor { shards: self.led.lock().keys().copied().collect(), after: None };
        let mut unfinished: Vec<_> = self.owners.iter().map(|owner| (owner, start.clone())).collect();
        let clock = self.clock;
        std::iter::from_fn(move || {
            let mut page = Vec::new();
            while page.len() < PAGE_OFFSETS
                && let Some((owner, mut cursor)) = unfinished.pop()
            {
                let room = PAGE_OFFSETS - page.len();
                if !cursor.shards.is_empty()
                    && let Ok((part, cursor)) = owner
                        .inspect(move |shards| (cursor.advance(shards, room, clock.monotonic()), cursor))
                        .blocking_recv()
                {
                    page.extend(part);
                    unfinished.push((owner, cursor));
                }
            }
            (!page.is_empty()).then_some(page)
        })
    }
}

/// What remains to be copied from one owner.
#[derive(Debug, Clone)]
struct Cursor {
    /// Those that the owner does not serve are skipped.
    shards: Vec<i32>,
    /// The last group that was copied from the last of these shards.
    after: Option<Arc<str>>,
}

impl Cursor {
    /// Copies the next groups, until there are at least `enough` offsets or no shard remains.
    fn advance(
        &mut self,
        shards: &Shards<Groups<ReplyTo<GroupReply>>>,
        enough: usize,
        now: Monotonic,
    ) -> Vec<Committed> {
        let mut copied = Vec::new();
        while let Some(&shard) = self.shards.last() {
            let after = self.after.take();
            if let Some(machine) = shards.machine_of(shard) {
                let first = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
                copied.extend(copy(machine.committed_offsets_from(first, now), enough - copied.len()));
            }
            if copied.len() >= enough {
                self.after = copied.last().map(|last| Arc::clone(&last.group));
                break;
            }
            self.shards.pop();
        }
        copied
    }
}

fn share_partitions(group: &str, topics: &[AssignedTopic], since_last_member: Option<Duration>) -> Vec<Committed> {
    let mut partitions = Committed::of_share_group(group, topics);
    for partition in &mut partitions {
        partition.activity.since_last_member = since_last_member;
    }
    partitions
}

/// Copies whole groups until there are at least `enough` offsets. Neighbours share their names.
fn copy<'a>(
    offsets: impl Iterator<Item = (&'a Str, (&'a Str, Uuid), PartitionIndex, Offset, OffsetActivity)>,
    enough: usize,
) -> Vec<Committed> {
    let mut copied: Vec<Committed> = Vec::new();
    for (group, (topic, topic_id), partition, offset, activity) in offsets {
        let same = |last: &Arc<str>, name: &str| (**last == *name).then(|| Arc::clone(last));
        let same_group = copied.last().and_then(|last| same(&last.group, group));
        if same_group.is_none() && copied.len() >= enough {
            break;
        }
        let topic = copied.last().and_then(|last| same(&last.topic, topic)).unwrap_or_else(|| topic.as_str().into());
        let group = same_group.unwrap_or_else(|| group.as_str().into());
        copied.push(Committed { group, topic, topic_id, partition, offset, is_share: false, activity });
    }
    copied
}
