//! `topics purge`.

use std::collections::BTreeMap;

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_admin::holds::purge_warning;
use stream_admin::purge::{LATE_RECORDS, check_same_topic, parse_before, partitions_to_purge, plan_purge, purge};
use stream_client::{Client, Topic, wall_millis};

use super::delete::check_deletable;
use crate::cluster_name::ClusterName;
use crate::completions;
use crate::confirm::{DRY_RUN, Preview, can_ask, confirm_preview};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::holds::Holds;
use crate::loss::LossCounter;
use crate::output::{print, print_json};
use crate::time::format_moment;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics purge orders
  hanzo-stream topics purge orders --before 30d
  hanzo-stream topics purge orders --partition 3 --yes";

/// Arguments of `topics purge`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct PurgeArguments {
    /// The topic's name
    #[arg(add = ArgValueCandidates::new(completions::topics))]
    name: String,
    /// Purge only this partition
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Delete only below each partition's first record at or after this time; '30d' is 30 days ago
    #[arg(long, value_name = "TIME")]
    before: Option<String>,
    /// Do not ask for confirmation; scripts are never asked
    #[arg(short, long)]
    yes: bool,
    /// Show what would be deleted, and delete nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: PurgeArguments) -> Result<(), CliError> {
    let before = arguments.before.as_deref().map(|text| parse_before(text, wall_millis())).transpose();
    let before = before.map_err(|reason| CliError::usage(format!("--before: {reason}")))?;
    let (client, name) = (arguments.connection.client()?, &arguments.name);
    let tried = || format!("purging topic '{name}'");
    let topic = partitions_to_purge(&client, name, arguments.partition).await.tried(tried)?;
    let prompts = !arguments.yes && can_ask();
    let mut ends = None;
    if arguments.dry_run || prompts || before.is_some() {
        // Before the estimate, so that this is an upper bound. Records that arrive during the prompt stay.
        let offline = || CliError::refused(tried(), "nothing was deleted, because some partitions are offline");
        ends = Some(plan_purge(&client, &topic, before).await.tried(tried)?.ok_or_else(offline)?);
    }
    let starts = match ends {
        Some(ends) if arguments.dry_run => {
            check_deletable(&client, name, true).await?;
            let preview = preview(&client, &topic, &ends, before).await?;
            preview.print();
            if !arguments.connection.is_json() {
                return print(&format!("would {}\n{DRY_RUN}", preview.question.unwrap_or_default()));
            }
            ends
        }
        Some(ends) if prompts => {
            let cluster = ClusterName::of(&arguments.connection, &client).await?;
            confirm_preview(&cluster, async || preview(&client, &topic, &ends, before).await).await?;
            purge(&client, &topic, Some(&ends)).await?
        }
        ends => {
            notes(&client, name, before).await.print();
            purge(&client, &topic, ends.as_ref()).await?
        }
    };
    if arguments.connection.is_json() {
        let partitions = starts.iter().map(|(partition, start)| json!({"partition": partition, "start_offset": start}));
        return print_json(
            &json!({"name": name, "partitions": partitions.collect::<Vec<_>>(), "dry_run": arguments.dry_run}),
        );
    }
    let limit = before.map(|before| format!(" before {}", format_moment(before))).unwrap_or_default();
    print(&format!("{name} purged{limit}: {} partition{}\n", starts.len(), if starts.len() == 1 { "" } else { "s" }))
}

async fn preview(
    client: &Client,
    topic: &Topic,
    ends: &BTreeMap<i32, i64>,
    before: Option<i64>,
) -> Result<Preview, CliError> {
    check_same_topic(client, topic).await?;
    let name = &topic.name;
    let mut preview = notes(client, name, before).await;
    let counted = LossCounter::new(client).of_purge(topic, Some(ends)).await;
    let estimate = counted.tried(|| format!("purging topic '{name}'"))?;
    for caveat in estimate.caveats() {
        preview.warn(caveat);
    }
    let (undo, window_ms) = stream_admin::undo::clause(client, name, true).await;
    preview.lines.push(format!("note: {undo}"));
    preview.impact.add_deletion(name, &estimate.deletion, window_ms);
    let limit = before.map(|before| format!(" before {}", format_moment(before))).unwrap_or_default();
    preview.question = Some(format!("purge topic '{name}'{limit} and delete {}", estimate.loss.text()));
    Ok(preview)
}

/// What scripts are told too.
async fn notes(client: &Client, name: &str, before: Option<i64>) -> Preview {
    let mut preview = Preview::default();
    if let Some(warning) = purge_warning(Holds::of(client.topic_holds(name).await).groups()) {
        preview.warn(warning);
    }
    if before.is_some() {
        preview.lines.push(format!("note: {LATE_RECORDS}"));
    }
    preview
}
