//! `groups describe`: offsets, lag and members.

use std::collections::BTreeMap;

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::{Value, json};
use stream_client::{Client, DescribedGroup, GroupMember};
use stream_types::ErrorCode;
use stream_types::lag::Standstill;
use tokio::time::Instant;

use super::blocked::Blockers;
use super::progress::{PartitionRow, confirm_lag, confirm_losses, name_stuck_members, read_partitions, total_lag};
use super::speed::Speed;
use super::{in_flight, names, standstill};
use crate::completions;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::holds::Holds;
use crate::output::{Rows, cell, escaped, print};
use crate::watch::{WatchArguments, watch};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream groups describe billing
  hanzo-stream groups describe 'billing*'
  hanzo-stream groups describe billing --members
  hanzo-stream groups describe billing --watch
      also the consume rate and the time to catch up";

/// Arguments of `groups describe`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DescribeArguments {
    /// The groups' ids; '*' matches any characters and '?' one, unless a group has exactly this id
    #[arg(required = true, add = ArgValueCandidates::new(completions::groups))]
    groups: Vec<String>,
    /// Show members instead of offsets
    #[arg(long)]
    members: bool,
    #[command(flatten)]
    watch: WatchArguments,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: DescribeArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let mut speeds = BTreeMap::new();
    match arguments.watch.watch {
        None => print(&look(&client, &arguments, &mut speeds).await?),
        Some(pause) => {
            let is_json = arguments.connection.is_json();
            watch(pause, is_json, async || look(&client, &arguments, &mut speeds).await).await
        }
    }
}

/// The groups as they are now; with their speeds, if they are watched.
async fn look(
    client: &Client,
    arguments: &DescribeArguments,
    speeds: &mut BTreeMap<String, Speed>,
) -> Result<String, CliError> {
    let mut objects = Vec::new();
    let mut texts = Vec::new();
    let is_watched = arguments.watch.watch.is_some();
    let groups = names::expand(client, &arguments.groups).await?;
    speeds.retain(|group, _| groups.contains(group));
    for group in &groups {
        let tried = || format!("describing group '{group}'");
        let described = client.describe_any_group(group).await;
        if described.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::GroupIdNotFound)) {
            if !arguments.groups.contains(group) {
                // It was deleted after a pattern had matched it.
                continue;
            }
            eprint!("{}", Holds::of_group(client, group).await.lines("note: "));
        }
        let described = described.tried(tried)?;
        let mut rows = read_partitions(client, &described).await.tried(tried)?;
        confirm_losses(client, &described, &mut rows).await;
        confirm_lag(client, &described, &mut rows).await;
        let blockers = Blockers::find(client, &described, &rows).await;
        let in_flight = in_flight::find(client, &described).await;
        name_stuck_members(&described, &in_flight, &mut rows);
        let holds = Holds::of(client.group_holds(group, described.coordinator).await);
        let pace = is_watched.then(|| speeds.entry(group.clone()).or_default().note(Instant::now(), &rows));
        if arguments.connection.is_json() {
            let mut object = as_json(&described, &rows);
            blockers.add_to(&mut object);
            holds.add_to(&mut object);
            if let Some(pace) = pace {
                pace.add_to(&mut object);
            }
            object["in_flight"] = json!(in_flight);
            objects.push(object);
            continue;
        }
        let pace = pace.map(|pace| format!("{}\n", pace.text())).unwrap_or_default();
        let table = match arguments.members {
            true if described.is_streams() => thread_rows(&described).render_or("no members"),
            true => member_rows(&described).render_or("no members"),
            false => offset_rows(&described, &rows).render_or("no committed offsets"),
        };
        let table = table + &in_flight::table(&in_flight);
        let summary = escaped(&summary(&described, &rows));
        let statuses: String = described.statuses.iter().map(|status| format!("{}\n", escaped(status))).collect();
        texts.push(format!(
            "{summary}\n{statuses}{pace}{table}{}{}{}{}",
            offline(&rows),
            standstill::stuck_lines(group, &rows),
            blockers.lines(),
            holds.lines("")
        ));
    }
    Ok(match (arguments.connection.is_json(), !is_watched) {
        (true, true) => format!("{:#}\n", Value::from(objects)),
        (true, false) => format!("{}\n", Value::from(objects)),
        (false, _) => texts.join("\n"),
    })
}

fn summary(group: &DescribedGroup, rows: &[PartitionRow]) -> String {
    let assignor = if group.assignor.is_empty() { String::new() } else { format!(", assignor {}", group.assignor) };
    let lost: u64 = rows.iter().filter_map(PartitionRow::lost).sum();
    let lost = if lost == 0 { String::new() } else { format!(", {lost} records deleted before they were read") };
    format!(
        "{}  {}, members {}, lag {}, coordinator {}{assignor}{lost}",
        group.group_id,
        group.state,
        group.members.len(),
        lag_text(rows),
        group.coordinator
    )
}

