//! `kafka-share-groups`, which has the options of `kafka-consumer-groups` and tables of its own.

use clap::Args;
use stream_client::{Client, ClientError, DescribedGroup, ListedGroup};
use stream_types::ErrorCode;

use super::{ConsumerGroups, KafkaTool, ToolError, java, list, members, or_dash, reset, usage, width};
use crate::output::print_raw;

const STATES: [&str; 3] = ["Stable", "Dead", "Empty"];

/// Arguments of `kafka-share-groups`.
#[derive(Debug, Args)]
#[command(mut_arg("type", |option| option.hide(true)), mut_arg("validate_regex", |option| option.hide(true)))]
pub(in crate::kafka_tools) struct ShareGroups {
    #[command(flatten)]
    arguments: ConsumerGroups,
}

/// A heading, its least width, and whether the column is shown.
type Column = (&'static str, usize, bool);

impl KafkaTool for ShareGroups {
    const ABOUT: &'static str = "List, describe, reset and delete share groups";

    async fn run(self) -> Result<(), ToolError> {
        let arguments = ConsumerGroups { is_share: true, ..self.arguments };
        if arguments.r#type.is_some() || arguments.validate_regex.is_some() {
            return usage("Options [type] and [validate-regex] are only for kafka-consumer-groups");
        }
        arguments.check()?;
        super::exit_as_kafka("share", act(&arguments.client()?, &arguments).await)
    }
}

pub(super) async fn share_groups(client: &Client) -> Result<Vec<ListedGroup>, ToolError> {
    Ok(client.list_groups().await?.into_iter().filter(ListedGroup::is_share).collect())
}

async fn act(client: &Client, arguments: &ConsumerGroups) -> Result<(), ToolError> {
    if arguments.list {
        return list_groups(client, arguments.state.as_deref()).await;
    }
    let groups = arguments.groups(client).await?;
    if arguments.delete {
        return delete_groups(client, &groups).await;
    }
    if arguments.delete_offsets {
        return delete_offsets(client, &groups, &arguments.topic).await;
    }
    if arguments.reset_offsets {
        for group in &groups {
            if client.find_share_group(group).await?.is_some_and(|found| !found.members.is_empty()) {
                return usage(format!("Share group '{group}' is not empty."));
            }
        }
        return reset::run(client, arguments).await;
    }
    for group in &groups {
        describe(client, &client.describe_share_group(group).await?, arguments).await?;
    }
    Ok(())
}

async fn list_groups(client: &Client, states: Option<&str>) -> Result<(), ToolError> {
    let wanted = list::wanted("state list", "states", states, &STATES)?;
    let groups = share_groups(client).await?.into_iter().filter(|group| list::is_among(&wanted, &group.state));
    let text = match states {
        Some(_) => table([("GROUP", 15, true), ("STATE", 0, true)], groups.map(|it| [it.group_id, it.state]).collect()),
        None => groups.map(|group| group.group_id + "\n").collect(),
    };
    Ok(print_raw(&text)?)
}

async fn describe(client: &Client, group: &DescribedGroup, arguments: &ConsumerGroups) -> Result<(), ToolError> {
    let (id, verbose) = (|| group.group_id.clone(), arguments.verbose);
    if group.members.is_empty() && (arguments.members || arguments.state.is_some()) {
        eprintln!("\nShare group '{}' has no active members.", group.group_id);
    }
    let text = if arguments.members {
        if group.members.is_empty() {
            return Ok(());
        }
        member_table(group, verbose)
    } else if arguments.state.is_some() {
        state_table(client, group, verbose)
    } else {
        let offsets = client.share_offsets(&group.group_id).await?;
        if offsets.is_empty() {
            return Ok(print_raw(&format!("\nShare group '{}' has no offset information.\n", group.group_id))?);
        }
        let rows = offsets.into_iter().map(|((topic, index), it)| {
            let leader_epoch = it.leader_epoch.filter(|_| it.start_offset.is_some());
            [id(), topic, index.to_string(), or_dash(leader_epoch), or_dash(it.start_offset), or_dash(it.lag)]
        });
        let columns = [
            ("GROUP", 15, true),
            ("TOPIC", 15, true),
            ("PARTITION", 10, true),
            ("LEADER-EPOCH", 13, verbose),
            ("START-OFFSET", 13, true),
            ("LAG", 0, true),
        ];
        table(columns, rows.collect())
    };
    Ok(print_raw(&format!("\n{text}"))?)
}

