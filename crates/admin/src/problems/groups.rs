//! Consumer groups that lose records, are stuck, fall behind, or rebalance too often.

use std::cmp::{Ordering, Reverse};
use std::collections::{HashMap, HashSet};

use stream_types::ProblemKind;
use stream_types::lag::{LagTrend, TotalLag};

use super::problem::Problem;
use super::rank::at;
use super::symptoms::{LaggingGroup, Symptoms};
use crate::figure::{count, duration};
use crate::text::partitions;

/// A group that falls behind is reported once its oldest unread record is this old (seconds).
const BEHIND_SECONDS: f64 = 120.0;
/// A deletion that is further away is not mentioned (seconds).
const MENTIONED_SECONDS: f64 = 365.0 * 86_400.0;

pub(super) fn lost_records(symptoms: &Symptoms) -> impl Iterator<Item = Problem> {
    let mut lost: Vec<&LaggingGroup> = symptoms.lagging.iter().filter(|group| group.lost > 0).collect();
    lost.sort_by_key(|group| Reverse(group.lost));
    lost.into_iter().map(|LaggingGroup { group, lost, .. }| {
        let message = format!("group {group} has lost {} records: they were deleted before it read them", count(*lost));
        Problem::new(ProblemKind::GroupLostRecords, group, message)
    })
}

/// Orders the groups that are about to lose records by when they will, and says when.
pub(super) fn by_deletion(symptoms: &Symptoms, mut problems: Vec<Problem>) -> Vec<Problem> {
    let groups: HashMap<&str, &LaggingGroup> =
        symptoms.lagging.iter().map(|group| (group.group.as_str(), group)).collect();
    let unlisted = LaggingGroup::default();
    let group = |problem: &Problem| groups.get(problem.name.as_str()).copied().unwrap_or(&unlisted);
    problems.sort_by(|a, b| by_urgency(group(a), group(b)));
    for problem in &mut problems {
        problem.effects.extend(deletion(symptoms, group(problem)));
    }
    problems
}

/// One warning for each group, so that a hung member with many partitions hides no other group.
pub(super) fn stuck(symptoms: &Symptoms) -> Vec<Problem> {
    let mut groups: Vec<&LaggingGroup> = symptoms.lagging.iter().filter(|group| group.stuck.is_some()).collect();
    groups.sort_by(|a, b| by_urgency(a, b));

    let mut problems = Vec::new();
    for group in groups {
        let Some(stuck) = &group.stuck else { continue };
        let name = &group.group;
        let mut problem = Problem::new(ProblemKind::GroupStuck, name, format!("group {name} {}", stuck.text()));
        if group.stuck_partitions > 1 {
            problem.effects.push(format!("it is stuck in {}", partitions(group.stuck_partitions)));
        }
        problem.effects.extend(deletion(symptoms, group));
        problem.advice = stuck.advice(name);
        problems.push(problem);
    }
    problems
}

/// Without the groups that are stuck: more consumers would not help those.
pub(super) fn falling_behind(symptoms: &Symptoms, about_to_lose: &[Problem]) -> Vec<Problem> {
    let losing: HashSet<&str> = about_to_lose.iter().map(|problem| problem.name.as_str()).collect();
    let behind = symptoms.lagging.iter().filter_map(|group| {
        let total = TotalLag { known: group.lag, unknown_partitions: group.unknown_partitions };
        let LagTrend::FallingBehind(growth) = total.trend(group.age_seconds, group.growth) else { return None };
        // An unknown age is not a young one: recent records are in memory.
        let is_old = group.age_seconds.is_none_or(|age| age >= BEHIND_SECONDS);
        (is_old && group.stuck.is_none() && !losing.contains(group.group.as_str())).then_some((group, growth))
    });
    let mut behind: Vec<(&LaggingGroup, f64)> = behind.collect();
    behind.sort_by(|(a, _), (b, _)| by_urgency(a, b));
    let problems = behind.into_iter().map(|(group, growth)| {
        let oldest = group.age_seconds.map(|age| format!(" ({})", duration(age))).unwrap_or_default();
        let (name, rate, lag) = (&group.group, count((growth * 60.0).ceil() as u64), count(group.lag));
        let message = format!("group {name} is falling behind by {rate} records a minute: its lag is {lag}{oldest}");
        Problem {
            effects: Vec::from_iter(deletion(symptoms, group)),
            ..Problem::new(ProblemKind::GroupFallingBehind, name, message)
        }
    });
    problems.collect()
}

pub(super) fn frequent_rebalances(symptoms: &Symptoms) -> impl Iterator<Item = Problem> {
    symptoms.frequent_rebalances.iter().map(|(group, times)| {
        let message = format!("group {group} rebalances frequently: {times} times in the last 5 minutes");
        Problem::new(ProblemKind::GroupRebalancing, group, message)
    })
}

/// The nearest deletion first, then the largest lag.
fn by_urgency(a: &LaggingGroup, b: &LaggingGroup) -> Ordering {
    let kept = |group: &LaggingGroup| group.kept_seconds.unwrap_or(f64::MAX);
    kept(a).total_cmp(&kept(b)).then(b.lag.cmp(&a.lag))
}

/// When unread records are deleted, if that is known.
fn deletion(symptoms: &Symptoms, group: &LaggingGroup) -> Option<String> {
    Some(match group.kept_seconds.filter(|kept| *kept < MENTIONED_SECONDS)? {
        ..=0.0 => "retention may delete unread records at any minute".to_owned(),
        kept => format!("retention deletes the oldest unread record at {}", at(symptoms.now, kept)),
    })
}
