//! The groups that this broker coordinates, with their committed offsets. The console gets their lag from the partition leaders.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use stream_admin::problems::{StuckMember, StuckPartition};
use stream_codec::stored::consumer_protocol::ConsumerProtocolAssignment;
use stream_console::{Member, Rebalance};
use stream_coordinator::{
    AssignedTopic, DescribeGroup, DescribedMember, GroupCommand, GroupReply, GroupType, ListGroups, OffsetActivity,
    RebalanceCause,
};
use stream_security::acl::ResourceType;
use stream_types::lag::Standstill;
use stream_types::{InFlight, Offset, PartitionIndex, Uuid};

use super::{GroupScope, Report, Reporter};
use crate::broker::Broker;
use crate::coordinators::shards::Committed;

/// The topic id is zero where the offset's record has none.
type Offsets = Box<[(Uuid, PartitionIndex, Offset)]>;

/// The standstill in seconds, whether that is a lower bound, and whether an offset is pending in a transaction. It is
/// a tuple, because a report can have a million of them.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ReportedActivity(f32, bool, bool);

/// A group as its coordinator sees it.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct GroupReport {
    pub(crate) group_type: String,
    pub(crate) state: String,
    /// Only for [`GroupScope::One`], like `members`.
    pub(crate) assignor: String,
    pub(crate) statuses: Vec<String>,
    pub(crate) members: Vec<Member>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) last_rebalances: Vec<Rebalance>,
    /// By topic. A map in JSON, but a map in memory would be larger than the offsets of most groups.
    #[serde(serialize_with = "as_map", deserialize_with = "from_map")]
    pub(crate) committed: Vec<(Box<str>, Offsets)>,
    /// One for each offset of `committed`, in that order. Empty for a share group.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) activity: Vec<ReportedActivity>,
    /// How long it has been without members, if it is known to have had some.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since_last_member: Option<Duration>,
    /// Topics that its members subscribe to, and in which it has no committed offset.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) uncommitted_topics: Vec<String>,
    /// Records per second by which its lag grows.
    pub(crate) growth: Option<f64>,
    /// In the last five minutes, if it rebalances too often.
    pub(crate) rebalances: Option<u32>,
}

impl GroupReport {
    /// Of the offset at this index, counted through all topics of `committed`.
    pub(crate) fn activity_at(&self, index: usize) -> OffsetActivity {
        let since_last_member = if self.state == "Empty" { self.since_last_member } else { Some(Duration::ZERO) };
        let mut activity = OffsetActivity { since_last_member, ..OffsetActivity::default() };
        if let Some(&ReportedActivity(seconds, is_lower_bound, is_pending)) = self.activity.get(index) {
            activity.standstill = Some(Standstill { millis: (seconds * 1e3).round() as u64, is_lower_bound });
            activity.is_pending = is_pending;
        }
        activity
    }

    /// The report must have the members. `in_flight` is what the leaders report of this group.
    pub(crate) fn name_member<'a>(&self, stuck: &mut StuckPartition, in_flight: impl Iterator<Item = &'a InFlight>) {
        let stuck_member = |member: &Member| StuckMember {
            id: member.id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
        };
        if self.group_type == GroupType::Share.name() {
            return stuck.set_holder(in_flight, self.members.iter().map(stuck_member));
        }

        let (topic, partition) = (stuck.topic.clone(), stuck.partition);
        let assigned = self.members.iter().filter(|member| {
            member.assignment.iter().any(|(name, partitions)| *name == topic && partitions.contains(&partition))
        });
        stuck.set_member(assigned.map(stuck_member));
    }

    /// Keeps `activity` in step with `committed`.
    fn retain_topics(&mut self, keeps: impl Fn(&str) -> bool) {
        let mut start = 0;
        self.committed.retain(|(topic, offsets)| {
            let is_kept = keeps(topic);
            if is_kept {
                start += offsets.len();
            } else if !self.activity.is_empty() {
                self.activity.drain(start..start + offsets.len());
            }
            is_kept
        });
    }
}

