//! The script commands of consumer groups, and how their records and replies are printed.
//!
//! - `cluster t:3 u:0 interval=1s` sets partition counts (0 deletes) and settings. `keeps=t:30d` sets how long topics keep records.
//! - `beat A join topics=t` joins with member id `A`, and `beat A owns=t-0,t-1` is a later heartbeat. `resolved` adds the topics of `regex=`.
//! - `t-0@2` is a partition that was assigned at epoch 2.

use bytes::Bytes;
use stream_codec::Str;
use stream_codec::stored::consumer_group::{ConsumerGroupCurrentMemberAssignmentValue, TopicPartitions};
use stream_codec::stored::consumer_protocol::{ConsumerProtocolAssignment, TopicPartition};
use stream_codec::stored::{GroupRecord, encode_versioned};
use stream_types::Uuid;

use super::cluster::{Cluster, id_of, name_of};
use super::print::Names;
use super::script::{Words, duration, partition};
use crate::{
    AssignedTopic, ConsumerHeartbeat, ConsumerHeartbeatReply, DescribedConsumerGroup, GroupCommand, Rejection,
};

pub(super) fn change_cluster(cluster: &Cluster, words: &Words<'_>) {
    cluster.change(|state| {
        for (name, count) in words.plain[1..].iter().map(|word| word.split_once(':').unwrap()) {
            state.topics.insert(name.into(), count.parse().unwrap());
        }
        state.topics.retain(|_, count| *count > 0);
        for entry in words.list("keeps") {
            let (name, retention) = entry.split_once(':').unwrap();
            state.retentions.insert(name.into(), duration(retention));
        }
        state.is_enabled = words.number("enabled").map_or(state.is_enabled, |flag| flag == 1);
        let settings = &mut state.settings;
        settings.assignment_interval = words.text("interval").map_or(settings.assignment_interval, duration);
        settings.size_max = words.text("max").map_or(settings.size_max, |max| max.parse().unwrap());
        if let Some(policy) = words.text("policy") {
            settings.allows_upgrade = matches!(policy, "upgrade" | "bidirectional");
            settings.allows_downgrade = matches!(policy, "downgrade" | "bidirectional");
        }
    });
}

pub(super) fn heartbeat(words: &Words<'_>, epoch: i32, cluster: &Cluster) -> GroupCommand {
    let is_joining = words.plain.contains(&"join");
    let owned = words.list("owns").into_iter().map(|word| {
        let (topic, index, _) = partition(&word);
        (id_of(&topic), index.0)
    });
    let regex = words.text("regex").map(Str::from);
    GroupCommand::ConsumerHeartbeat(Box::new(ConsumerHeartbeat {
        group_id: words.group(),
        member_id: words.plain[1].into(),
        requires_member_id: true,
        member_epoch: if is_joining { 0 } else { epoch },
        instance_id: words.instance(),
        rebalance_timeout_ms: is_joining.then_some(30_000),
        topics: words.text("topics").map(|_| words.list("topics")),
        assignor: words.text("assignor").map(Str::from),
        owned: (is_joining || words.text("owns").is_some()).then(|| owned.collect()),
        resolved: regex.as_ref().filter(|_| words.plain.contains(&"resolved")).map(|regex| cluster.resolve(regex)),
        regex,
        ..ConsumerHeartbeat::default()
    }))
}

pub(super) fn classic_partitions(words: &[Str]) -> Vec<TopicPartition> {
    let partitions = words.iter().map(|word| partition(word));
    partitions.map(|(topic, index, _)| TopicPartition { topic, partitions: vec![index.0] }).collect()
}

/// `[t-0+t-1]` in the format of consumers, anything else as it is.
pub(super) fn classic_assignment(text: &str) -> Bytes {
    let Some(list) = text.strip_prefix('[') else { return Bytes::copy_from_slice(text.as_bytes()) };
    let words: Vec<Str> = list.trim_end_matches(']').split_terminator('+').map(Str::from).collect();
    let assignment = ConsumerProtocolAssignment { assigned_partitions: classic_partitions(&words), user_data: None };
    encode_versioned(&assignment, 0).unwrap()
}

fn list(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<_>>().join(" "))
}

fn partitions<'a>(topics: impl Iterator<Item = (Uuid, &'a [i32])>) -> String {
    list(topics.flat_map(|(id, numbers)| numbers.iter().map(move |number| format!("{}-{number}", name_of(id)))))
}