/// Without a committed offset, nothing tells how far a consumer has come.
fn lag_text(rows: &[PartitionRow]) -> String {
    if has_no_commits(rows) {
        return "unknown".to_owned();
    }

    let mut total = total_lag(rows);
    // Consumers commit nothing in a partition without records, and have nothing to read there.
    total.unknown_partitions += rows.iter().filter(|row| row.committed.is_none() && row.start < row.end).count();
    total.text(|lag| lag.to_string())
}

fn has_no_commits(rows: &[PartitionRow]) -> bool {
    rows.iter().all(|row| row.committed.is_none())
}

/// A line for each partition of which start and end are not known.
fn offline(rows: &[PartitionRow]) -> String {
    let line = |row: &PartitionRow| {
        let reason = row.offline.as_ref()?;
        Some(format!("partition {}-{} is offline: {reason}\n", escaped(&row.topic), row.partition))
    };
    rows.iter().filter_map(line).collect()
}

fn offset_rows(group: &DescribedGroup, rows: &[PartitionRow]) -> Rows {
    if group.is_share() {
        return share_rows(group, rows);
    }
    standstill::table(&["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER", "HOST"], rows, |row| {
        let member = row.member.and_then(|index| group.members.get(index));
        let (id, host) = member.map(|member| (&member.member_id, &member.host)).unzip();
        offset_cells(row).chain([cell(id), cell(host)]).collect()
    })
}

/// Several members share a partition.
fn share_rows(group: &DescribedGroup, rows: &[PartitionRow]) -> Rows {
    let mut members: BTreeMap<(&str, i32), usize> = BTreeMap::new();
    for (topic, partition) in group.members.iter().flat_map(|member| &member.assignment) {
        *members.entry((topic, *partition)).or_default() += 1;
    }
    standstill::table(&["TOPIC", "PARTITION", "START", "END", "LAG", "MEMBERS"], rows, |row| {
        let members = members.get(&(&row.topic, row.partition)).unwrap_or(&0).to_string();
        offset_cells(row).chain([members]).collect()
    })
}

fn offset_cells(row: &PartitionRow) -> impl Iterator<Item = String> {
    [row.topic.clone(), row.partition.to_string(), cell(row.committed), cell(row.end), cell(row.lag())].into_iter()
}

fn member_rows(group: &DescribedGroup) -> Rows {
    let is_consumer_group = group.group_epoch.is_some() && !group.is_share();
    let mut table = match is_consumer_group {
        true => Rows::new(&["MEMBER", "INSTANCE", "CLIENT", "HOST", "ASSIGNED", "TARGET", "EPOCH", "PROTOCOL"]),
        false => Rows::new(&["MEMBER", "INSTANCE", "CLIENT", "HOST", "ASSIGNED"]),
    };
    for member in &group.members {
        let mut row = vec![
            member.member_id.clone(),
            cell(member.instance_id.as_deref()),
            member.client_id.clone(),
            member.host.clone(),
            assigned(&member.assignment),
        ];
        if is_consumer_group {
            row.extend([assigned(&member.target_assignment), cell(member.epoch), cell(protocol(member))]);
        }
        table.push(row);
    }
    table
}

/// The members of a streams group.
fn thread_rows(group: &DescribedGroup) -> Rows {
    let mut table = Rows::new(&["MEMBER", "INSTANCE", "PROCESS", "HOST", "ACTIVE", "STANDBY", "EPOCH"]);
    let listed = |tasks: &[String]| cell((!tasks.is_empty()).then(|| tasks.join(" ")));
    for member in &group.members {
        let Some(tasks) = &member.tasks else { continue };
        table.push(vec![
            member.member_id.clone(),
            cell(member.instance_id.as_deref()),
            tasks.process_id.clone(),
            member.host.clone(),
            listed(&tasks.active),
            listed(&tasks.standby),
            cell(member.epoch),
        ]);
    }
    table
}

/// Which protocol a member of a consumer group uses.
fn protocol(member: &GroupMember) -> Option<&'static str> {
    member.upgraded.map(|is_upgraded| if is_upgraded { "consumer" } else { "classic" })
}

/// `orders:0,1 payments:3`.
fn assigned(partitions: &[(String, i32)]) -> String {
    let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        by_topic.entry(topic).or_default().push(*partition);
    }
    let topics: Vec<String> =
        by_topic.into_iter().map(|(topic, list)| format!("{topic}:{}", crate::output::list(&list))).collect();
    if topics.is_empty() { "-".to_owned() } else { topics.join(" ") }
}