impl Reporter<'_> {
    pub(super) fn add_groups(self, scope: &GroupScope, with_subscriptions: bool, report: &mut Report) {
        match scope {
            GroupScope::One(id) => self.describe(id, report),
            _ => self.list(report),
        }
        report.groups.retain(|id, _| self.sees(ResourceType::Group, id));
        if report.groups.is_empty() || matches!(scope, GroupScope::Names) {
            return;
        }
        match scope {
            GroupScope::One(id) => add_offsets(report, &self.broker.groups.offsets_of(id)),
            _ => self.broker.groups.offset_pages().for_each(|mut page| {
                page.retain(|offset| !matches!(scope, GroupScope::Reading(topic) if *topic != *offset.topic));
                add_offsets(report, &page);
            }),
        }
        let mut trends = lag_trends(self.broker);
        for (id, group) in &mut report.groups {
            let topics = group.committed.len();
            // As in OffsetFetch.
            group.retain_topics(|topic| self.sees(ResourceType::Topic, topic));
            // The trend is that of all its topics together.
            let is_whole = group.committed.len() == topics && !matches!(scope, GroupScope::Reading(_));
            group.growth = trends.remove(id.as_str()).filter(|_| is_whole);
        }
        if with_subscriptions {
            self.add_subscriptions(scope, report);
        }
        if matches!(scope, GroupScope::Reading(_)) {
            report.groups.retain(|_, group| !group.committed.is_empty() || !group.uncommitted_topics.is_empty());
        }
        for (id, count) in self.broker.history.restless_groups() {
            report.groups.entry(id.into()).and_modify(|group| group.rebalances = Some(count));
        }
    }

    pub(super) fn add_members(self, ids: &[String], report: &mut Report) {
        for id in ids.iter().filter(|id| self.sees(ResourceType::Group, id)) {
            self.describe(id, report);

            let in_flight = self.broker.queues.in_flight(id, &|topic: &str| self.sees(ResourceType::Topic, topic));
            if !in_flight.is_empty() {
                report.in_flight_by_group.insert(id.clone(), in_flight);
            }
        }
    }

    /// Whether the user may describe every topic in which the group has committed.
    pub(super) fn sees_topics_of(self, group: &str) -> bool {
        self.broker.groups.offsets_of(group).iter().all(|offset| self.sees(ResourceType::Topic, &offset.topic))
    }

    /// Unlike assignments, subscriptions outlast a rebalance.
    fn add_subscriptions(self, scope: &GroupScope, report: &mut Report) {
        let subscriptions = self
            .broker
            .groups
            .inspect(|shards| shards.machines().flat_map(|machine| machine.subscriptions()).collect::<Vec<_>>());

        for (id, topics) in subscriptions.into_iter().flatten() {
            let Some(group) = report.groups.get_mut(id.as_str()) else { continue };
            let committed: BTreeSet<&str> = group.committed.iter().map(|(topic, _)| &**topic).collect();
            for topic in topics {
                let is_other = matches!(scope, GroupScope::Reading(wanted) if topic != *wanted);
                if !is_other && !committed.contains(topic.as_str()) && self.sees(ResourceType::Topic, &topic) {
                    group.uncommitted_topics.push(topic.into());
                }
            }
        }
    }

    fn list(self, report: &mut Report) {
        for (shard, reply) in self.broker.groups.submit_to_each(&GroupCommand::List(ListGroups::default())) {
            let Some(GroupReply::List(listed)) = self.wait(reply) else { continue };
            report.group_shards.push(shard);
            for group in listed {
                let (group_type, state) = (group.group_type.into(), group.state.into());
                report
                    .groups
                    .insert(group.group_id.to_string(), GroupReport { group_type, state, ..GroupReport::default() });
            }
        }
    }

    fn describe(self, id: &str, report: &mut Report) {
        let groups = &self.broker.groups;
        let group = match self.wait(groups.submit(id, GroupCommand::DescribeConsumer(id.into()))) {
            None => return,
            Some(GroupReply::DescribeConsumer(Ok(described))) => {
                let topics = |topics: Vec<AssignedTopic>| {
                    let visible = topics.into_iter().filter(|topic| self.sees(ResourceType::Topic, &topic.name));
                    visible.map(|topic| (topic.name.into(), topic.partitions)).collect()
                };
                let members = described.members.into_iter().map(|member| Member {
                    id: member.member_id.into(),
                    client_id: member.client_id.into(),
                    host: member.client_host.trim_start_matches('/').to_owned(),
                    instance_id: member.instance_id.map(String::from),
                    assignment: topics(member.assignment),
                    target_assignment: Some(topics(member.target)),
                    tasks: None,
                });
                Some(GroupReport {
                    group_type: "consumer".to_owned(),
                    state: described.state.to_owned(),
                    assignor: described.assignor.to_owned(),
                    members: members.collect(),
                    ..GroupReport::default()
                })
            }
            Some(_) => {
                let command = GroupCommand::Describe(DescribeGroup { group_id: id.into(), unknown_is_error: true });
                let Some(GroupReply::Describe(described)) = self.wait(groups.submit(id, command)) else { return };
                described.error.is_none().then(|| GroupReport {
                    group_type: "classic".to_owned(),
                    state: described.state.to_string(),
                    assignor: described.protocol.to_string(),
                    members: described.members.into_iter().map(|member| self.classic_member(member)).collect(),
                    ..GroupReport::default()
                })
            }
        };
        report.group_shards.extend(groups.partition_of(id).map(PartitionIndex::get));
        let group = group.or_else(|| self.share_group(id)).or_else(|| self.streams_group(id));
        let Some(group) = group else { return };
        report.groups.insert(id.to_owned(), GroupReport { last_rebalances: self.last_rebalances(id), ..group });
    }

    fn classic_member(self, member: DescribedMember) -> Member {
        // Other protocols, such as Connect's, have assignments in formats of their own.
        let assigned = ConsumerProtocolAssignment::from_member(member.assignment).unwrap_or_default();
        let topics = assigned.assigned_partitions.into_iter().map(|topic| (topic.topic.to_string(), topic.partitions));
        Member {
            id: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.trim_start_matches('/').to_owned(),
            instance_id: member.group_instance_id.map(|id| id.to_string()),
            assignment: topics.filter(|(topic, _)| self.sees(ResourceType::Topic, topic)).collect(),
            target_assignment: None,
            tasks: None,
        }
    }

    fn last_rebalances(self, id: &str) -> Vec<Rebalance> {
        // A Java consumer's reason lists the topics that it subscribes to, and those that it did before.
        let sees_reasons = self.broker.would_show_every(self.session, ResourceType::Topic);

        let mut rebalances = Vec::new();
        for (at, mut cause) in self.broker.groups.last_rebalances(id) {
            if !sees_reasons
                && let RebalanceCause::Joined { reason, .. } | RebalanceCause::Left { reason, .. } = &mut cause
            {
                *reason = None;
            }
            rebalances.push(Rebalance { timestamp: at.0, cause: cause.to_string() });
        }
        rebalances
    }
}

