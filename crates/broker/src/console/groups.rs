//! Consumer groups: what their coordinators report, and their lag from the partition leaders (`lag`).

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use stream_admin::problems::{AtRisk, Unread};
use stream_admin::queues::QueueActivity;
use stream_console::{Action, Group, GroupRow, InFlightRow, Partial, Permissions, Position};
use stream_types::lag::GroupOffsets;
use stream_types::{InFlight, Offset, PartitionIndex, Uuid};

use super::Pages;
use crate::coordinators::shards::{Committed, OFFSETS_TOPIC};
use crate::features::lag::{GroupLag, Retention};
use crate::monitoring::reports::gather::{Gaps, Reports, gather};
use crate::monitoring::reports::group_rows::{
    add, begin_measurement, empty_row, lags, missing_coordinators, missing_lags, positions, reported, rows_of,
};
use crate::monitoring::reports::{GroupReport, GroupScope, HoldScope, Query};

/// Every group that the user may describe, by name.
pub(super) fn rows(pages: &Pages) -> Partial<GroupRow> {
    let reports = gather(pages, &Query { groups: Some(GroupScope::All), ..Query::default() });
    rows_of(pages, &reports, |_| {})
}

/// The names of the groups that the user may describe.
pub(super) fn names(pages: &Pages) -> Partial<String> {
    let reports = gather(pages, &Query { groups: Some(GroupScope::Names), ..Query::default() });
    Partial {
        rows: reported(&reports).into_keys().map(str::to_owned).collect(),
        missing: missing_coordinators(&reports),
    }
}

/// One group with its members and offsets; `None` if its coordinator does not know it.
///
/// # Errors
/// If its coordinator is unavailable.
pub(super) fn one(pages: &Pages, id: &str) -> Result<Option<Group>, String> {
    let reports = gather(pages, &Query { groups: Some(GroupScope::One(id.to_owned())), ..Query::default() });
    let Some(group) = reported(&reports).remove(id) else {
        return check_coordinator(pages, &reports, id).map(|()| None);
    };
    let mut positions: Vec<Position> =
        lags(pages, &reports).flat_map(|lags| self::positions(&reports, &lags)).collect();
    for stuck in positions.iter_mut().filter_map(|position| position.stuck.as_mut()) {
        group.name_member(stuck, reports.reports.values().flat_map(|report| &report.in_flight));
    }
    let mut topics: BTreeSet<&str> = positions.iter().map(|position| position.topic.as_str()).collect();
    let mut row = GroupRow { topics: topics.len(), ..empty_row(id, group) };
    positions.iter().for_each(|position| add(&mut row, position));
    let assigned = group.members.iter().flat_map(|member| &member.assignment).map(|(topic, _)| topic.as_str());
    topics.extend(assigned.filter(|topic| pages.sees_topic(topic)));
    let partitions = topics.iter().filter_map(|name| reports.image.topic(name)).map(|topic| topic.partition_count());
    let uncommitted_partitions = partitions.sum::<usize>().saturating_sub(positions.len());
    positions.extend(uncommitted(pages, &reports, group, &positions));
    positions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let unknown = positions.iter().filter(|it| it.lag.is_none()).map(|it| (it.topic.as_str(), it.partition));
    Ok(Some(Group {
        row,
        uncommitted_partitions,
        assignor: group.assignor.clone(),
        statuses: group.statuses.clone(),
        members: group.members.clone(),
        missing: missing_lags(&reports, unknown),
        positions,
        last_rebalances: group.last_rebalances.clone(),
        in_flight: in_flight(&reports),
        queues: QueueActivity::merge(reports.reports.values().flat_map(|it| it.queues.clone())).into_values().collect(),
        settings: reports.reports.values().flat_map(|report| report.group_settings.clone()).collect(),
        retention_holds: HoldScope::Group(id.to_owned()).collect(pages),
        may_reset: pages.allows(Action::ResetOffsets(id)),
        may_delete: pages.allows(Action::DeleteGroup(id)),
    }))
}

