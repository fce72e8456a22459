//! Groups that this broker coordinates, and how far they have come.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use stream_codec::stored::consumer_protocol::ConsumerProtocolAssignment;
use stream_coordinator::{AssignedTopic, DescribeGroup, DescribedMember, GroupCommand, GroupReply, ListGroups};
use stream_http::console::{Group, GroupRow, Member, OpenTransaction, Position};
use stream_types::PartitionIndex;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::broker::Broker;
use crate::coordinator::{Committed, PendingReply};
use crate::lag::{self, GroupLag};

/// Whoever looks waits so long for a coordinator.
const REPLY_WAIT_MAX: Duration = Duration::from_secs(3);

/// Every group, by name.
pub(super) fn rows(broker: &Arc<Broker>) -> Vec<GroupRow> {
    let mut groups = BTreeMap::<String, (GroupRow, BTreeSet<String>)>::new();
    let replies = broker.groups.submit_to_all(&GroupCommand::List(ListGroups::default()));
    for listed in replies.into_iter().filter_map(wait) {
        let GroupReply::List(listed) = listed else { continue };
        for group in listed {
            let (group, group_type, state) = (group.group_id.to_string(), group.group_type.into(), group.state.into());
            groups.insert(group.clone(), (GroupRow { group, group_type, state, ..begun() }, BTreeSet::new()));
        }
    }
    for (group, position) in positions(broker, |_| true) {
        let Some((row, topics)) = groups.get_mut(&group) else { continue };
        add(row, &position);
        topics.insert(position.topic);
    }
    let growth = growth(broker);
    let row = |(row, topics): (GroupRow, BTreeSet<String>)| GroupRow {
        topics: topics.len(),
        growth: growth.get(row.group.as_str()).copied(),
        ..row
    };
    groups.into_values().map(row).collect()
}

/// A group of which nothing is added yet.
fn begun() -> GroupRow {
    GroupRow { age_seconds: Some(0.0), ..GroupRow::default() }
}

/// Adds up lags and losses; of ages the largest counts, of what is left until retention the smallest.
fn add(row: &mut GroupRow, position: &Position) {
    row.unknown_partitions += usize::from(position.lag.is_none());
    row.lag = row.lag.saturating_add(position.lag.unwrap_or(0));
    row.lost = row.lost.saturating_add(position.lost.unwrap_or(0));
    row.age_seconds = row.age_seconds.zip(position.age_seconds).map(|(one, other)| one.max(other));
    row.kept_seconds = [row.kept_seconds, position.kept_seconds].into_iter().flatten().reduce(f64::min);
}

/// Records that each lag grows by (per second).
fn growth(broker: &Broker) -> HashMap<Box<str>, f64> {
    broker.history.group_trends().into_iter().collect()
}

/// The selected committed offsets with their groups, in no order.
pub(super) fn positions(broker: &Arc<Broker>, select: impl Fn(&Committed) -> bool) -> Vec<(String, Position)> {
    let image = broker.image();
    let report = lag::report(broker, broker.groups.census().committed.into_iter().filter(select).collect());
    let rates = broker.metrics.topics();
    let rates: HashMap<&str, f64> = rates.iter().map(|(topic, _, rates)| (&**topic, rates.bytes_in)).collect();
    let position = |lag: GroupLag| {
        let partition = lag.partition?;
        // Of a topic's bytes each partition has its part, as far as anybody knows.
        let partitions = image.topic(&lag.topic)?.partition_count().max(1) as f64;
        let rate = rates.get(&*lag.topic).map_or(0.0, |rate| rate / partitions);
        let backlog = lag.backlog.unwrap_or_default();
        let until_full = backlog.margin_bytes.filter(|_| rate > 0.0).map(|bytes| bytes as f64 / rate);
        let position = Position {
            topic: lag.topic.into(),
            partition,
            committed: Some(lag.committed),
            end: lag.backlog.map(|known| known.high_watermark.get()),
            lag: lag.backlog.map(|known| known.lag),
            lost: backlog.lost,
            age_seconds: backlog.age_seconds,
            kept_seconds: [backlog.margin_seconds, until_full].into_iter().flatten().reduce(f64::min),
            open_transaction: backlog.open_transaction.map(|open| OpenTransaction {
                producer_id: open.producer_id,
                start_offset: open.start_offset.get(),
                age_seconds: open.age_seconds,
            }),
        };
        Some((lag.group.into(), position))
    };
    report.lags.into_iter().filter_map(position).collect()
}

