//! `groups reset-offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgGroup, Args};
use clap_complete::ArgValueCandidates;
use serde_json::{Value, json};
use stream_admin::holds::{GroupHold, reset_warning};
use stream_admin::offset_reset::{Destination, IfOffline, OffsetReset, Planned, ResetPlan, check_inactive};
use stream_admin::share_config::has_share_keys;
use stream_client::{Client, CommittedOffset, text_file, wall_millis};

use crate::completions;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::offsets_csv;
use crate::output::{Rows, cell, escaped, print, print_json};
use crate::time::{parse_duration, parse_moment};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream groups reset-offsets billing --topic orders --to-earliest
      the plan only
  hanzo-stream groups reset-offsets billing --topic orders:0,1 \\
      --to-datetime 2026-03-01T12:00:00Z --execute
  hanzo-stream groups reset-offsets billing --all-topics --shift-by -100 \\
      --execute
  hanzo-stream groups reset-offsets billing --all-topics --to-current \\
      --export > offsets.csv
  hanzo-stream groups reset-offsets billing --from-file offsets.csv --execute
      topic,partition,offset in each line, as kafka-consumer-groups.sh exports them";

/// Arguments of `groups reset-offsets`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(group(ArgGroup::new("which").required(true).multiple(true).args(["topic", "all_topics", "from_file"])))]
#[command(group(ArgGroup::new("where").required(true).args(
    ["to_earliest", "to_latest", "to_current", "to_offset", "shift_by", "to_datetime", "by_duration", "from_file"])))]
