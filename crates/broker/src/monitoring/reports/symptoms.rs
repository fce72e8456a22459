//! The facts behind the warnings of the console and of `cluster status`, from the reports of all brokers.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use stream_admin::dead_letters::REPLAY_GROUP;
use stream_admin::problems::{Disk, InvalidTopic, LaggingGroup, Rejection, Symptoms, TokensSeen};
use stream_console::{DirState, GroupRow};
use stream_security::Principal;

use super::gather::{Reports, gather, gather_from};
use super::group_rows::{reported, rows_of};
use super::{GroupScope, Query, TopicScope, Viewer};

/// Stuck groups whose members are looked up.
const MEMBER_LOOKUPS_MAX: usize = 100;

/// What [`of`] needs.
pub(crate) fn query() -> Query {
    Query { topics: Some(TopicScope::All), groups: Some(GroupScope::All), status: true, ..Query::default() }
}

/// For `cluster status`. Blocks: not for tasks.
pub(crate) fn collect(viewer: &Viewer) -> Symptoms {
    let reports = gather(viewer, &query());
    of(viewer, &reports, rows_of(viewer, &reports, |_| {}).rows)
}

/// For `cluster check`. Blocks: not for tasks.
pub(crate) fn collect_checklists(viewer: &Viewer) -> Symptoms {
    let reports = gather(viewer, &Query { checklist: true, ..Query::default() });
    let checklists = reports.image.brokers().map(|broker| {
        let checklist = match (reports.reports.get(&broker.id), reports.failures.get(&broker.id)) {
            (Some(report), _) => Ok(report.checklist.clone()),
            (None, Some(error)) => Err(format!("no report: {error}")),
            (None, None) => Err("it is fenced: down, or cut off from the controller".to_owned()),
        };
        (broker.id.get(), checklist)
    });
    Symptoms { checklists: checklists.collect(), ..Symptoms::default() }
}

/// Blocks: not for tasks.
pub(crate) fn of(viewer: &Viewer, reports: &Reports, mut groups: Vec<GroupRow>) -> Symptoms {
    groups.retain(|group| group.lost > 0 || (group.lag > 0 && group.group != REPLAY_GROUP));
    name_stuck_members(viewer, reports, &mut groups);
    let rebalancing = reported(reports).into_iter();
    let mut symptoms = Symptoms {
        now: viewer.broker.clock.wall().0,
        lagging: groups.into_iter().map(lagging).collect(),
        frequent_rebalances: rebalancing.filter_map(|(id, group)| Some((id.to_owned(), group.rebalances?))).collect(),
        tokens: tokens(reports).unwrap_or_default(),
        ..Symptoms::default()
    };
    let (mut invalid, mut refusals) = (BTreeMap::<&str, InvalidTopic>::new(), Vec::new());
    for (node, report) in &reports.reports {
        let (broker, status) = (node.get(), &report.status);
        for (topic, records) in &report.invalid_records {
            let sum =
                invalid.entry(topic).or_insert_with(|| InvalidTopic { topic: topic.clone(), total: 0, recent: 0 });
            sum.total += records.count;
            sum.recent += records.recent;
        }
        let online = status.log_dirs.iter().filter(|dir| dir.state == DirState::Online);
        symptoms.disks.extend(online.map(|dir| Disk {
            broker,
            path: dir.path.clone(),
            total_bytes: dir.total_bytes,
            free_bytes: dir.free_bytes,
        }));
        symptoms.filling.extend(status.filling.iter().map(|(path, seconds)| (broker, path.clone(), *seconds)));
        symptoms.filling_causes.extend(status.filling_causes.iter().cloned());
        symptoms.notes.extend(status.notes.iter().cloned());
        symptoms.certificates.extend(status.certificates.iter().cloned());
        refusals.extend(status.refusals.iter().map(|refusal| (broker, refusal.clone())));
    }
    symptoms.invalid = invalid.into_values().collect();
    symptoms.invalid.sort_by_key(|topic| Reverse((topic.recent, topic.total)));
    refusals.sort_by_key(|(_, refusal)| Reverse(refusal.at));
    let rejections = refusals.into_iter().map(|(broker, it)| Rejection {
        broker,
        address: it.address,
        kind: it.kind,
        reason: it.why,
    });
    Symptoms { rejections: rejections.collect(), ..symptoms }
}

/// A second query, because the members of all groups would be too much, and only the lag tells which groups are stuck.
fn name_stuck_members(viewer: &Viewer, reports: &Reports, groups: &mut [GroupRow]) {
    let stuck = groups.iter().filter(|group| group.longest_stuck.is_some());
    let members_of: Vec<String> = stuck.take(MEMBER_LOOKUPS_MAX).map(|group| group.group.clone()).collect();
    if members_of.is_empty() {
        return;
    }

    // A broker that has just failed to report would make the page wait a second time.
    let has_reported = |node| reports.reports.contains_key(&node);
    let gathered = gather_from(viewer, &Query { members_of, ..Query::default() }, has_reported);
    let described = reported(&gathered);
    for group in groups {
        if let (Some(stuck), Some(report)) = (&mut group.longest_stuck, described.get(group.group.as_str())) {
            let in_flight = gathered.reports.values().filter_map(|leader| leader.in_flight_by_group.get(&group.group));
            report.name_member(stuck, in_flight.flatten());
        }
    }
}

/// None without `Group:` ACLs, and unless every broker reports its tokens: a silent one may have seen the groups claim.
fn tokens(reports: &Reports) -> Option<Vec<TokensSeen>> {
    let mut acls = reports.image.security().acls.values();
    if !reports.failures.is_empty() || acls.all(|acl| Principal::group_name(&acl.principal).is_none()) {
        return None;
    }
    reports.reports.values().map(|report| report.status.tokens.clone()).collect()
}

fn lagging(row: GroupRow) -> LaggingGroup {
    LaggingGroup {
        group: row.group,
        is_empty: row.state == "Empty",
        lag: row.lag,
        unknown_partitions: row.unknown_partitions,
        lost: row.lost,
        age_seconds: row.age_seconds,
        kept_seconds: row.kept_seconds,
        growth: row.growth,
        stuck_partitions: row.stuck_partitions,
        stuck: row.longest_stuck,
    }
}