/// One group with its members.
pub(super) fn one(broker: &Arc<Broker>, id: &str) -> Option<Group> {
    let described = consumer_group(broker, id).or_else(|| classic_group(broker, id))?;
    let own = positions(broker, |committed| &*committed.group == id).into_iter();
    let mut positions: Vec<Position> = own.map(|(_, position)| position).collect();
    let topics: BTreeSet<&str> = positions.iter().map(|position| position.topic.as_str()).collect();
    let mut row =
        GroupRow { group: id.to_owned(), topics: topics.len(), growth: growth(broker).remove(id), ..described.row };
    positions.iter().for_each(|position| add(&mut row, position));
    positions.extend(not_begun(broker, &described.members, &positions));
    positions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Some(Group { row, positions, ..described })
}

/// The type, state, assignor and members of a classic group.
fn classic_group(broker: &Broker, id: &str) -> Option<Group> {
    let command = GroupCommand::Describe(DescribeGroup { group_id: id.into(), unknown_is_error: true });
    let GroupReply::Describe(described) = wait(broker.groups.submit(id, command))? else { return None };
    described.error.is_none().then(|| Group {
        row: GroupRow { group_type: "classic".to_owned(), state: described.state.to_string(), ..begun() },
        assignor: described.protocol.to_string(),
        members: described.members.into_iter().map(member).collect(),
        ..Group::default()
    })
}

/// The same of a consumer group.
fn consumer_group(broker: &Broker, id: &str) -> Option<Group> {
    let reply = wait(broker.groups.submit(id, GroupCommand::DescribeConsumer(id.into())))?;
    let GroupReply::DescribeConsumer(Ok(described)) = reply else { return None };
    let topics =
        |topics: Vec<AssignedTopic>| topics.into_iter().map(|topic| (topic.name.into(), topic.partitions)).collect();
    let members = described.members.into_iter().map(|member| Member {
        id: member.member_id.into(),
        client_id: member.client_id.into(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        instance_id: member.instance_id.map(String::from),
        assignment: topics(member.assignment),
        target_assignment: Some(topics(member.target)),
    });
    Some(Group {
        row: GroupRow { group_type: "consumer".to_owned(), state: described.state.to_owned(), ..begun() },
        assignor: described.assignor.to_owned(),
        members: members.collect(),
        ..Group::default()
    })
}

/// Partitions that members read and have committed nothing in.
fn not_begun(broker: &Broker, members: &[Member], positions: &[Position]) -> Vec<Position> {
    let known: HashSet<(&str, i32)> =
        positions.iter().map(|position| (position.topic.as_str(), position.partition)).collect();
    let image = broker.image();
    let assigned = members.iter().flat_map(|member| &member.assignment);
    let assigned =
        assigned.flat_map(|(topic, partitions)| partitions.iter().map(move |index| (topic.as_str(), *index)));
    let position = |(topic, index): (&str, i32)| {
        let partition = broker.partitions.get(image.topic(topic)?.id, PartitionIndex(index))?;
        let end = partition.reader()?.high_watermark().get();
        Some(Position {
            topic: topic.to_owned(),
            partition: index,
            end: Some(end),
            lag: Some(0),
            lost: Some(0),
            ..Position::default()
        })
    };
    assigned.filter(|place| !known.contains(place)).filter_map(position).collect()
}

fn member(member: DescribedMember) -> Member {
    // What is no consumer's has a format of its own.
    let assigned = ConsumerProtocolAssignment::from_member(member.assignment).unwrap_or_default();
    let assignment = assigned.assigned_partitions.into_iter().map(|topic| (topic.topic.to_string(), topic.partitions));
    Member {
        id: member.member_id.to_string(),
        client_id: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        instance_id: member.group_instance_id.map(|id| id.to_string()),
        assignment: assignment.collect(),
        target_assignment: None,
    }
}

/// None where the coordinator is elsewhere, or takes too long. Blocks: not for tasks.
fn wait(reply: PendingReply) -> Option<GroupReply> {
    Handle::current().block_on(async { timeout(REPLY_WAIT_MAX, reply.wait()).await }).ok()?.ok()
}
