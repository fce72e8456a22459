//! The lag of the reported groups, from the partition leaders (`lag`), and each group's totals.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use stream_admin::problems::StuckPartition;
use stream_console::{GroupRow, Missing, OpenTransaction, Partial, Position};
use stream_coordinator::GroupType;
use stream_types::lag::Standstill;

use super::gather::{Gaps, Reports};
use super::{GroupReport, Viewer};
use crate::coordinators::shards::{Committed, OFFSETS_TOPIC, PAGE_OFFSETS};
use crate::features::lag::{GroupLag, Measurement};

/// A row for each group, by name, from reports with [`GroupScope::All`]. `inspect` sees the lags, a page at a time.
pub(crate) fn rows_of(viewer: &Viewer, reports: &Reports, mut inspect: impl FnMut(&[GroupLag])) -> Partial<GroupRow> {
    let mut rows: Vec<GroupRow> = reported(reports).into_iter().map(|(id, group)| empty_row(id, group)).collect();
    let (rates, mut unknown) = (rates(reports), BTreeSet::new());
    for lags in lags(viewer, reports) {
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

/// The lag at each reported offset, in pages of whole groups that are sorted by group and topic.
pub(crate) fn lags(viewer: &Viewer, reports: &Reports) -> impl Iterator<Item = Vec<GroupLag>> {
    let (mut groups, mut measurement) = (reported(reports).into_iter(), begin_measurement(viewer, reports));
    std::iter::from_fn(move || {
        let mut page = Vec::new();
        while page.len() < PAGE_OFFSETS
            && let Some((id, report)) = groups.next()
        {
            let group = Arc::<str>::from(id);
            let mut indexes = 0..;
            for (topic, offsets) in &report.committed {
                let topic = Arc::<str>::from(&**topic);
                page.extend(offsets.iter().zip(&mut indexes).map(|(&(topic_id, partition, offset), index)| {
                    Committed {
                        group: Arc::clone(&group),
                        topic: Arc::clone(&topic),
                        topic_id,
                        partition,
                        offset,
                        is_share: report.group_type == GroupType::Share.name(),
                        activity: report.activity_at(index),
                    }
                }));
            }
        }
        (!page.is_empty()).then(|| measurement.measure(page))
    })
}

pub(crate) fn missing_coordinators(reports: &Reports) -> Vec<Missing> {
    let gaps = reports.uncovered(OFFSETS_TOPIC, |report| &report.group_shards);
    gaps.describe("Groups may be missing, because no coordinator responded for", reports)
}

/// The reported groups by id. While a coordinator moves, two brokers may report a group.
pub(crate) fn reported(reports: &Reports) -> BTreeMap<&str, &GroupReport> {
    reports.reports.values().flat_map(|report| &report.groups).map(|(id, group)| (id.as_str(), group)).collect()
}

pub(crate) fn empty_row(id: &str, group: &GroupReport) -> GroupRow {
    GroupRow {
        group: id.to_owned(),
        group_type: group.group_type.clone(),
        state: group.state.clone(),
        is_lag_unknown: true,
        age_seconds: Some(0.0),
        growth: group.growth,
        ..GroupRow::default()
    }
}

/// Lags and losses add up; the oldest age, the nearest deletion and the longest standstill count.
pub(crate) fn add(row: &mut GroupRow, position: &Position) {
    row.is_lag_unknown = false;
    row.unknown_partitions += usize::from(position.lag.is_none());
    row.lag = row.lag.saturating_add(position.lag.unwrap_or(0));
    row.lost = row.lost.saturating_add(position.lost.unwrap_or(0));
    row.age_seconds = row.age_seconds.zip(position.age_seconds).map(|(one, other)| one.max(other));
    row.kept_seconds = [row.kept_seconds, position.kept_seconds].into_iter().flatten().reduce(f64::min);

    if position.have_commits_ceased {
        // The trend of the last minutes still has the commits from before, and those of the other partitions.
        row.growth = row.growth.map(|growth| growth.max(0.0));
        if position.standstill_seconds > row.standstill_seconds {
            row.standstill_seconds = position.standstill_seconds;
            row.is_standstill_lower_bound = position.is_standstill_lower_bound;
        }
    }

    if let Some(stuck) = &position.stuck {
        row.stuck_partitions += 1;
        if row.longest_stuck.as_ref().is_none_or(|longest| stuck.standstill_seconds > longest.standstill_seconds) {
            row.longest_stuck = Some(stuck.clone());
        }
    }
}

pub(crate) fn missing_lags<'a>(reports: &Reports, unknown: impl Iterator<Item = (&'a str, i32)>) -> Vec<Missing> {
    let mut gaps = Gaps::default();
    for (topic, partition) in unknown {
        reports.image.topic(topic).into_iter().for_each(|topic| gaps.add(topic, partition));
    }
    gaps.describe("The lag is unknown for", reports)
}

pub(crate) fn begin_measurement<'a>(viewer: &'a Viewer, reports: &Reports) -> Measurement<'a> {
    viewer.broker.lag.begin(reports.unreachable().map(|(node, _)| node).collect())
}

/// Bytes produced to each topic (per second).
fn rates(reports: &Reports) -> HashMap<&str, f64> {
    let mut rates = HashMap::new();
    for (topic, reported) in reports.reports.values().flat_map(|report| &report.topic_rates) {
        *rates.entry(topic.as_str()).or_default() += reported.bytes_in;
    }
    rates
}

pub(crate) fn positions(reports: &Reports, lags: &[GroupLag]) -> Vec<Position> {
    let rates = rates(reports);
    lags.iter().filter_map(|lag| position(reports, &rates, lag)).collect()
}

fn position(reports: &Reports, rates: &HashMap<&str, f64>, lag: &GroupLag) -> Option<Position> {
    // Brokers measure topics, so each partition is assumed to get an equal share.
    let partitions = reports.image.topic(&lag.topic)?.partition_count().max(1) as f64;
    let rate = rates.get(&*lag.topic).map_or(0.0, |rate| rate / partitions);
    let backlog = lag.backlog.unwrap_or_default();
    let partition = lag.partition?;
    let stuck = lag.standstill.zip(lag.stuck.clone());
    Some(Position {
        topic: lag.topic.to_string(),
        partition,
        committed: Some(lag.committed),
        end: lag.backlog.map(|known| known.high_watermark.get()),
        lag: lag.backlog.map(|known| known.lag),
        lost: backlog.lost,
        age_seconds: backlog.age_seconds,
        kept_seconds: backlog.kept_seconds(rate),
        standstill_seconds: lag.standstill.map(Standstill::seconds),
        is_standstill_lower_bound: lag.standstill.is_some_and(|standstill| standstill.is_lower_bound),
        have_commits_ceased: stuck.is_some()
            || lag.standstill.is_some_and(|it| it.have_commits_ceased(backlog.waited_seconds())),
        stuck: stuck
            .map(|(standstill, record)| Box::new(StuckPartition::new(&lag.topic, partition, standstill, *record))),
        open_transaction: backlog.open_transaction.map(|open| OpenTransaction {
            producer_id: open.producer_id,
            start_offset: open.start_offset.get(),
            age_seconds: open.age_seconds,
        }),
    })
}
