//! `topics offsets`.

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::{Value, json};
use stream_client::{FoundOffsets, OffsetSpec, wall_millis};

use crate::completions;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried, short_reason, warn_offline};
use crate::output::{Rows, cell, print_json};
use crate::time::{format_moment, parse_moment};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics offsets orders
  hanzo-stream topics offsets orders --at 2026-03-01T12:00:00Z";

/// Arguments of `topics offsets`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct OffsetsArguments {
    /// The topic's name
    #[arg(add = ArgValueCandidates::new(completions::topics))]
    name: String,
    /// Also show the first record at or after a time; '1h' is an hour ago
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// What is known of a partition; -1 stands for an offset that nobody can tell now.
struct Row {
    partition: i32,
    earliest: i64,
    latest: i64,
    /// Offset and timestamp of the first record at the time, if there is one.
    at: Option<(i64, i64)>,
    /// The local start and the last offset in the object store, if the partition has tiered records.
    tiered: Option<(i64, i64)>,
    /// Why it is offline, if it is.
    error: Option<String>,
}

pub(crate) async fn run(arguments: OffsetsArguments) -> Result<(), CliError> {
    let at = arguments.at.as_deref().map(|text| parse_moment(text, wall_millis())).transpose();
    let at = at.map_err(|reason| CliError::usage(format!("--at: {reason}")))?;
    let client = arguments.connection.client()?;
    let name = &arguments.name;
    let tried = || format!("looking up offsets of topic '{name}'");
    let topic = client.topic(name).await.tried(tried)?;
    let ask = async |partitions: &[i32], spec| client.list_offsets_online(name, partitions, spec).await.tried(tried);
    let all: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
    let earliest = ask(&all, OffsetSpec::Earliest).await?;
    let online: Vec<i32> = earliest.found.keys().copied().collect();
    let latest = ask(&online, OffsetSpec::Latest).await?;
    let at_time = match at {
        Some(time) => ask(&online, OffsetSpec::At(time)).await?,
        None => FoundOffsets::default(),
    };
    // Brokers before Apache Kafka 3.9 refuse this lookup.
    let last_tiered = ask(&online, OffsetSpec::LatestTiered).await.unwrap_or_default();
    let tiered: Vec<i32> =
        last_tiered.found.iter().filter(|(_, found)| found.offset >= 0).map(|(index, _)| *index).collect();
    let local_start = ask(&tiered, OffsetSpec::EarliestLocal).await?;
    let offset = |offsets: &FoundOffsets, partition| offsets.found.get(&partition).map_or(-1, |found| found.offset);
    let row = |partition: i32| Row {
        partition,
        earliest: offset(&earliest, partition),
        latest: offset(&latest, partition),
        at: at_time
            .found
            .get(&partition)
            .filter(|found| found.offset >= 0)
            .map(|found| (found.offset, found.timestamp)),
        tiered: local_start.found.get(&partition).map(|start| (start.offset, offset(&last_tiered, partition))),
        error: earliest.offline.get(&partition).or(latest.offline.get(&partition)).map(short_reason),
    };
    let rows: Vec<Row> = all.into_iter().map(row).collect();
    for row in &rows {
        if let Some(error) = &row.error {
            warn_offline(name, row.partition, error);
        } else if let Some(error) = at_time.offline.get(&row.partition) {
            let (partition, reason) = (row.partition, short_reason(error));
            eprintln!("hanzo-stream: warning: the lookup by time failed in partition {name}-{partition}: {reason}");
        }
    }
    if arguments.connection.is_json() {
        return print_json(&rows.iter().map(|row| as_json(row, at.is_some())).collect());
    }
    as_rows(&rows, at.is_some()).print_or("the topic has no partitions")
}

fn as_rows(rows: &[Row], with_time: bool) -> Rows {
    let with_tiers = rows.iter().any(|row| row.tiered.is_some());
    let mut headings = vec!["PARTITION", "EARLIEST", "LATEST", "OFFSETS"];
    if with_tiers {
        headings.extend(["EARLIEST-LOCAL", "LATEST-TIERED"]);
    }
    if with_time {
        headings.extend(["AT", "TIMESTAMP"]);
    }
    let mut table = Rows::new(&headings);
    for row in rows {
        let is_known = row.error.is_none();
        let mut cells = vec![
            row.partition.to_string(),
            cell(is_known.then_some(row.earliest)),
            cell(is_known.then_some(row.latest)),
            cell(is_known.then(|| row.latest - row.earliest)),
        ];
        if with_tiers {
            cells.push(cell(row.tiered.map(|(local_start, _)| local_start).or(is_known.then_some(row.earliest))));
            cells.push(cell(row.tiered.map(|(_, last)| last)));
        }
        if with_time {
            cells.push(cell(row.at.map(|(offset, _)| offset)));
            cells.push(cell(row.at.map(|(_, time)| format_moment(time))));
        }
        table.push(cells);
    }
    table
}

fn as_json(row: &Row, with_time: bool) -> Value {
    let mut object = json!({"partition": row.partition, "earliest": row.earliest, "latest": row.latest});
    if let Some((local_start, last)) = row.tiered {
        object["earliest_local"] = json!(local_start);
        object["latest_tiered"] = json!(last);
    }
    if with_time {
        object["at"] = json!(row.at.map(|(offset, _)| offset));
        object["timestamp"] = json!(row.at.map(|(_, time)| time));
    }
    if let Some(error) = &row.error {
        object["error"] = json!(error);
    }
    object
}