fn member_table(group: &DescribedGroup, verbose: bool) -> String {
    let rows = group.members.iter().cloned().map(|it| {
        let (count, assignment) = (it.assignment.len().to_string(), members::partitions(&it.assignment));
        [group.group_id.clone(), it.member_id, it.host, it.client_id, count, or_dash(it.epoch), assignment]
    });
    let columns = [
        ("GROUP", 15, true),
        ("CONSUMER-ID", 15, true),
        ("HOST", 15, true),
        ("CLIENT-ID", 15, true),
        ("#PARTITIONS", 12, true),
        ("MEMBER-EPOCH", 13, verbose),
        ("ASSIGNMENT", 0, true),
    ];
    table(columns, rows.collect())
}

fn state_table(client: &Client, group: &DescribedGroup, verbose: bool) -> String {
    let address = client.brokers().iter().find(|broker| broker.id == group.coordinator).map(|broker| broker.address());
    let row = [
        group.group_id.clone(),
        format!("{}  ({})", or_dash(address), group.coordinator),
        group.state.clone(),
        or_dash(group.group_epoch),
        or_dash(group.assignment_epoch),
        group.members.len().to_string(),
    ];
    let columns = [
        ("GROUP", 15, true),
        ("COORDINATOR (ID)", 25, true),
        ("STATE", 15, true),
        ("GROUP-EPOCH", 12, verbose),
        ("ASSIGNMENT-EPOCH", 17, verbose),
        ("#MEMBERS", 0, true),
    ];
    table(columns, vec![row])
}

/// DeleteGroups would delete a group of any type.
async fn delete_groups(client: &Client, groups: &[String]) -> Result<(), ToolError> {
    let (listed, mut results) = (share_groups(client).await?, Vec::new());
    for group in groups {
        let result = match listed.iter().find(|listed| listed.group_id == *group) {
            None => Err(java::exception(
                ErrorCode::GroupIdNotFound,
                Some(&format!("Group '{group}' is not a share group.")),
            )),
            Some(listed) if listed.state != "Empty" => {
                Err(java::exception(ErrorCode::NonEmptyGroup, Some(&format!("Share group '{group}' is not EMPTY."))))
            }
            Some(_) => client.delete_group(group).await.map_err(|error| java::of(&error)),
        };
        results.push((group, result));
    }
    super::delete::report("share", results)
}

async fn delete_offsets(client: &Client, groups: &[String], topics: &[String]) -> Result<(), ToolError> {
    let [group] = groups else { return usage("Found multiple arguments for option group, but you asked for only one") };
    let status = |error: &ClientError| match (error, error.code()) {
        (ClientError::Refused { message: Some(message), .. }, _) => format!("Error: {message}"),
        (_, code) => format!("Error: {}", java::words(code.unwrap_or(ErrorCode::UnknownServerError))),
    };
    let results = match client.delete_share_offsets(group, topics).await {
        Err(error) if error.code().is_some() => {
            print_raw(&format!("\n{}\n", status(&error)))?;
            topics.iter().map(|topic| (topic.clone(), Err(error.clone()))).collect()
        }
        results => results?,
    };
    let rows = results
        .into_iter()
        .map(|(topic, result)| [topic, result.as_ref().map_or_else(status, |()| "Successful".to_owned())]);
    Ok(print_raw(&format!("\n{}", table([("TOPIC", 15, true), ("STATUS", 0, true)], rows.collect())))?)
}

fn table<const N: usize>(columns: [Column; N], mut rows: Vec<[String; N]>) -> String {
    rows.insert(0, columns.map(|(heading, ..)| heading.to_owned()));
    let shown = columns.iter().enumerate().filter(|(_, (.., is_shown))| *is_shown);
    let widths: Vec<_> =
        shown.map(|(index, (_, least, _))| (index, width(*least, rows.iter().map(|row| &*row[index])))).collect();
    let line = |row: &[String; N]| {
        let cells: Vec<String> = widths.iter().map(|&(index, width)| format!("{:<width$}", row[index])).collect();
        format!("{}\n", cells.join(" ").trim_end())
    };
    rows.iter().map(line).collect()
}
