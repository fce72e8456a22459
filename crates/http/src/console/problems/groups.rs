//! Consumer groups that lose records, fall behind, or rebalance too often.

use std::cmp::{Ordering, Reverse};
use std::collections::{HashMap, HashSet};

use stream_types::lag::LagTrend;

use super::{NAMED_MAX, at, sentence, warning};
use crate::console::groups::{trend, trend_text};
use crate::console::model::{Cause, GroupRow, Overview, Problem};
use crate::console::parts::command::command;
use crate::console::parts::figure::{count, duration};

/// The kind of [`Cause`] that [`losing`] reports.
pub(super) const ABOUT_TO_LOSE: &str = "group-about-to-lose-records";
/// A group that falls behind is reported once its oldest unread record is this old (seconds).
const BEHIND_SECONDS: f64 = 120.0;
/// A deletion that is further away is not mentioned (seconds).
const MENTIONED_SECONDS: f64 = 365.0 * 86_400.0;

/// Groups that have lost records, then those that `cluster status` finds about to.
pub(super) fn losing(overview: &Overview) -> Vec<Problem> {
    let mut lost: Vec<&GroupRow> = overview.symptoms.lagging.iter().filter(|group| group.lost > 0).collect();
    lost.sort_by_key(|group| Reverse(group.lost));
    let lost = lost.into_iter().take(NAMED_MAX).map(|group| {
        let (name, records) = (&group.group, count(group.lost));
        problem(
            overview,
            group,
            format!("Group {name} has lost {records} records: they were deleted before it read them."),
        )
    });
    let rows: HashMap<&str, &GroupRow> =
        overview.symptoms.lagging.iter().map(|row| (row.group.as_str(), row)).collect();
    let mut soon: Vec<(&Cause, GroupRow)> = Vec::new();
    for cause in about_to_lose(overview) {
        let unlisted = || GroupRow { group: cause.name.clone(), ..GroupRow::default() };
        soon.push((cause, rows.get(cause.name.as_str()).map_or_else(unlisted, |row| GroupRow::clone(row))));
    }
    soon.sort_by(|(_, a), (_, b)| by_urgency(a, b));
    let soon = soon.iter().take(NAMED_MAX);
    let soon = soon
        .map(|(cause, group)| problem(overview, group, sentence(&cause.message) + deletion(overview, group).as_str()));
    lost.chain(soon).collect()
}

pub(super) fn falling_behind(overview: &Overview) -> Vec<Problem> {
    let losing: HashSet<&str> = about_to_lose(overview).map(|cause| cause.name.as_str()).collect();
    // An unknown age is not a young one: recent records are in memory.
    let behind = overview.symptoms.lagging.iter().filter(|group| {
        matches!(trend(group), LagTrend::FallingBehind(_))
            && group.age_seconds.is_none_or(|age| age >= BEHIND_SECONDS)
            && !losing.contains(group.group.as_str())
    });
    let mut behind: Vec<&GroupRow> = behind.collect();
    behind.sort_by(|a, b| by_urgency(a, b));
    let problems = behind.into_iter().take(NAMED_MAX).map(|group| {
        let oldest = group.age_seconds.map(|age| format!(" ({})", duration(age))).unwrap_or_default();
        let (name, trend, lag) = (&group.group, trend_text(group), count(group.lag));
        problem(
            overview,
            group,
            format!("Group {name} {trend}: its lag is {lag}{oldest}.{}", deletion(overview, group)),
        )
    });
    problems.collect()
}

pub(super) fn frequent_rebalances(overview: &Overview) -> Vec<Problem> {
    let problems = overview.symptoms.frequent_rebalances.iter().take(NAMED_MAX).map(|(group, times)| {
        let what = format!("Group {group} rebalances frequently: {times} times in the last 5 minutes.");
        let next = "Usually a consumer exceeds max.poll.interval.ms, or keeps restarting. The group's members:";
        warning(what, next, command(&overview.address, "groups describe --members", Some(group)), &["groups", group])
    });
    problems.collect()
}

fn about_to_lose(overview: &Overview) -> impl Iterator<Item = &Cause> {
    overview.symptoms.causes.iter().filter(|cause| cause.kind == ABOUT_TO_LOSE)
}

/// The nearest deletion first, then the largest lag.
fn by_urgency(a: &GroupRow, b: &GroupRow) -> Ordering {
    let kept = |group: &GroupRow| group.kept_seconds.unwrap_or(f64::MAX);
    kept(a).total_cmp(&kept(b)).then(b.lag.cmp(&a.lag))
}

/// A further sentence about when unread records are deleted, if that is known.
fn deletion(overview: &Overview, group: &GroupRow) -> String {
    match group.kept_seconds.filter(|kept| *kept < MENTIONED_SECONDS) {
        Some(kept) if kept <= 0.0 => " Retention may delete unread records at any minute.".to_owned(),
        Some(kept) => format!(" Retention deletes the oldest unread record at {}.", at(overview.symptoms.now, kept)),
        None => String::new(),
    }
}

fn problem(overview: &Overview, GroupRow { group, state, .. }: &GroupRow, what: String) -> Problem {
    let next = match state.as_str() {
        "Empty" => "It has no members. Start its consumers, or delete the group if it is unused. Its offsets:",
        _ => "Add consumers, or increase the topic's retention. Its offsets:",
    };
    warning(what, next, command(&overview.address, "groups describe", Some(group)), &["groups", group])
}
