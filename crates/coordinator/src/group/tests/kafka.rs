//! What Apache Kafka wrote into `__consumer_offsets` (key and value in hex, `-` for a tombstone) while classic
//! groups formed, rebalanced, committed, lost members and were deleted; `tests/tools/record_logs.py` recorded it.

use bytes::Bytes;
use stream_codec::stored::GroupRecord;
use stream_types::{Offset, PartitionIndex};

use super::super::Groups;
use super::super::offsets::CommittedOffset;
use super::bench::{Token, config};
use crate::{CoordinatorRecord, Machine, record};

fn hex(text: &str) -> Bytes {
    hex::decode(text).unwrap().into()
}

fn records() -> Vec<CoordinatorRecord> {
    let lines = include_str!("../../../testdata/kafka.records").lines();
    let records = lines.map(|line| {
        let (key, value) = line.split_once(' ').unwrap();
        CoordinatorRecord { key: hex(key), value: (value != "-").then(|| hex(value)) }
    });
    records.collect()
}

/// What is replayed is written again byte for byte.
#[test]
fn records_are_those_of_kafka() {
    let mut shard: Groups<Token> = Groups::new(config().into(), 1);
    let records = records();
    let mut expiring_count = 0;
    for (position, expected) in records.iter().enumerate() {
        let offset = Offset(i64::try_from(position).unwrap());
        shard.replay(offset, &expected.key, expected.value.as_ref()).unwrap();
        let written = match GroupRecord::decode(expected.key.clone(), expected.value.clone()).unwrap() {
            GroupRecord::GroupMetadata(key, Some(_)) => record::group_metadata(&key.group, &shard.stored[&key.group]),
            GroupRecord::GroupMetadata(key, None) => {
                assert!(!shard.stored.contains_key(&key.group));
                record::group_tombstone(&key.group)
            }
            GroupRecord::OffsetCommit(key, _) => {
                let partition = PartitionIndex(key.partition);
                let committed: Option<CommittedOffset> = shard.offsets.get(&key.group, &key.topic, partition).cloned();
                expiring_count +=
                    usize::from(committed.as_ref().is_some_and(|committed| committed.expire_timestamp.is_some()));
                let written = shard.offsets.propose(&key.group, &key.topic, partition, committed.clone());
                shard.offsets.replay(stream_types::Offset::ZERO, &key, committed);
                written
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(written, *expected, "record {position}");
    }
    assert_eq!(records.len(), 22);
    assert_eq!(expiring_count, 1);
}

/// A broker that finds the log in the middle goes on with members, generations and offsets.
#[test]
fn a_log_of_kafka_is_taken_over() {
    use stream_types::Now;

    let mut shard: Groups<Token> = Groups::new(config().into(), 1);
    // All of group h but its end, and all of the others.
    let records = records();
    let end = records.iter().rposition(|record| record.key == records[0].key);
    for (_, record) in records.iter().enumerate().filter(|(position, _)| Some(*position) != end) {
        shard.replay(Offset(0), &record.key, record.value.as_ref()).unwrap();
    }
    assert!(shard.loaded(Now::default()).is_empty());
    let groups: Vec<String> = shard.groups().map(|group| format!("{} {}", group.group_id, group.state)).collect();
    assert_eq!(groups, ["h Stable", "p Empty"]);
    let group = shard.classic_group("h").unwrap();
    assert_eq!(group.generation, 2);
    assert_eq!(group.members.len(), 2);
    assert_eq!(group.static_members.len(), 2);
    assert!(group.subscribed_topics.as_ref().unwrap().contains("t"));
    let assignments: Vec<&[u8]> = group.members.values().map(|member| &member.assignment[..]).collect();
    assert_eq!(assignments, [b"a", b"b"]);
}