pub(crate) fn as_json(group: &DescribedGroup, rows: &[PartitionRow]) -> Value {
    let partition = |row: &PartitionRow| {
        json!({
            "topic": row.topic,
            "partition": row.partition,
            "committed_offset": row.committed,
            "start_offset": row.start,
            "end_offset": row.end,
            "lag": row.lag(),
            "lost": row.lost(),
            "standstill_seconds": row.standstill.map(Standstill::seconds),
            "is_standstill_lower_bound": row.standstill.is_some_and(|standstill| standstill.is_lower_bound),
            "stuck": standstill::stuck_json(&group.group_id, row),
            "error": row.offline,
            "member": row.member.and_then(|index| group.members.get(index)).map(|member| &member.member_id),
        })
    };
    let assignment = |partitions: &[(String, i32)]| -> Vec<Value> {
        partitions.iter().map(|(topic, partition)| json!({"topic": topic, "partition": partition})).collect()
    };
    let member = |member: &GroupMember| {
        let mut object = json!({
            "member": member.member_id,
            "instance": member.instance_id,
            "client": member.client_id,
            "host": member.host,
            "assignment": assignment(&member.assignment),
            "target_assignment": assignment(&member.target_assignment),
            "epoch": member.epoch,
            "protocol": protocol(member),
        });
        if let Some(tasks) = &member.tasks {
            object["tasks"] = json!({"process_id": tasks.process_id, "active": tasks.active, "standby": tasks.standby});
        }
        object
    };
    json!({
        "group": group.group_id,
        "type": if group.group_epoch.is_some() { group.protocol_type.as_str() } else { "classic" },
        "epoch": group.group_epoch,
        "state": group.state,
        "statuses": group.statuses,
        "protocol": group.protocol_type,
        "assignor": group.assignor,
        "coordinator": group.coordinator,
        "lag": total_lag(rows).value(),
        "is_lag_unknown": has_no_commits(rows) || total_lag(rows).value().is_none(),
        "partitions": rows.iter().map(partition).collect::<Vec<_>>(),
        "members": group.members.iter().map(member).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group() -> (DescribedGroup, Vec<PartitionRow>) {
        let member = GroupMember {
            member_id: "m-1".into(),
            instance_id: None,
            client_id: "c".into(),
            host: "/127.0.0.1".into(),
            assignment: vec![("orders".into(), 0), ("orders".into(), 1)],
            ..GroupMember::default()
        };
        let group = DescribedGroup {
            group_id: "billing".into(),
            state: "Stable".into(),
            protocol_type: "consumer".into(),
            assignor: "range".into(),
            coordinator: 1,
            members: vec![member],
            ..DescribedGroup::default()
        };
        let row = |partition, committed, end: Option<i64>, member| PartitionRow {
            topic: "orders".into(),
            partition,
            committed,
            start: end.map(|_| 0),
            end,
            member,
            offline: end.is_none().then(|| "LEADER_NOT_AVAILABLE".into()),
            ..PartitionRow::default()
        };
        (group, vec![row(0, Some(3), Some(10), Some(0)), row(1, None, Some(4), Some(0)), row(2, Some(9), None, None)])
    }

    #[test]
    fn lag_is_told_where_it_is_known() {
        let (group, rows) = group();
        assert_eq!(total_lag(&rows).value(), Some(7));
        let text = offset_rows(&group, &rows).render();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "TOPIC   PARTITION  COMMITTED  END  LAG  MEMBER  HOST");
        assert_eq!(lines[1], "orders          0          3   10    7  m-1     /127.0.0.1");
        assert_eq!(lines[2], "orders          1          -    4    -  m-1     /127.0.0.1");
        assert_eq!(offline(&rows), "partition orders-2 is offline: LEADER_NOT_AVAILABLE\n");
        let json = as_json(&group, &rows);
        assert_eq!(json["lag"], 7);
        assert_eq!(json["partitions"][1]["committed_offset"], Value::Null);
        assert_eq!(json["members"][0]["assignment"][1]["partition"], 1);
    }

    #[test]
    fn the_lag_is_unknown_without_a_commit() {
        let (group, rows) = group();
        assert_eq!(
            [&rows[..1], &rows[..2], &rows[1..2], &rows[..0]].map(lag_text),
            ["7", "at least 7", "unknown", "unknown"]
        );

        let json = as_json(&group, &rows[1..2]);
        assert_eq!((&json["lag"], &json["is_lag_unknown"]), (&json!(0), &json!(true)));
        assert_eq!(as_json(&group, &rows[..1])["is_lag_unknown"], false);
    }

    #[test]
    fn assignments_are_grouped_by_topic() {
        let (group, _) = group();
        assert_eq!(assigned(&group.members[0].assignment), "orders:0,1");
    }
}
