//! A log may hold anything: other kinds of groups, versions of the future, nonsense. None of it ends the process.

use std::time::Duration;

use bytes::Bytes;
use stream_codec::Str;
use stream_codec::stored::classic_group::{GroupMetadataKey, GroupMetadataValue, MemberMetadata};
use stream_codec::stored::consumer_group::{ConsumerGroupMetadataKey, ConsumerGroupMetadataValue};
use stream_codec::stored::offset_commit::{LegacyOffsetCommitKey, LegacyOffsetCommitValue};
use stream_codec::stored::{encode_key, encode_versioned};
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, Now, Offset, PartitionIndex, Uuid};

use super::super::Groups;
use super::bench::{Token, config};
use crate::random::Random;
use crate::*;

fn shard() -> Groups<Token> {
    Groups::new(config().into(), 1)
}

fn member(member_id: &str, instance_id: &str) -> MemberMetadata {
    MemberMetadata {
        member_id: member_id.into(),
        group_instance_id: Some(instance_id.into()),
        session_timeout: -5,
        rebalance_timeout: -7,
        subscription: Bytes::from_static(b"?"),
        ..MemberMetadata::default()
    }
}

#[test]
fn other_kinds_of_groups_are_kept_and_passed_over() {
    let mut shard = shard();
    let key = ConsumerGroupMetadataKey { group_id: "g".into() };
    let key = encode_key(&key).unwrap();
    let value = encode_versioned(&ConsumerGroupMetadataValue::default(), 0).unwrap();
    shard.replay(Offset(0), &key, Some(&value)).unwrap();
    // Its value may be of a version of the future, and so may whole kinds.
    shard.replay(Offset(1), &key, Some(&Bytes::from_static(&[0x7f, 0xff, 1, 2, 3]))).unwrap();
    shard.replay(Offset(2), &Bytes::from_static(&[0x7f, 0, 1, 2]), Some(&Bytes::new())).unwrap();
    shard.replay(Offset(3), &Bytes::from_static(&[0, 3, 9, 9, 9]), None).unwrap();
    // The offsets of such a group do not expire.
    let key = encode_key(&LegacyOffsetCommitKey { group: "g".into(), topic: "t".into(), partition: 1 }).unwrap();
    let value = encode_versioned(&LegacyOffsetCommitValue { offset: 7, ..Default::default() }, 0).unwrap();
    shard.replay(Offset(4), &key, Some(&value)).unwrap();
    assert!(shard.loaded(Now::default()).is_empty());
    let year = Duration::from_secs(365 * 24 * 3600);
    let mut now = Now::default();
    while now.monotonic.0 < year {
        now.monotonic.0 += Duration::from_secs(24 * 3600);
        now.wall.0 += 24 * 3600 * 1000;
        assert!(shard.tick(now).is_empty());
    }
    let offsets: Vec<_> = shard.committed_offsets().map(|(_, _, partition, offset)| (partition, offset)).collect();
    assert_eq!(offsets, [(PartitionIndex(1), Offset(7))]);
}

#[test]
fn what_cannot_be_read_is_an_error_and_changes_nothing() {
    let mut shard = shard();
    let key = encode_key(&GroupMetadataKey { group: "g".into() }).unwrap();
    let bad_value = Bytes::from_static(&[0, 3, 0]);
    let error = shard.replay(Offset(9), &key, Some(&bad_value)).unwrap_err();
    assert!(matches!(error, CoordinatorError::Undecodable { offset: Offset(9), .. }));
    assert!(shard.replay(Offset(9), &Bytes::new(), None).is_err());
    let mut random = Random::new(7);
    for _ in 0..20_000 {
        let mut bytes = || -> Bytes { (0..random.next() % 40).map(|_| (random.next() & 3) as u8).collect() };
        let (key, value) = (bytes(), bytes());
        // It may be an error, it may be a record by chance.
        let _ = shard.replay(Offset(9), &key, Some(&value));
    }
    let _ = shard.loaded(Now::default());
}

