//! Kafka's records of a share group, and their replay: the only place where its durable state changes. They may come in any order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_codec::Str;
use stream_codec::stored::share_group::*;
use stream_codec::stored::{GroupRecord, record_type};
use stream_types::Uuid;

use super::{Assignment, CurrentAssignment, Durable, ShareProtocol, TopicState};
use crate::CoordinatorRecord;
use crate::record::record;

impl ShareProtocol {
    /// Replays the record if it is a readable one of a share group. Once active, the transition that wrote it has done that.
    pub(in crate::group) fn replay(&mut self, key: &Bytes, value: Option<&Bytes>) {
        if self.is_active || !matches!(record_type(key), Ok(10..=15)) {
            return;
        }
        // Copied, because a slice would keep its whole batch in memory.
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        let Ok(record) = GroupRecord::decode(copy(key), value.map(copy)) else { return };
        let Some(group_id) = group_of(&record).cloned() else { return };
        let group = self.hidden.entry(group_id.clone()).or_default();
        group.replay(record);
        if group.is_void() {
            self.hidden.remove(&group_id);
        }
    }
}

impl Durable {
    pub(super) fn replay(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::ShareGroupMetadata(_, value) => self.epoch = value.map(|value| *value),
            GroupRecord::ShareGroupTargetAssignmentMetadata(_, value) => self.target_epoch = value.map(|value| *value),
            GroupRecord::ShareGroupMemberMetadata(key, value) => {
                set(&mut self.members, key.member_id, value.map(|value| *value));
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, value) => {
                let topics =
                    value.map(|value| value.topic_partitions.into_iter().map(|it| (it.topic_id, it.partitions)));
                set(&mut self.targets, key.member_id, topics.map(assignment));
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, value) => {
                let current = value.map(|value| CurrentAssignment {
                    epoch: value.member_epoch,
                    previous_epoch: value.previous_member_epoch,
                    partitions: assignment(
                        value.assigned_partitions.into_iter().map(|it| (it.topic_id, it.partitions)),
                    ),
                });
                set(&mut self.assignments, key.member_id, current);
            }
            GroupRecord::ShareGroupStatePartitionMetadata(_, value) => {
                self.topics = value.map(|value| topics_from_stored(*value)).unwrap_or_default();
            }
            _ => {}
        }
    }

    /// Deletes the group, in the order that Kafka's replay requires.
    pub(super) fn tombstones(&self, group_id: &Str) -> Vec<CoordinatorRecord> {
        let members = self.recorded_member_ids().into_iter().flat_map(|id| member_tombstones(group_id, &id));
        let group = [
            record(&ShareGroupTargetAssignmentMetadataKey { group_id: group_id.clone() }, None),
            record(&ShareGroupStatePartitionMetadataKey { group_id: group_id.clone() }, None),
            record(&ShareGroupMetadataKey { group_id: group_id.clone() }, None),
        ];
        members.chain(group).collect()
    }
}

pub(super) fn member_tombstones(group_id: &Str, member_id: &Str) -> [CoordinatorRecord; 3] {
    let (group, member) = (|| group_id.clone(), || member_id.clone());
    [
        record(&ShareGroupCurrentMemberAssignmentKey { group_id: group(), member_id: member() }, None),
        record(&ShareGroupTargetAssignmentMemberKey { group_id: group(), member_id: member() }, None),
        record(&ShareGroupMemberMetadataKey { group_id: group(), member_id: member() }, None),
    ]
}

pub(super) fn topics_to_stored(topics: &BTreeMap<Uuid, TopicState>) -> ShareGroupStatePartitionMetadataValue {
    let mut value = ShareGroupStatePartitionMetadataValue::default();
    for (&topic_id, topic) in topics {
        let info = |partitions: &BTreeSet<i32>| {
            let partitions: Vec<i32> = partitions.iter().copied().collect();
            (!partitions.is_empty()).then(|| TopicPartitionsInfo {
                topic_id,
                topic_name: topic.name.clone(),
                partitions,
            })
        };
        value.initializing_topics.extend(info(&topic.initializing));
        value.initialized_topics.extend(info(&topic.initialized));
        value.deleting_topics.extend(topic.is_deleting.then(|| TopicInfo { topic_id, topic_name: topic.name.clone() }));
    }
    value
}

fn topics_from_stored(value: ShareGroupStatePartitionMetadataValue) -> BTreeMap<Uuid, TopicState> {
    let mut topics = BTreeMap::new();
    let named = |name| TopicState { name, ..TopicState::default() };
    for info in value.initializing_topics {
        topics.entry(info.topic_id).or_insert_with(|| named(info.topic_name)).initializing.extend(info.partitions);
    }
    for info in value.initialized_topics {
        topics.entry(info.topic_id).or_insert_with(|| named(info.topic_name)).initialized.extend(info.partitions);
    }
    // A topic that Kafka also lists as in use keeps its state.
    for info in value.deleting_topics {
        topics.entry(info.topic_id).or_insert_with(|| TopicState { is_deleting: true, ..named(info.topic_name) });
    }
    topics
}

fn group_of(record: &GroupRecord) -> Option<&Str> {
    match record {
        GroupRecord::ShareGroupMetadata(key, _) => Some(&key.group_id),
        GroupRecord::ShareGroupMemberMetadata(key, _) => Some(&key.group_id),
        GroupRecord::ShareGroupTargetAssignmentMetadata(key, _) => Some(&key.group_id),
        GroupRecord::ShareGroupTargetAssignmentMember(key, _) => Some(&key.group_id),
        GroupRecord::ShareGroupCurrentMemberAssignment(key, _) => Some(&key.group_id),
        GroupRecord::ShareGroupStatePartitionMetadata(key, _) => Some(&key.group_id),
        _ => None,
    }
}

fn assignment(topics: impl Iterator<Item = (Uuid, Vec<i32>)>) -> Assignment {
    topics.map(|(topic_id, partitions)| (topic_id, BTreeSet::from_iter(partitions).into_iter().collect())).collect()
}

fn set<V>(map: &mut BTreeMap<Str, V>, key: Str, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
