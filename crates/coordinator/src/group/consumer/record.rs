//! The records of a consumer group, to and from Kafka's formats.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_codec::Str;
use stream_codec::stored::GroupRecord;
use stream_codec::stored::consumer_group::{self as stored, *};
use stream_types::WallMillis;

use super::command::by_topic;
use super::{Assignment, ClassicMember, GroupEpoch, Member, RegexTopics, TargetEpoch};
use crate::assignor::{Partitions, TopicPartition};
use crate::record::record;
use crate::{CoordinatorRecord, JoinProtocol};

/// Kafka's member states.
const STABLE: i8 = 0;
const UNREVOKED_PARTITIONS: i8 = 1;
const UNRELEASED_PARTITIONS: i8 = 2;

/// One record of a group, with its member id or regular expression. `None` is a tombstone.
#[derive(Debug)]
pub(super) enum Record {
    Epoch(Option<GroupEpoch>),
    /// Only its tombstone is ever written.
    PartitionMetadata {
        exists: bool,
    },
    Member(Str, Option<Member>),
    TargetEpoch(Option<TargetEpoch>),
    Target(Str, Option<Partitions>),
    Assignment(Str, Option<Assignment>),
    Regex(Str, Option<RegexTopics>),
}

impl Record {
    pub(super) fn encode(&self, group_id: &Str) -> CoordinatorRecord {
        fn encode<K: stream_codec::stored::CoordinatorKey>(key: &K, value: Option<K::Value>) -> CoordinatorRecord {
            record(key, value.as_ref().map(|value| (value, 0)))
        }
        let group_id = group_id.clone();
        match self {
            Record::Epoch(value) => encode(
                &ConsumerGroupMetadataKey { group_id },
                value.map(|GroupEpoch { epoch, metadata_hash }| ConsumerGroupMetadataValue { epoch, metadata_hash }),
            ),
            Record::PartitionMetadata { exists } => {
                assert!(!exists, "the metadata hash has replaced this record");
                encode(&ConsumerGroupPartitionMetadataKey { group_id }, None)
            }
            Record::Member(member_id, member) => encode(
                &ConsumerGroupMemberMetadataKey { group_id, member_id: member_id.clone() },
                member.as_ref().map(Member::to_stored),
            ),
            Record::TargetEpoch(value) => encode(
                &ConsumerGroupTargetAssignmentMetadataKey { group_id },
                value.map(|target| ConsumerGroupTargetAssignmentMetadataValue {
                    assignment_epoch: target.epoch,
                    assignment_timestamp: target.timestamp.0,
                }),
            ),
            Record::Target(member_id, target) => encode(
                &ConsumerGroupTargetAssignmentMemberKey { group_id, member_id: member_id.clone() },
                target.as_deref().map(target_to_stored),
            ),
            Record::Assignment(member_id, assignment) => encode(
                &ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id: member_id.clone() },
                assignment.as_ref().map(Assignment::to_stored),
            ),
            Record::Regex(regex, value) => encode(
                &ConsumerGroupRegularExpressionKey { group_id, regular_expression: regex.clone() },
                // Kafka compares the version with its own metadata offsets. Zero makes it resolve the expression again.
                value.as_ref().map(|RegexTopics { topics, timestamp }| ConsumerGroupRegularExpressionValue {
                    topics: topics.clone(),
                    version: 0,
                    timestamp: timestamp.0,
                }),
            ),
        }
    }

    /// The group id and the record, with texts that do not keep the batch in memory. `None` for records of other kinds.
    pub(super) fn from_stored(record: GroupRecord) -> Option<(Str, Record)> {
        Some(match record {
            GroupRecord::ConsumerGroupMetadata(key, value) => {
                let value = value.map(|value| GroupEpoch { epoch: value.epoch, metadata_hash: value.metadata_hash });
                (key.group_id, Record::Epoch(value))
            }
            GroupRecord::ConsumerGroupPartitionMetadata(key, value) => {
                (key.group_id, Record::PartitionMetadata { exists: value.is_some() })
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, value) => {
                (key.group_id, Record::Member(key.member_id.detached(), value.as_deref().map(Member::from_stored)))
            }
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, value) => {
                let value = value.map(|value| TargetEpoch {
                    epoch: value.assignment_epoch,
                    timestamp: WallMillis(value.assignment_timestamp),
                });
                (key.group_id, Record::TargetEpoch(value))
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, value) => {
                (key.group_id, Record::Target(key.member_id.detached(), value.as_deref().map(target_from_stored)))
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value) => {
                let assignment = value.as_deref().map(Assignment::from_stored);
                (key.group_id, Record::Assignment(key.member_id.detached(), assignment))
            }
            GroupRecord::ConsumerGroupRegularExpression(key, value) => {
                let value = value
                    .map(|value| RegexTopics { topics: sorted(&value.topics), timestamp: WallMillis(value.timestamp) });
                (key.group_id, Record::Regex(key.regular_expression.detached(), value))
            }
            _ => return None,
        })
    }
}