#[test]
fn a_group_that_contradicts_itself_is_served_and_ends() {
    let mut shard = shard();
    let value = GroupMetadataValue {
        protocol_type: Str::EMPTY,
        generation: i32::MAX,
        protocol: None,
        leader: Some("nobody".into()),
        current_state_timestamp: -1,
        members: vec![member("a", "same"), member("b", "same"), member("a", "other")],
    };
    let record = record::group_metadata(&"g".into(), &value);
    shard.replay(Offset(0), &record.key, record.value.as_ref()).unwrap();
    assert!(shard.loaded(Now::default()).is_empty());
    let answer = |shard: &mut Groups<Token>, command| shard.handle(Now::default(), command, 1).replies.remove(0).1;
    let heartbeat =
        Heartbeat { group_id: "g".into(), generation_id: i32::MAX, member_id: "a".into(), ..Default::default() };
    assert_eq!(answer(&mut shard, GroupCommand::Heartbeat(heartbeat)), GroupReply::Heartbeat(ErrorCode::None));
    let describe = DescribeGroup { group_id: "g".into(), unknown_is_error: true };
    assert!(matches!(answer(&mut shard, GroupCommand::Describe(describe)), GroupReply::Describe(_)));
    let leaving = LeavingMember { member_id: "a".into(), ..Default::default() };
    let leave = LeaveGroup { group_id: "g".into(), members: vec![leaving] };
    assert!(matches!(answer(&mut shard, GroupCommand::Leave(leave)), GroupReply::Leave(_)));
    let later = Now { monotonic: Monotonic::from_millis(3_600_000), ..Now::default() };
    let _ = shard.tick(later);
    let states: Vec<String> = shard.groups().map(|group| group.state.to_string()).collect();
    assert_eq!(states, ["Empty"]);
}

#[test]
fn texts_that_no_record_can_hold_are_refused() {
    let mut shard = shard();
    let _ = shard.loaded(Now::default());
    let long = Str::from("x".repeat(40_000));
    let join = JoinGroup {
        group_id: "g".into(),
        client_id: "c".into(),
        session_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinProtocol { name: "range".into(), metadata: Bytes::new() }],
        ..JoinGroup::default()
    };
    let mut protocols = join.protocols.clone();
    protocols[0].name = long.clone();
    let refused = [
        (JoinGroup { group_id: long.clone(), ..join.clone() }, ErrorCode::InvalidGroupId),
        (JoinGroup { client_id: long.clone(), ..join.clone() }, ErrorCode::InvalidRequest),
        (JoinGroup { group_instance_id: Some(long.clone()), ..join.clone() }, ErrorCode::InvalidRequest),
        (JoinGroup { protocol_type: long.clone(), ..join.clone() }, ErrorCode::InvalidRequest),
        (JoinGroup { protocols, ..join.clone() }, ErrorCode::InvalidRequest),
    ];
    for (join, error) in refused {
        let step = shard.handle(Now::default(), GroupCommand::Join(join), 1);
        assert!(step.records.is_empty());
        assert!(matches!(&step.replies[..], [(1, GroupReply::Join(reply))] if reply.error == error));
    }
    let partitions = vec![CommitPartition::default()];
    let topic = CommitTopic { name: long.clone(), partitions, ..CommitTopic::default() };
    let commit = CommitOffsets { topics: vec![topic], ..CommitOffsets::default() };
    let step = shard.handle(Now::default(), GroupCommand::CommitOffsets(commit.clone()), 1);
    assert!(step.records.is_empty());
    let step = shard.handle(Now::default(), GroupCommand::CommitOffsets(CommitOffsets { group_id: long, ..commit }), 1);
    assert!(step.records.is_empty());
    assert_eq!(shard.groups().count(), 1);
}

