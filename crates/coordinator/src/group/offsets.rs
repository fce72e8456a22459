//! Committed offsets: what the log holds, and what was proposed and is not replayed yet.
//!
//! Decisions see the newest proposal, so that a deletion that is decided right behind a commit deletes what the commit
//! stores. That is sound because every reply waits for everything that was proposed before it.
//!
//! An offset of an open transaction is *pending* until the producer's marker. Of two commits for a partition, the one whose record is
//! later in the log wins, wherever the markers are: that is what compaction keeps. A tombstone also removes pending offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use stream_codec::Str;
use stream_codec::stored::offset_commit::{OffsetCommitKey, OffsetCommitValue};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Uuid, WallMillis};

use crate::memory::map_bytes;
use crate::standstill::{LastChange, ReplayClock};
use crate::{CoordinatorRecord, record};

/// A committed offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CommittedOffset {
    pub(crate) offset: Offset,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) metadata: Str,
    pub(crate) commit_timestamp: WallMillis,
    pub(crate) expire_timestamp: Option<WallMillis>,
    pub(crate) topic_id: Uuid,
    /// A mirror has copied it from another cluster.
    pub(crate) is_copied: bool,
}

impl CommittedOffset {
    pub(crate) fn from_record(value: &OffsetCommitValue) -> Self {
        CommittedOffset {
            offset: Offset(value.offset),
            leader_epoch: LeaderEpoch(value.leader_epoch),
            metadata: value.metadata.detached(),
            commit_timestamp: WallMillis(value.commit_timestamp),
            expire_timestamp: (value.expire_timestamp != -1).then_some(WallMillis(value.expire_timestamp)),
            topic_id: value.topic_id,
            is_copied: value.is_copied,
        }
    }

    pub(super) fn to_record(&self) -> OffsetCommitValue {
        OffsetCommitValue {
            offset: self.offset.0,
            leader_epoch: self.leader_epoch.0,
            metadata: self.metadata.clone(),
            commit_timestamp: self.commit_timestamp.0,
            expire_timestamp: self.expire_timestamp.map_or(-1, |expire| expire.0),
            topic_id: self.topic_id,
            is_copied: self.is_copied,
        }
    }
}

/// An offset of an open transaction.
#[derive(Debug)]
pub(crate) struct PendingOffset<'a> {
    pub(crate) topic: &'a Str,
    pub(crate) partition: PartitionIndex,
    pub(crate) producer_id: ProducerId,
    pub(crate) value: &'a CommittedOffset,
    /// A later commit wins, however the transaction ends.
    pub(crate) is_superseded: bool,
}

/// An offset that the log holds.
#[derive(Debug)]
pub(crate) struct ReplayedOffset<'a> {
    pub(crate) topic: &'a Str,
    pub(crate) partition: PartitionIndex,
    pub(crate) value: &'a CommittedOffset,
    pub(crate) last_change: LastChange,
    /// Whether an open transaction holds another offset for the partition.
    pub(crate) is_pending: bool,
}

/// One partition's offset. A slot is never empty.
#[derive(Debug, Default)]
struct Slot {
    replayed: Option<CommittedOffset>,
    /// Where the record of `replayed` is in the log.
    record_offset: Offset,
    /// Of the offset in `replayed`.
    last_change: LastChange,
    proposed: Option<Box<Proposed>>,
    /// With where each record is in the log.
    pending: BTreeMap<ProducerId, (Offset, Box<CommittedOffset>)>,
}

#[derive(Debug)]
struct Proposed {
    /// Records under this key that are not replayed yet.
    record_count: u32,
    /// What the newest of them says.
    value: Option<CommittedOffset>,
}

impl Slot {
    fn is_empty(&self) -> bool {
        self.replayed.is_none() && self.proposed.is_none() && self.pending.is_empty()
    }

    /// A commit that repeats the offset is no change.
    fn store(&mut self, clock: ReplayClock, record_offset: Offset, value: Option<CommittedOffset>) {
        if let Some(new) = &value
            && self.replayed.as_ref().is_none_or(|old| old.offset != new.offset)
        {
            self.last_change = clock.change(Some(new.commit_timestamp));
        }
        self.replayed = value;
        self.record_offset = record_offset;
    }

    fn heap_bytes(&self) -> usize {
        let pending = self.pending.values().map(|(_, offset)| 4 * size_of::<CommittedOffset>() + offset.metadata.len());
        self.newest().map_or(0, |offset| offset.metadata.len()) + pending.sum::<usize>()
    }

    fn newest(&self) -> Option<&CommittedOffset> {
        match &self.proposed {
            Some(proposed) => proposed.value.as_ref(),
            None => self.replayed.as_ref(),
        }
    }
}