/// `page` has whole groups, sorted by topic.
fn add_offsets(report: &mut Report, page: &[Committed]) {
    for offsets in page.chunk_by(|one, next| one.group == next.group) {
        let Some(group) = report.groups.get_mut(&*offsets[0].group) else { continue };
        let topics = offsets.chunk_by(|one, next| one.topic == next.topic).map(|offsets| {
            ((*offsets[0].topic).into(), offsets.iter().map(|it| (it.topic_id, it.partition, it.offset)).collect())
        });
        group.committed = topics.collect();
        group.committed.shrink_to_fit();

        group.activity = offsets.iter().filter_map(|offset| reported_activity(offset.activity)).collect();
        group.activity.shrink_to_fit();
        if group.state == "Empty" {
            group.since_last_member = offsets[0].activity.since_last_member;
        }
    }
}

/// `None` for the partitions of a share group, whose standstill comes with their state.
fn reported_activity(activity: OffsetActivity) -> Option<ReportedActivity> {
    let standstill = activity.standstill?;
    Some(ReportedActivity(standstill.seconds() as f32, standstill.is_lower_bound, activity.is_pending))
}

fn as_map<S: Serializer>(topics: &[(Box<str>, Offsets)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(topics.iter().map(|(topic, offsets)| (topic, offsets)))
}

fn from_map<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<(Box<str>, Offsets)>, D::Error> {
    let mut topics = Vec::from_iter(BTreeMap::deserialize(deserializer)?);
    topics.shrink_to_fit();
    Ok(topics)
}

/// Records per second by which each group's lag grows. That of an archive grows until its next upload, which is no trend.
fn lag_trends(broker: &Broker) -> HashMap<Box<str>, f64> {
    /// How long after its interval an archive may take to upload and to commit.
    const UPLOAD_SECONDS: f32 = 120.0;

    let mut trends: HashMap<Box<str>, f64> = broker.history.group_trends().into_iter().collect();
    for (_, archive) in broker.image().archived_topics() {
        let due = archive.interval.as_secs_f32() + UPLOAD_SECONDS;
        if let Some(growth) = trends.get_mut(archive.group.as_str())
            && broker.history.group_age(&archive.group).is_none_or(|age| age <= due)
        {
            *growth = growth.min(0.0);
        }
    }
    trends
}
