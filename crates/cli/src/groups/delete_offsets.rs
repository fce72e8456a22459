//! `groups delete-offsets`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::{Value, json};
use stream_admin::impact::Impact;
use stream_admin::offset_deletion::OffsetDeletion;
use stream_client::Client;

use crate::cluster_name::ClusterName;
use crate::completions;
use crate::confirm::{can_ask, confirm, still_holds};
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{Rows, escaped, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream groups delete-offsets billing --topic orders --dry-run
      shows the offsets; without --dry-run it deletes them";

/// Arguments of `groups delete-offsets`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DeleteOffsetsArguments {
    /// The group's id
    #[arg(add = ArgValueCandidates::new(completions::groups))]
    group: String,
    /// The topic whose offsets are deleted; may be repeated
    #[arg(long, value_name = "NAME", required = true, add = ArgValueCandidates::new(completions::topics))]
    topic: Vec<String>,
    /// Only show the offsets
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt at a terminal
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// By topic.
type Deletions<'a> = BTreeMap<&'a String, OffsetDeletion>;

pub(crate) async fn run(arguments: DeleteOffsetsArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let (group, is_json) = (&arguments.group, arguments.connection.is_json());
    let mut deletions = plan(&client, &arguments).await?;
    let mut partitions = show(&deletions, is_json)?;
    if !arguments.dry_run {
        while !arguments.yes && can_ask() {
            let cluster = ClusterName::of(&arguments.connection, &client).await?;
            confirm(&cluster, &format!("delete the offsets of group '{group}' in {}", arguments.topic.join(", ")))?;
            let now = plan(&client, &arguments).await?;
            if still_holds(&impact(&deletions), &impact(&now)) {
                break;
            }
            partitions = show(&now, is_json)?;
            deletions = now;
        }
        for (topic, deletion) in &deletions {
            deletion.execute(&client).await?;
            if !is_json {
                print(&format!("offsets in {topic} deleted\n"))?;
            }
        }
    }
    if is_json {
        return print_json(&json!({"group": group, "deleted": !arguments.dry_run, "partitions": partitions}));
    }
    if arguments.dry_run { print("this was a dry run; nothing was deleted\n") } else { Ok(()) }
}

/// Every topic is checked before the first is changed.
async fn plan<'a>(client: &Client, arguments: &'a DeleteOffsetsArguments) -> Result<Deletions<'a>, CliError> {
    let mut deletions = Deletions::new();
    for topic in BTreeSet::from_iter(&arguments.topic) {
        deletions.insert(topic, OffsetDeletion::plan(client, &arguments.group, topic).await?);
    }
    Ok(deletions)
}

fn impact(deletions: &Deletions<'_>) -> Impact {
    let offsets = deletions.iter().map(|(topic, deletion)| format!("{topic} {:?}", deletion.offsets));
    Impact::of(offsets.chain(deletions.values().flat_map(|deletion| deletion.warnings.clone())))
}

/// Prints the warnings and the table, and returns the rows for JSON.
fn show(deletions: &Deletions<'_>, is_json: bool) -> Result<Vec<Value>, CliError> {
    let mut rows = Rows::new(&["TOPIC", "PARTITION", "OFFSET"]);
    let mut partitions = Vec::new();
    for (topic, deletion) in deletions {
        deletion.warnings.iter().for_each(|warning| eprintln!("hanzo-stream: warning: {}", escaped(warning)));
        for (partition, offset) in &deletion.offsets {
            rows.push(vec![topic.to_string(), partition.to_string(), offset.to_string()]);
            partitions.push(json!({"topic": topic, "partition": partition, "offset": offset}));
        }
    }
    if !is_json {
        print(&rows.render())?;
    }
    Ok(partitions)
}