#[test]
fn what_a_request_repeats_counts_once() {
    let mut shard = shard();
    let _ = shard.loaded(Now::default());
    let protocol = |name: &str, metadata: &'static [u8]| JoinProtocol { name: name.into(), metadata: metadata.into() };
    let join = JoinGroup {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        protocol_type: "connect".into(),
        protocols: vec![protocol("a", b"1"), protocol("a", b"2"), protocol("b", b"3")],
        ..JoinGroup::default()
    };
    assert!(shard.handle(Now::default(), GroupCommand::Join(join), 1).replies.is_empty());
    let later = Now { monotonic: Monotonic::from_millis(10_000), ..Now::default() };
    let step = shard.tick(later);
    let [(1, GroupReply::Join(reply))] = &step.replies[..] else { panic!("{step:?}") };
    assert_eq!(reply.protocol_name.as_deref(), Some("a"));
    assert_eq!(&reply.members[0].metadata[..], b"1");

    let partition = |offset| CommitPartition { offset: Offset(offset), ..CommitPartition::default() };
    let topic =
        CommitTopic { name: "t".into(), partitions: vec![partition(5), partition(6)], ..CommitTopic::default() };
    let commit =
        CommitOffsets { group_id: "simple".into(), topics: vec![topic.clone(), topic], ..CommitOffsets::default() };
    let step = shard.handle(Now::default(), GroupCommand::CommitOffsets(commit), 2);
    assert_eq!(step.records.len(), 1);
    let [(2, GroupReply::CommitOffsets(reply))] = &step.replies[..] else { panic!("{step:?}") };
    assert_eq!(reply.topics.iter().map(|topic| topic.partitions.len()).collect::<Vec<_>>(), [2, 2]);
    assert_eq!(shard.offsets.get("simple", "t", PartitionIndex(0)).unwrap().offset, Offset(6));
}

#[test]
fn a_long_filter_lets_the_same_groups_through() {
    let words = |words: &[&str]| words.iter().map(|word| Str::from(*word)).collect::<Vec<_>>();
    let mut many: Vec<Str> = (0..1000).map(|number| Str::from(number.to_string())).collect();
    let nothing = ListGroups { states: many.clone(), types: many.clone() }.shortened();
    assert_eq!((nothing.states.len(), nothing.types.len()), (1, 1));
    many.extend(words(&["stable", "EMPTY", "Stable"]));
    let some = ListGroups { states: many, types: Vec::new() }.shortened();
    assert_eq!((some.states, some.types), (words(&["Empty", "Stable"]), Vec::new()));
}

#[test]
fn what_does_not_fit_is_refused_from_the_first_command_on() {
    let mut shards = Shards::new(shard);
    let (epoch, zero) = (LeaderEpoch(0), Offset::ZERO);
    shards.elected(Now::default(), 0, Leadership { topic_id: Uuid::ZERO, epoch, is_sole_replica: true });
    let log =
        OpenLog { leader_epoch: epoch, log_start: zero, high_watermark: zero, log_end: zero, batch_bytes_max: 300 };
    shards.poll(Now::default(), |_| LogState::Open(log));
    let partitions = vec![CommitPartition::default()];
    for (token, name) in [(1, "t".to_owned()), (2, "t".repeat(200))] {
        let topics = vec![CommitTopic { name: name.into(), partitions: partitions.clone(), ..CommitTopic::default() }];
        let commit = CommitOffsets { group_id: "g".into(), topics, ..CommitOffsets::default() };
        shards.handle(Now::default(), 0, GroupCommand::CommitOffsets(commit), token);
    }
    let appends = shards.poll(Now::default(), |_| LogState::Open(log)).appends;
    let [(id, _)] = appends[..] else { panic!("{appends:?}") };
    assert!(shards.appended(Now::default(), id, Offset(0)));
    shards.committed(id, Offset(1));
    let rest = shards.poll(Now::default(), |_| LogState::Open(log));
    assert_eq!((rest.appends.len(), rest.replies.len()), (0, 2), "the second is refused and leaves no record");
}