pub struct ResetOffsetsArguments {
    /// The group's id
    #[arg(add = ArgValueCandidates::new(completions::groups))]
    group: String,
    /// Reset this topic, or some of its partitions; may be repeated
    #[arg(long, value_name = "TOPIC[:PARTITION,...]", add = ArgValueCandidates::new(completions::topics))]
    topic: Vec<String>,
    /// Reset every partition for which the group has committed an offset
    #[arg(long)]
    all_topics: bool,
    /// Reset to the earliest offset
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the latest offset: only new records are read
    #[arg(long)]
    to_latest: bool,
    /// Keep the committed offset, or use the latest offset where there is none
    #[arg(long)]
    to_current: bool,
    /// Reset to this offset in each partition
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Shift by N offsets (negative rewinds)
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Reset to the first record at or after this time
    #[arg(long, value_name = "TIME")]
    to_datetime: Option<String>,
    /// Reset to the first record at or after this long ago, such as 2h
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    by_duration: Option<Duration>,
    /// Read the new offsets from a file: topic,partition,offset in each line
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topic", "all_topics"])]
    from_file: Option<PathBuf>,
    /// Print the new offsets in the form that --from-file reads
    #[arg(long, conflicts_with = "execute")]
    export: bool,
    /// If the group does not exist, create it as a share group [default: if it has a share group's configuration]
    #[arg(long)]
    share: bool,
    /// Apply the new offsets; without this option they are only shown
    #[arg(long)]
    execute: bool,
    /// Only show the new offsets (the default without --execute)
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

type Partitions = BTreeSet<(String, i32)>;

pub(crate) async fn run(arguments: ResetOffsetsArguments) -> Result<(), CliError> {
    let destination = destination(&arguments)?;
    let client = arguments.connection.client()?;
    let group = &arguments.group;
    let tried = || format!("resetting offsets of group '{group}'");
    let exists = check_inactive(&client, group).await.tried(tried)?;
    if !exists {
        // Allowed, as with Kafka's tool, and more often a misspelt name.
        eprintln!("note: there is no group '{}' yet; 'hanzo-stream groups list' lists groups", escaped(group));
    }
    let is_share = match exists {
        true => client.find_share_group(group).await.tried(tried)?.is_some(),
        false => arguments.share || has_share_keys(&client, group).await,
    };
    if arguments.share && !is_share {
        return Err(CliError::refused(
            tried(),
            "it exists and is not a share group; delete it first, or leave out --share",
        ));
    }
    let committed = client.group_positions(group, is_share).await.tried(tried)?;
    let wanted = arguments.from_file.as_deref().map(|path| offsets_of_file(path, group)).transpose()?;
    let partitions = match &wanted {
        Some(wanted) => wanted.keys().cloned().collect(),
        None => partitions(&client, &arguments, &committed).await?,
    };
    let reset = OffsetReset { group, is_share, partitions, destination, wanted: wanted.unwrap_or_default() };
    let plan = reset.plan(&client, &committed, IfOffline::Fail).await.tried(tried)?;
    if plan.unshifted > 0 {
        eprintln!("note: partitions without a committed offset are not shifted: {}", plan.unshifted);
    }
    warn_of_holds(&client, group, &plan).await;
    if let Some(warning) = &plan.expiry_warning {
        eprintln!("hanzo-stream: warning: {warning}");
    }
    if arguments.execute {
        reset.commit(&client, &plan).await.tried(tried)?;
    }
    let planned = plan.planned;
    if arguments.export {
        return print(&as_csv(&planned));
    }
    if arguments.connection.is_json() {
        return print_json(&as_json(group, &planned, arguments.execute));
    }
    as_rows(&planned, is_share).print_or("there are no offsets to set")?;
    let done = if arguments.execute { "done" } else { "this was a preview; add --execute to apply it" };
    print(&format!("{done}\n"))
}

async fn warn_of_holds(client: &Client, group: &str, plan: &ResetPlan) {
    for topic in plan.planned.iter().map(|planned| planned.topic.as_str()).collect::<BTreeSet<_>>() {
        let Some(warning) = reset_warning(topic, group, plan) else { continue };
        match GroupHold::exists(client, topic, group).await {
            Ok(true) => eprintln!("hanzo-stream: warning: {warning}"),
            Ok(false) => {}
            Err(unchecked) => eprintln!("hanzo-stream: warning: {unchecked}"),
        }
    }
}

fn destination(arguments: &ResetOffsetsArguments) -> Result<Destination, CliError> {
    if arguments.to_earliest {
        return Ok(Destination::Earliest);
    }
    if arguments.from_file.is_some() {
        return Ok(Destination::Wanted);
    }
    if arguments.to_current {
        return Ok(Destination::Current);
    }
    if let Some(offset) = arguments.to_offset {
        return Ok(Destination::Offset(offset));
    }
    if let Some(records) = arguments.shift_by {
        return Ok(Destination::Shift(records));
    }
    if let Some(time) = &arguments.to_datetime {
        let time = parse_moment(time, wall_millis());
        return time.map(Destination::Time).map_err(|reason| CliError::usage(format!("--to-datetime: {reason}")));
    }
    if let Some(duration) = arguments.by_duration {
        return Ok(Destination::Time(wall_millis().saturating_sub(duration.as_millis() as i64)));
    }
    Ok(Destination::Latest)
}

async fn partitions(
    client: &Client,
    arguments: &ResetOffsetsArguments,
    committed: &BTreeMap<(String, i32), CommittedOffset>,
) -> Result<Partitions, CliError> {
    let mut partitions = Partitions::new();
    if arguments.all_topics {
        partitions.extend(committed.keys().cloned());
    }
    for wanted in &arguments.topic {
        let (topic, indexes) = parse_topic(wanted).map_err(CliError::usage)?;
        match indexes {
            Some(indexes) => partitions.extend(indexes.into_iter().map(|index| (topic.clone(), index))),
            None => {
                let found = client.topic(&topic).await.tried(|| format!("looking up topic '{topic}'"))?;
                partitions.extend(found.partitions.iter().map(|partition| (topic.clone(), partition.index)));
            }
        }
    }
    Ok(partitions)
}

/// `orders` or `orders:0,1`.
fn parse_topic(text: &str) -> Result<(String, Option<Vec<i32>>), String> {
    let Some((topic, list)) = text.rsplit_once(':') else { return Ok((text.to_owned(), None)) };
    let indexes: Result<Vec<i32>, _> = list.split(',').map(|index| index.trim().parse()).collect();
    match indexes {
        Ok(indexes) if indexes.iter().all(|index| *index >= 0) => Ok((topic.to_owned(), Some(indexes))),
        _ => Err(format!("--topic {text}: write TOPIC or TOPIC:0,1,2")),
    }
}

/// Lines of `topic,partition,offset`.
fn offsets_of_file(path: &Path, group: &str) -> Result<BTreeMap<(String, i32), i64>, CliError> {
    let text =
        text_file::read(path).map_err(|error| CliError::usage(format!("reading {}: {error}", path.display())))?;
    let offsets =
        parse_offsets(&text, group).map_err(|reason| CliError::usage(format!("{}: {reason}", path.display())))?;
    // Not an error: it is what `--export` prints for a group without offsets.
    if offsets.is_empty() {
        eprintln!("hanzo-stream: warning: {} has no offsets, so nothing is reset", path.display());
    }
    Ok(offsets)
}

fn parse_offsets(text: &str, group: &str) -> Result<BTreeMap<(String, i32), i64>, String> {
    let mut groups = offsets_csv::parse(text, Some(group))?;
    let own = groups.remove(group).unwrap_or_default();
    match groups.keys().next() {
        // Not skipped: an offset with a thousands separator also makes a fourth field.
        Some(other) => Err(format!(
            "a line has 4 fields, but names the group {other:?} instead of {group:?}; an offset must have no thousands separator"
        )),
        None => Ok(own),
    }
}

fn as_csv(planned: &[Planned]) -> String {
    let line = |planned: &Planned| format!("{},{},{}\n", planned.topic, planned.partition, planned.offset);
    planned.iter().map(line).collect()
}

fn as_rows(planned: &[Planned], is_share: bool) -> Rows {
    let mut rows = Rows::new(&["TOPIC", "PARTITION", if is_share { "START" } else { "COMMITTED" }, "NEW"]);
    for planned in planned {
        rows.push(vec![
            planned.topic.clone(),
            planned.partition.to_string(),
            cell(planned.committed),
            planned.offset.to_string(),
        ]);
    }
    rows
}

fn as_json(group: &str, planned: &[Planned], executed: bool) -> Value {
    let partition = |planned: &Planned| {
        json!({
            "topic": planned.topic,
            "partition": planned.partition,
            "committed_offset": planned.committed,
            "new_offset": planned.offset,
        })
    };
    json!({
        "group": group,
        "executed": executed,
        "partitions": planned.iter().map(partition).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_may_name_partitions() {
        assert_eq!(parse_topic("orders"), Ok(("orders".to_owned(), None)));
        assert_eq!(parse_topic("orders:0,2"), Ok(("orders".to_owned(), Some(vec![0, 2]))));
        for text in ["orders:", "orders:x", "orders:-1"] {
            assert!(parse_topic(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_plan_may_be_kept_in_a_file() {
        let planned =
            [Planned { topic: "orders".into(), partition: 1, committed: None, earliest: 0, latest: 9, offset: 7 }];
        let read = parse_offsets(&as_csv(&planned), "billing").expect("valid");
        assert_eq!(read, BTreeMap::from([(("orders".to_owned(), 1), 7)]));
        assert_eq!(parse_offsets("billing,orders,1,7", "billing"), Ok(read));
        assert!(parse_offsets("orders,0,1,234", "billing").is_err());
    }

    #[test]
    fn the_plan_is_told_in_both_outputs() {
        let planned =
            [Planned { topic: "orders".into(), partition: 1, committed: None, earliest: 0, latest: 9, offset: 7 }];
        assert_eq!(
            as_rows(&planned, false).render(),
            "TOPIC   PARTITION  COMMITTED  NEW\norders          1          -    7\n"
        );
        let json = as_json("billing", &planned, false);
        assert_eq!(json["executed"], false);
        assert_eq!(json["partitions"][0]["new_offset"], 7);
    }
}
