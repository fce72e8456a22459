//! Consumer groups that lose records, fall behind, or rebalance too often.

use std::cmp::Reverse;

use super::{NAMED_MAX, at, warning};
use crate::console::lag_trend::LagTrend;
use crate::console::model::{GroupRow, Overview, Problem};
use crate::console::parts::command::command;
use crate::console::parts::figure::{count, duration};

/// A group that falls behind is reported once its oldest unread record is this old (seconds).
const BEHIND_SECONDS: f64 = 120.0;
/// Unread records are reported once one part in this many is left of their retention time, as in `cluster status`.
const NEARLY_LOST: f64 = 4.0;
/// A deletion that is further away is not mentioned (seconds).
const MENTIONED_SECONDS: f64 = 365.0 * 86_400.0;

/// Groups that have lost records, then those that are about to.
pub(super) fn losing(overview: &Overview) -> Vec<Problem> {
    let mut lost: Vec<&GroupRow> = overview.symptoms.lagging.iter().filter(|group| group.lost > 0).collect();
    lost.sort_by_key(|group| Reverse(group.lost));
    let lost = lost.into_iter().take(NAMED_MAX).map(|group| {
        (
            group,
            format!(
                "Group {} has lost {} records: they were deleted before it read them.",
                group.group,
                count(group.lost)
            ),
        )
    });
    let soon = by_urgency(overview).into_iter().filter_map(|group| {
        let seconds = loses_in(group)?;
        let when = if seconds <= 0.0 {
            "any minute now".to_owned()
        } else {
            format!("at {}", at(overview.symptoms.now, seconds))
        };
        Some((
            group,
            format!(
                "Group {} will lose records {when}: retention reaches its lag of {}.",
                group.group,
                count(group.lag)
            ),
        ))
    });
    lost.chain(soon.take(NAMED_MAX)).map(|(group, what)| problem(overview, group, what)).collect()
}

pub(super) fn falling_behind(overview: &Overview) -> Vec<Problem> {
    // An unknown age is not a young one: recent records are in memory.
    let behind = by_urgency(overview).into_iter().filter(|group| {
        matches!(LagTrend::of(group), LagTrend::FallingBehind(_))
            && group.age_seconds.is_none_or(|age| age >= BEHIND_SECONDS)
            && loses_in(group).is_none()
    });
    let problems = behind.take(NAMED_MAX).map(|group| {
        let oldest = group.age_seconds.map(|age| format!(" ({})", duration(age))).unwrap_or_default();
        let kept = group.kept_seconds.filter(|kept| *kept < MENTIONED_SECONDS);
        let deletion = kept
            .map(|kept| format!(" Retention deletes the oldest unread record at {}.", at(overview.symptoms.now, kept)));
        let (name, trend, lag) = (&group.group, LagTrend::of(group).text(), count(group.lag));
        problem(
            overview,
            group,
            format!("Group {name} {trend}: its lag is {lag}{oldest}.{}", deletion.unwrap_or_default()),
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

/// The nearest deletion first, then the largest lag.
fn by_urgency(overview: &Overview) -> Vec<&GroupRow> {
    let mut groups: Vec<&GroupRow> = overview.symptoms.lagging.iter().filter(|group| group.lag > 0).collect();
    let kept = |group: &GroupRow| group.kept_seconds.unwrap_or(f64::MAX);
    groups.sort_by(|a, b| kept(a).total_cmp(&kept(b)).then(b.lag.cmp(&a.lag)));
    groups
}

/// The seconds until retention deletes an unread record, if that is soon and the group will not catch up first.
fn loses_in(group: &GroupRow) -> Option<f64> {
    let (kept, age) = (group.kept_seconds?, group.age_seconds.unwrap_or(0.0));
    let is_done_before = matches!(LagTrend::of(group), LagTrend::CatchingUp(seconds) if seconds < kept);
    (kept <= (kept.max(0.0) + age) / NEARLY_LOST && !is_done_before).then_some(kept)
}

fn problem(overview: &Overview, GroupRow { group, state, .. }: &GroupRow, what: String) -> Problem {
    let next = match state.as_str() {
        "Empty" => "It has no members. Start its consumers, or delete the group if it is unused. Its offsets:",
        _ => "Add consumers, or increase the topic's retention. Its offsets:",
    };
    warning(what, next, command(&overview.address, "groups describe", Some(group)), &["groups", group])
}