/// `None` unless the bytes are exactly an assignment without user data.
pub(super) fn print_assignment(bytes: &Bytes) -> Option<String> {
    let assignment: ConsumerProtocolAssignment = stream_codec::stored::decode_versioned(bytes.clone()).ok()?;
    Some(partitions(assignment.assigned_partitions.iter().map(|one| (id_of(&one.topic), &one.partitions[..]))))
}

fn print_current(value: &ConsumerGroupCurrentMemberAssignmentValue) -> String {
    let with_epochs = |topics: &[TopicPartitions]| {
        list(topics.iter().flat_map(|topic| {
            let epochs = topic.partitions.iter().zip(topic.assignment_epochs.as_ref().unwrap());
            epochs.map(|(number, epoch)| format!("{}-{number}@{epoch}", name_of(topic.topic_id)))
        }))
    };
    let state = match value.state {
        0 => String::new(),
        1 => format!(" revoking {}", with_epochs(&value.partitions_pending_revocation)),
        _ => " waiting".to_owned(),
    };
    format!("epoch {} {}{state}", value.member_epoch, with_epochs(&value.assigned_partitions))
}

pub(super) fn print_record(names: &Names, record: GroupRecord) -> String {
    let of = |kind: &str, member_id: &str| format!("{kind} {}", names.name(member_id));
    let (key, value) = match record {
        GroupRecord::ConsumerGroupMetadata(key, value) => {
            (format!("Epoch {}", key.group_id), value.map(|value| value.epoch.to_string()))
        }
        GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, value) => {
            (format!("TargetEpoch {}", key.group_id), value.map(|value| value.assignment_epoch.to_string()))
        }
        GroupRecord::ConsumerGroupMemberMetadata(key, value) => {
            let value = value.map(|value| {
                let topics = list(value.subscribed_topic_names.iter().map(Str::to_string));
                let classic = value.classic_member_metadata.map(|_| "classic".into());
                let more = [value.subscribed_topic_regex, value.instance_id, value.server_assignor, classic];
                more.into_iter()
                    .flatten()
                    .filter(|text| !text.is_empty())
                    .fold(topics, |all, one| format!("{all} {one}"))
            });
            (of("Member", &key.member_id), value)
        }
        GroupRecord::ConsumerGroupTargetAssignmentMember(key, value) => (
            of("Target", &key.member_id),
            value.map(|value| partitions(value.topic_partitions.iter().map(|one| (one.topic_id, &one.partitions[..])))),
        ),
        GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value) => {
            (of("Current", &key.member_id), value.as_deref().map(print_current))
        }
        GroupRecord::ConsumerGroupRegularExpression(key, value) => (
            format!("Regex {}", key.regular_expression),
            value.map(|value| list(value.topics.iter().map(Str::to_string))),
        ),
        other => panic!("{other:?}"),
    };
    value.map_or_else(|| format!("- {key}"), |value| format!("+ {key} {value}"))
}

pub(super) fn print_heartbeat(reply: &ConsumerHeartbeatReply) -> String {
    match reply {
        ConsumerHeartbeatReply::Accepted(accepted) => {
            let print =
                |owned: &Vec<(Uuid, i32)>| partitions(owned.iter().map(|(id, one)| (*id, std::slice::from_ref(one))));
            format!("epoch {} {}", accepted.member_epoch, accepted.assignment.as_ref().map(print).unwrap_or_default())
        }
        ConsumerHeartbeatReply::Rejected(Rejection { error, message }) => format!("{error} {message}"),
        ConsumerHeartbeatReply::ResolveRegex(regex) => format!("resolve {regex}"),
    }
}

pub(super) fn print_group(names: &Names, reply: &Result<DescribedConsumerGroup, Rejection>) -> Vec<String> {
    let group = match reply {
        Ok(group) => group,
        Err(Rejection { error, message }) => return vec![format!("{error} {message}")],
    };
    let print = |topics: &[AssignedTopic]| partitions(topics.iter().map(|one| (one.topic_id, &one.partitions[..])));
    let members = group.members.iter().map(|member| {
        let (name, epoch) = (names.name(&member.member_id), member.member_epoch);
        format!("  {name} epoch {epoch} has {} target {}", print(&member.assignment), print(&member.target))
    });
    let head =
        format!("{} epoch {} target {} {}", group.state, group.group_epoch, group.assignment_epoch, group.assignor);
    std::iter::once(head).chain(members).collect()
}