type Partitions = BTreeMap<i32, Slot>;

#[derive(Debug, Default)]
pub(crate) struct Offsets {
    groups: BTreeMap<Str, BTreeMap<Str, Partitions>>,
    /// Group, topic and partition of each producer's pending offsets, including those that a tombstone has removed.
    pending_keys: BTreeMap<ProducerId, BTreeSet<(Str, Str, i32)>>,
    pub(crate) clock: ReplayClock,
}

impl Offsets {
    /// The newest offset of a partition.
    pub(crate) fn get(&self, group_id: &str, topic: &str, partition: PartitionIndex) -> Option<&CommittedOffset> {
        self.groups.get(group_id)?.get(topic)?.get(&partition.0)?.newest()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let groups = self.groups.iter().map(|(group_id, topics)| group_id.len() + topics_bytes(topics));
        map_bytes(&self.groups) + groups.sum::<usize>()
    }

    /// One group's part of [`Offsets::memory_bytes`].
    pub(crate) fn group_bytes(&self, group_id: &str) -> usize {
        self.groups.get(group_id).map_or(0, |topics| group_id.len() + topics_bytes(topics))
    }

    /// The newest offsets of a group, sorted.
    pub(crate) fn of_group(
        &self,
        group_id: &str,
    ) -> impl Iterator<Item = (&Str, PartitionIndex, &CommittedOffset)> + use<'_> {
        self.groups.get(group_id).into_iter().flatten().flat_map(|(topic, partitions)| {
            partitions.iter().filter_map(move |(partition, slot)| {
                slot.newest().map(|committed| (topic, PartitionIndex(*partition), committed))
            })
        })
    }

    /// Whether an open transaction has committed an offset for the partition.
    pub(crate) fn is_pending(&self, group_id: &str, topic: &str, partition: PartitionIndex) -> bool {
        let slot = self.groups.get(group_id).and_then(|topics| topics.get(topic)?.get(&partition.0));
        slot.is_some_and(|slot| !slot.pending.is_empty())
    }

    /// Whether an open transaction has committed an offset for the group.
    pub(crate) fn has_pending(&self, group_id: &str) -> bool {
        let mut slots = self.groups.get(group_id).into_iter().flat_map(BTreeMap::values).flat_map(BTreeMap::values);
        slots.any(|slot| !slot.pending.is_empty())
    }

    /// A group's pending offsets, sorted by partition.
    pub(crate) fn pending_of_group(&self, group_id: &str) -> impl Iterator<Item = PendingOffset<'_>> + use<'_> {
        let topics = self.groups.get(group_id).into_iter().flatten();
        let slots =
            topics.flat_map(|(topic, partitions)| partitions.iter().map(move |(index, slot)| (topic, *index, slot)));
        slots.flat_map(|(topic, index, slot)| {
            slot.pending.iter().map(move |(producer_id, (record_offset, value))| PendingOffset {
                topic,
                partition: PartitionIndex(index),
                producer_id: *producer_id,
                value,
                is_superseded: slot.replayed.is_some() && slot.record_offset > *record_offset,
            })
        })
    }

    /// The partitions for which a group has an offset, committed or pending, sorted.
    pub(crate) fn keys_of_group(&self, group_id: &str) -> Vec<(Str, PartitionIndex)> {
        self.keys_where(group_id, |_, _| true)
    }

    /// As [`Offsets::keys_of_group`], where every offset of the partition passes the test, which also gets the topic.
    pub(crate) fn keys_where(
        &self,
        group_id: &str,
        test: impl Fn(&Str, &CommittedOffset) -> bool,
    ) -> Vec<(Str, PartitionIndex)> {
        let mut keys = Vec::new();
        for (topic, partitions) in self.groups.get(group_id).into_iter().flatten() {
            for (partition, slot) in partitions {
                let pending = slot.pending.values().map(|(_, pending)| &**pending);
                let mut offsets = slot.newest().into_iter().chain(pending).peekable();
                if offsets.peek().is_some() && offsets.all(|offset| test(topic, offset)) {
                    keys.push((topic.clone(), PartitionIndex(*partition)));
                }
            }
        }
        keys
    }

    /// Groups that have, or had until a proposal is replayed, an offset, committed or pending.
    pub(crate) fn group_ids(&self) -> impl Iterator<Item = &Str> {
        self.groups.keys()
    }

    /// Every offset that the log holds, by group, from the group `first` on.
    pub(crate) fn replayed(
        &self,
        first: Bound<&str>,
    ) -> impl Iterator<Item = (&Str, impl Iterator<Item = ReplayedOffset<'_>> + use<'_>)> + use<'_> {
        self.groups.range::<str, _>((first, Bound::Unbounded)).map(|(group_id, topics)| {
            let offsets = topics.iter().flat_map(|(topic, partitions)| {
                partitions.iter().filter_map(move |(partition, slot)| {
                    Some(ReplayedOffset {
                        topic,
                        partition: PartitionIndex(*partition),
                        value: slot.replayed.as_ref()?,
                        last_change: slot.last_change,
                        is_pending: !slot.pending.is_empty(),
                    })
                })
            });
            (group_id, offsets)
        })
    }

    /// The record that stores `value`, or forgets the offset.
    pub(crate) fn propose(
        &mut self,
        group_id: &Str,
        topic: &Str,
        partition: PartitionIndex,
        value: Option<CommittedOffset>,
    ) -> CoordinatorRecord {
        let key = OffsetCommitKey { group: group_id.clone(), topic: topic.clone(), partition: partition.0 };
        let record = match &value {
            Some(committed) => record::offset_commit(&key, &committed.to_record()),
            None => record::offset_tombstone(&key),
        };
        let slot = self.slot(&key);
        match &mut slot.proposed {
            Some(proposed) => {
                proposed.record_count += 1;
                proposed.value = value;
            }
            None => slot.proposed = Some(Box::new(Proposed { record_count: 1, value })),
        }
        record
    }

    /// Takes in a record of the log.
    pub(crate) fn replay(&mut self, record_offset: Offset, key: &OffsetCommitKey, value: Option<CommittedOffset>) {
        let clock = self.clock;
        let slot = self.slot(key);
        if value.is_none() {
            slot.pending.clear();
        }
        slot.store(clock, record_offset, value);
        if let Some(proposed) = &mut slot.proposed {
            assert!(proposed.record_count > 0);
            proposed.record_count -= 1;
            if proposed.record_count == 0 {
                // The newest proposal is what was just replayed.
                assert_eq!(proposed.value, slot.replayed);
                slot.proposed = None;
            }
        }
        if slot.is_empty() {
            self.remove(key);
        }
    }

    /// Takes in a record of an open transaction.
    pub(crate) fn replay_pending(
        &mut self,
        record_offset: Offset,
        producer_id: ProducerId,
        key: &OffsetCommitKey,
        value: CommittedOffset,
    ) {
        self.slot(key).pending.insert(producer_id, (record_offset, Box::new(value)));
        let keys = self.pending_keys.entry(producer_id).or_default();
        keys.insert((key.group.detached(), key.topic.detached(), key.partition));
    }

    /// Commits or drops a producer's pending offsets.
    pub(crate) fn replay_marker(&mut self, producer_id: ProducerId, is_commit: bool) {
        let clock = self.clock;
        for (group, topic, partition) in self.pending_keys.remove(&producer_id).unwrap_or_default() {
            let key = OffsetCommitKey { group, topic, partition };
            let slot = self.slot(&key);
            if let Some((record_offset, value)) = slot.pending.remove(&producer_id)
                && is_commit
                && (slot.replayed.is_none() || slot.record_offset < record_offset)
            {
                slot.store(clock, record_offset, Some(*value));
            }
            if slot.is_empty() {
                self.remove(&key);
            }
        }
    }

    fn slot(&mut self, key: &OffsetCommitKey) -> &mut Slot {
        if !self.groups.contains_key(&key.group) {
            self.groups.insert(key.group.detached(), BTreeMap::new());
        }
        let topics = self.groups.get_mut(&key.group).expect("it was just inserted");
        if !topics.contains_key(&key.topic) {
            topics.insert(key.topic.detached(), BTreeMap::new());
        }
        let partitions = topics.get_mut(&key.topic).expect("it was just inserted");
        partitions.entry(key.partition).or_default()
    }

    fn remove(&mut self, key: &OffsetCommitKey) {
        let Some(topics) = self.groups.get_mut(&key.group) else { return };
        if let Some(partitions) = topics.get_mut(&key.topic) {
            partitions.remove(&key.partition);
            if partitions.is_empty() {
                topics.remove(&key.topic);
            }
        }
        if topics.is_empty() {
            self.groups.remove(&key.group);
        }
    }
}

fn topics_bytes(topics: &BTreeMap<Str, Partitions>) -> usize {
    let mut bytes = map_bytes(topics);
    for (topic, partitions) in topics {
        bytes += topic.len() + map_bytes(partitions) + partitions.values().map(Slot::heap_bytes).sum::<usize>();
    }
    bytes
}