/// Sorted, distinct copies.
pub(super) fn sorted(names: &[Str]) -> Vec<Str> {
    names.iter().collect::<BTreeSet<_>>().into_iter().map(Str::detached).collect()
}

/// A copy of the text, unless it is missing or empty.
pub(super) fn non_empty(text: Option<&Str>) -> Option<Str> {
    text.filter(|text| !text.is_empty()).map(Str::detached)
}

impl ClassicMember {
    /// Copies the first protocol of each name. `None` if there is no protocol.
    pub(super) fn new<'a>(
        session_timeout_ms: i32,
        protocols: impl Iterator<Item = (&'a Str, &'a Bytes)>,
    ) -> Option<ClassicMember> {
        let mut names = BTreeSet::new();
        let protocols: Vec<JoinProtocol> = protocols
            .filter(|(name, _)| names.insert(*name))
            .map(|(name, metadata)| JoinProtocol { name: name.detached(), metadata: Bytes::copy_from_slice(metadata) })
            .collect();
        (!protocols.is_empty()).then_some(ClassicMember { session_timeout_ms, protocols })
    }
}

impl Member {
    fn to_stored(&self) -> ConsumerGroupMemberMetadataValue {
        let protocol = |one: &JoinProtocol| ClassicProtocol { name: one.name.clone(), metadata: one.metadata.clone() };
        ConsumerGroupMemberMetadataValue {
            instance_id: self.instance_id.clone(),
            rack_id: self.rack_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            subscribed_topic_names: self.topics.to_vec(),
            subscribed_topic_regex: Some(self.regex.clone().unwrap_or_default()),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: self.assignor.clone(),
            classic_member_metadata: self.classic.as_ref().map(|classic| ClassicMemberMetadata {
                session_timeout_ms: classic.session_timeout_ms,
                supported_protocols: classic.protocols.iter().map(protocol).collect(),
            }),
        }
    }

    fn from_stored(value: &ConsumerGroupMemberMetadataValue) -> Member {
        Member {
            instance_id: value.instance_id.as_ref().map(Str::detached),
            rack_id: non_empty(value.rack_id.as_ref()),
            client_id: value.client_id.detached(),
            client_host: value.client_host.detached(),
            topics: sorted(&value.subscribed_topic_names).into(),
            regex: non_empty(value.subscribed_topic_regex.as_ref()),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            assignor: non_empty(value.server_assignor.as_ref()),
            classic: value.classic_member_metadata.as_ref().and_then(|classic| {
                let protocols = classic.supported_protocols.iter().map(|one| (&one.name, &one.metadata));
                ClassicMember::new(classic.session_timeout_ms, protocols)
            }),
        }
    }
}

fn target_to_stored(target: &[TopicPartition]) -> ConsumerGroupTargetAssignmentMemberValue {
    let topic = |(topic_id, partitions)| stored::TopicPartition { topic_id, partitions };
    let topic_partitions = by_topic(target.iter().copied()).into_iter().map(topic).collect();
    ConsumerGroupTargetAssignmentMemberValue { topic_partitions }
}

fn target_from_stored(value: &ConsumerGroupTargetAssignmentMemberValue) -> Partitions {
    let topics = value.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, *partition)));
    partitions.collect::<BTreeSet<_>>().into_iter().collect()
}

impl Assignment {
    fn to_stored(&self) -> ConsumerGroupCurrentMemberAssignmentValue {
        let topics = |partitions: &BTreeMap<TopicPartition, i32>| {
            let mut epochs = partitions.values().copied();
            let topic = |(topic_id, partitions): (_, Vec<i32>)| {
                let assignment_epochs = Some(epochs.by_ref().take(partitions.len()).collect());
                TopicPartitions { topic_id, partitions, assignment_epochs }
            };
            by_topic(partitions.keys().copied()).into_iter().map(topic).collect()
        };
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: match (self.revoking.is_empty(), self.is_waiting) {
                (false, _) => UNREVOKED_PARTITIONS,
                (true, true) => UNRELEASED_PARTITIONS,
                (true, false) => STABLE,
            },
            assigned_partitions: topics(&self.assigned),
            partitions_pending_revocation: topics(&self.revoking),
        }
    }

    fn from_stored(value: &ConsumerGroupCurrentMemberAssignmentValue) -> Assignment {
        let partitions = |topics: &[TopicPartitions]| {
            let mut partitions = BTreeMap::new();
            for topic in topics {
                // Records from before KIP-1251 have no assignment epochs.
                let epochs = topic.assignment_epochs.iter().flatten().copied();
                let epochs = epochs.chain(std::iter::repeat(value.member_epoch.max(0)));
                partitions.extend(topic.partitions.iter().map(|partition| (topic.topic_id, *partition)).zip(epochs));
            }
            partitions
        };
        let revoking = partitions(&value.partitions_pending_revocation);
        Assignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            assigned: partitions(&value.assigned_partitions),
            // A state that this release does not know is reconciled again.
            is_waiting: revoking.is_empty() && value.state != STABLE,
            revoking,
        }
    }
}
