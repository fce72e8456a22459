//! Consumer groups: what their coordinators report, and their lag from the partition leaders (`lag`).

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use stream_cli::Unread;
use stream_http::console::{Action, Group, GroupRow, Missing, OpenTransaction, Partial, Permissions, Position};
use stream_types::lag::GroupOffsets;
use stream_types::{Offset, PartitionIndex, Uuid};

use super::Pages;
use super::gather::{Gaps, Reports, gather};
use crate::coordinator::{Committed, OFFSETS_TOPIC, PAGE_OFFSETS};
use crate::lag::{GroupLag, Measurement, Retention};
use crate::reports::{GroupReport, GroupScope, Query};

/// Every group that the user may describe, by name.
pub(super) fn rows(pages: &Pages) -> Partial<GroupRow> {
    let reports = gather(pages, &Query { groups: Some(GroupScope::All), ..Query::default() });
    rows_of(pages, &reports, |_| {})
}

/// The same from reports with [`GroupScope::All`]. `inspect` sees the lags, a page at a time.
pub(super) fn rows_of(pages: &Pages, reports: &Reports, mut inspect: impl FnMut(&[GroupLag])) -> Partial<GroupRow> {
    let mut rows: Vec<GroupRow> = reported(reports).into_iter().map(|(id, group)| empty_row(id, group)).collect();
    let (rates, mut unknown) = (rates(reports), BTreeSet::new());
    for lags in lags(pages, reports) {
        inspect(&lags);
        for lags in lags.chunk_by(|one, next| one.group == next.group) {
            let Ok(index) = rows.binary_search_by(|row| row.group.as_str().cmp(&lags[0].group)) else { continue };
            rows[index].topics = lags.chunk_by(|one, next| one.topic == next.topic).count();
            for position in lags.iter().filter_map(|lag| position(reports, &rates, lag)) {
                add(&mut rows[index], &position);
                unknown.extend(position.lag.is_none().then_some((position.topic, position.partition)));
            }
        }
    }
    let unknown = unknown.iter().map(|(topic, partition)| (topic.as_str(), *partition));
    Partial { rows, missing: [missing_coordinators(reports), missing_lags(reports, unknown)].concat() }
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
    let topics: BTreeSet<&str> = positions.iter().map(|position| position.topic.as_str()).collect();
    let mut row = GroupRow { topics: topics.len(), ..empty_row(id, group) };
    positions.iter().for_each(|position| add(&mut row, position));
    positions.extend(uncommitted(pages, &reports, group, &positions));
    positions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let unknown = positions.iter().filter(|it| it.lag.is_none()).map(|it| (it.topic.as_str(), it.partition));
    Ok(Some(Group {
        row,
        assignor: group.assignor.clone(),
        members: group.members.clone(),
        missing: missing_lags(&reports, unknown),
        positions,
        may_reset: pages.allows(Action::ResetOffsets(id)),
        may_delete: pages.allows(Action::DeleteGroup(id)),
    }))
}

/// The lag at each reported offset, in pages of whole groups that are sorted by group and topic.
pub(super) fn lags(pages: &Pages, reports: &Reports) -> impl Iterator<Item = Vec<GroupLag>> {
    let (mut groups, mut measurement) = (reported(reports).into_iter(), begin_measurement(pages, reports));
    std::iter::from_fn(move || {
        let mut page = Vec::new();
        while page.len() < PAGE_OFFSETS
            && let Some((id, report)) = groups.next()
        {
            let group = Arc::<str>::from(id);
            for (topic, offsets) in &report.committed {
                let topic = Arc::<str>::from(&**topic);
                page.extend(offsets.iter().map(|&(topic_id, partition, offset)| Committed {
                    group: Arc::clone(&group),
                    topic: Arc::clone(&topic),
                    topic_id,
                    partition,
                    offset,
                }));
            }
        }
        (!page.is_empty()).then(|| measurement.measure(page))
    })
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

fn missing_lags<'a>(reports: &Reports, unknown: impl Iterator<Item = (&'a str, i32)>) -> Vec<Missing> {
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
            group: Arc::default(),
            topic: topic.as_str().into(),
            topic_id: Uuid::ZERO,
            partition: PartitionIndex(*index),
            offset: Offset(i64::MAX),
        }));
    }
    let ends = self::positions(reports, &begin_measurement(pages, reports).measure(assigned)).into_iter();
    ends.map(|position| Position { committed: None, age_seconds: None, ..position }).collect()
}

fn begin_measurement<'a>(pages: &'a Pages, reports: &Reports) -> Measurement<'a> {
    pages.broker.lag.begin(reports.unreachable().map(|(node, _)| node).collect())
}

/// Bytes produced to each topic (per second).
fn rates(reports: &Reports) -> HashMap<&str, f64> {
    let mut rates = HashMap::new();
    for (topic, reported) in reports.reports.values().flat_map(|report| &report.topic_rates) {
        *rates.entry(topic.as_str()).or_default() += reported.bytes_in;
    }
    rates
}

fn positions(reports: &Reports, lags: &[GroupLag]) -> Vec<Position> {
    let rates = rates(reports);
    lags.iter().filter_map(|lag| position(reports, &rates, lag)).collect()
}

fn position(reports: &Reports, rates: &HashMap<&str, f64>, lag: &GroupLag) -> Option<Position> {
    // Brokers measure topics, so each partition is assumed to get an equal share.
    let partitions = reports.image.topic(&lag.topic)?.partition_count().max(1) as f64;
    let rate = rates.get(&*lag.topic).map_or(0.0, |rate| rate / partitions);
    let backlog = lag.backlog.unwrap_or_default();
    Some(Position {
        topic: lag.topic.to_string(),
        partition: lag.partition?,
        committed: Some(lag.committed),
        end: lag.backlog.map(|known| known.high_watermark.get()),
        lag: lag.backlog.map(|known| known.lag),
        lost: backlog.lost,
        age_seconds: backlog.age_seconds,
        kept_seconds: backlog.kept_seconds(rate),
        open_transaction: backlog.open_transaction.map(|open| OpenTransaction {
            producer_id: open.producer_id,
            start_offset: open.start_offset.get(),
            age_seconds: open.age_seconds,
        }),
    })
}