/// Applies the rule of `cluster status` about groups that will lose records. The reports must cover the topics.
pub(super) fn add_at_risk(pages: &Pages, reports: &Reports, lags: &[GroupLag], at_risk: &mut AtRisk) {
    let mut retentions = HashMap::new();
    let unread = |lag: &GroupLag| {
        // A margin exists only where retention applies and a record is left.
        let backlog = lag.backlog.filter(|it| it.margin_seconds.is_some() || it.margin_bytes.is_some())?;
        let (topic, index) = (reports.image.topic(&lag.topic)?, lag.partition?);
        let retention =
            *retentions.entry(topic.id).or_insert_with(|| Retention::of(&pages.broker, &reports.image, topic.id));
        let leader = topic.partition(PartitionIndex(index))?.leader;
        let led = leader.and_then(|leader| reports.reports.get(&leader)?.led.get(&*lag.topic));
        let log = led.and_then(|led| led[led.binary_search_by_key(&index, |led| led.partition).ok()?].log);
        let ages = backlog.age_seconds.zip(retention.millis.map(Unread::old_after_ms));
        let (log_start, end) = (backlog.log_start.get(), backlog.high_watermark.get());
        Some(Unread {
            group: lag.group.to_string(),
            topic: lag.topic.to_string(),
            offsets: GroupOffsets { committed: lag.committed, log_start, end },
            log_bytes: log.map_or(0, |log| log.retained_bytes()),
            retention_bytes: retention.bytes,
            is_old: ages.is_some_and(|(seconds, old_ms)| seconds * 1e3 > old_ms as f64),
        })
    };
    lags.iter().filter_map(unread).for_each(|unread| at_risk.add(unread));
}

fn in_flight(reports: &Reports) -> Vec<InFlightRow> {
    let sorted: BTreeSet<InFlight> = reports.reports.values().flat_map(|report| &report.in_flight).cloned().collect();
    let row = |InFlight {
                   topic,
                   partition,
                   locked,
                   waiting,
                   archiving,
                   oldest_locked_offset,
                   holder,
                   dead_letter_error,
               }| {
        InFlightRow { topic, partition, locked, waiting, archiving, oldest_locked_offset, holder, dead_letter_error }
    };
    sorted.into_iter().map(row).collect()
}

/// Fails unless the coordinator of `id` has reported, or there are no groups at all yet.
fn check_coordinator(pages: &Pages, reports: &Reports, id: &str) -> Result<(), String> {
    let (Some(topic), Some(shard)) = (reports.image.topic(OFFSETS_TOPIC), pages.broker.groups.partition_of(id)) else {
        return Ok(());
    };
    if reports.reports.values().any(|report| report.group_shards.contains(&shard.get())) {
        return Ok(());
    }
    let mut gaps = Gaps::default();
    gaps.add(topic, shard.get());
    let missing = gaps.describe("The group's coordinator is unavailable. It is the leader of", reports);
    Err(missing.into_iter().map(|missing| missing.what).collect())
}

/// Partitions that are assigned to members and have no committed offset yet.
fn uncommitted(pages: &Pages, reports: &Reports, group: &GroupReport, positions: &[Position]) -> Vec<Position> {
    let mut known: HashSet<(&str, i32)> =
        positions.iter().map(|position| (position.topic.as_str(), position.partition)).collect();
    let mut assigned = Vec::new();
    let topics = group.members.iter().flat_map(|member| &member.assignment);
    for (topic, partitions) in topics.filter(|(topic, _)| pages.sees_topic(topic)) {
        // Nothing follows the largest offset, so the leader reports only the end.
        assigned.extend(partitions.iter().filter(|index| known.insert((topic, **index))).map(|index| Committed {
            group: Arc::default(),
            topic: topic.as_str().into(),
            topic_id: Uuid::ZERO,
            partition: PartitionIndex(*index),
            offset: Offset(i64::MAX),
            is_share: false,
            activity: Default::default(),
        }));
    }
    let ends = self::positions(reports, &begin_measurement(pages, reports).measure(assigned)).into_iter();
    ends.map(|position| Position { committed: None, age_seconds: None, ..position }).collect()
}
