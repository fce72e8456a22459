//! Consumer groups: what their coordinators report, and their lag from the partition leaders (`lag`).

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use stream_cli::Unread;
use stream_http::console::{Action, Group, GroupRow, Missing, OpenTransaction, Partial, Permissions, Position};
use stream_types::lag::GroupOffsets;
use stream_types::{Offset, PartitionIndex, Uuid};

use super::Pages;
use super::gather::{Gaps, Reports, gather};
use crate::coordinator::{Committed, OFFSETS_TOPIC};
use crate::lag::{GroupLag, Retention};
use crate::reports::{GroupReport, GroupScope, Query};

/// Every group that the user may describe, by name.
pub(super) fn rows(pages: &Pages) -> Partial<GroupRow> {
    let reports = gather(pages, &Query { groups: Some(GroupScope::All), ..Query::default() });
    rows_of(&reports, &lags(pages, &reports))
}

/// The same from reports with [`GroupScope::All`], and their [`lags`].
pub(super) fn rows_of(reports: &Reports, lags: &[GroupLag]) -> Partial<GroupRow> {
    let empty = |(id, group): (&str, _)| (id.to_owned(), (empty_row(id, group), BTreeSet::new()));
    let mut groups: BTreeMap<String, (GroupRow, BTreeSet<&str>)> = reported(reports).into_iter().map(empty).collect();
    let positions = as_positions(reports, lags);
    for (group, position) in &positions {
        let Some((row, topics)) = groups.get_mut(group) else { continue };
        add(row, position);
        topics.insert(&position.topic);
    }
    let lags = missing_lags(reports, positions.iter().map(|(_, position)| position));
    Partial {
        rows: groups.into_values().map(|(row, topics)| GroupRow { topics: topics.len(), ..row }).collect(),
        missing: [missing_coordinators(reports), lags].concat(),
    }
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
    let mut positions: Vec<Position> = positions(pages, &reports).into_iter().map(|(_, position)| position).collect();
    let topics: BTreeSet<&str> = positions.iter().map(|position| position.topic.as_str()).collect();
    let mut row = GroupRow { topics: topics.len(), ..empty_row(id, group) };
    positions.iter().for_each(|position| add(&mut row, position));
    positions.extend(uncommitted(pages, &reports, group, &positions));
    positions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Ok(Some(Group {
        row,
        assignor: group.assignor.clone(),
        members: group.members.clone(),
        missing: missing_lags(&reports, positions.iter()),
        positions,
        may_reset: pages.allows(Action::ResetOffsets(id)),
        may_delete: pages.allows(Action::DeleteGroup(id)),
    }))
}

/// The reported offsets with their groups, in no order.
pub(super) fn positions(pages: &Pages, reports: &Reports) -> Vec<(String, Position)> {
    as_positions(reports, &lags(pages, reports))
}

/// The lag at each reported offset.
pub(super) fn lags(pages: &Pages, reports: &Reports) -> Vec<GroupLag> {
    let mut committed = Vec::new();
    for (id, group) in reported(reports) {
        for (topic, offsets) in &group.committed {
            committed.extend(offsets.iter().map(|&(topic_id, partition, offset)| Committed {
                group: id.into(),
                topic: topic.clone(),
                topic_id,
                partition,
                offset,
            }));
        }
    }
    measure(pages, reports, committed)
}

/// The facts for the rule of `cluster status` about groups that will lose records. The reports must cover the topics.
pub(super) fn unread(pages: &Pages, reports: &Reports, lags: &[GroupLag]) -> Vec<Unread> {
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
    lags.iter().filter_map(unread).collect()
}

pub(super) fn missing_coordinators(reports: &Reports) -> Vec<Missing> {
    let gaps = reports.uncovered(OFFSETS_TOPIC, |report| &report.group_shards);
    gaps.describe("Groups may be missing, because no coordinator responded for", reports)
}

/// The reported groups by id. While a coordinator moves, two brokers may report a group.
pub(super) fn reported(reports: &Reports) -> BTreeMap<&str, &GroupReport> {
    reports.reports.values().flat_map(|report| &report.groups).map(|(id, group)| (id.as_str(), group)).collect()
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

fn empty_row(id: &str, group: &GroupReport) -> GroupRow {
    GroupRow {
        group: id.to_owned(),
        group_type: group.group_type.clone(),
        state: group.state.clone(),
        age_seconds: Some(0.0),
        growth: group.growth,
        ..GroupRow::default()
    }
}

/// Lags and losses add up; the oldest age and the nearest deletion count.
fn add(row: &mut GroupRow, position: &Position) {
    row.unknown_partitions += usize::from(position.lag.is_none());
    row.lag = row.lag.saturating_add(position.lag.unwrap_or(0));
    row.lost = row.lost.saturating_add(position.lost.unwrap_or(0));
    row.age_seconds = row.age_seconds.zip(position.age_seconds).map(|(one, other)| one.max(other));
    row.kept_seconds = [row.kept_seconds, position.kept_seconds].into_iter().flatten().reduce(f64::min);
}

fn missing_lags<'a>(reports: &Reports, positions: impl Iterator<Item = &'a Position>) -> Vec<Missing> {
    let unknown = positions.filter(|position| position.lag.is_none());
    let unknown: BTreeSet<(&str, i32)> =
        unknown.map(|position| (position.topic.as_str(), position.partition)).collect();
    let mut gaps = Gaps::default();
    for (topic, partition) in unknown {
        reports.image.topic(topic).into_iter().for_each(|topic| gaps.add(topic, partition));
    }
    gaps.describe("The lag is unknown for", reports)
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
            group: Box::default(),
            topic: topic.as_str().into(),
            topic_id: Uuid::ZERO,
            partition: PartitionIndex(*index),
            offset: Offset(i64::MAX),
        }));
    }
    let ends = as_positions(reports, &measure(pages, reports, assigned)).into_iter();
    ends.map(|(_, position)| Position { committed: None, age_seconds: None, ..position }).collect()
}

fn measure(pages: &Pages, reports: &Reports, committed: Vec<Committed>) -> Vec<GroupLag> {
    if committed.is_empty() {
        return Vec::new();
    }
    let unreachable: Vec<_> = reports.unreachable().map(|(node, _)| node).collect();
    pages.broker.lag.report_without(committed, &unreachable).lags
}

fn as_positions(reports: &Reports, lags: &[GroupLag]) -> Vec<(String, Position)> {
    let mut rates = HashMap::<&str, f64>::new();
    for (topic, reported) in reports.reports.values().flat_map(|report| &report.topic_rates) {
        *rates.entry(topic).or_default() += reported.bytes_in;
    }
    let position = |lag: &GroupLag| {
        let partition = lag.partition?;
        // Brokers measure topics, so each partition is assumed to get an equal share.
        let partitions = reports.image.topic(&lag.topic)?.partition_count().max(1) as f64;
        let rate = rates.get(&*lag.topic).map_or(0.0, |rate| rate / partitions);
        let backlog = lag.backlog.unwrap_or_default();
        let until_full = backlog.margin_bytes.filter(|_| rate > 0.0).map(|bytes| bytes as f64 / rate);
        let position = Position {
            topic: lag.topic.to_string(),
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
        Some((lag.group.to_string(), position))
    };
    lags.iter().filter_map(position).collect()
}
