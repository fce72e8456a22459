//! `topics purge`.

use std::collections::BTreeMap;

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_admin::holds::purge_warning;
use stream_admin::purge::{check_same_topic, partitions_to_purge, plan_purge, purge};
use stream_client::{Client, Topic};

use super::delete::check_deletable;
use crate::completions;
use crate::confirm::{DRY_RUN, Preview, can_ask, confirm_preview};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::holds::Holds;
use crate::loss::LossCounter;
use crate::output::{print, print_json};
use crate::retention::Retention;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics purge orders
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
    let (client, name) = (arguments.connection.client()?, &arguments.name);
    let tried = || format!("purging topic '{name}'");
    let topic = partitions_to_purge(&client, name, arguments.partition).await.tried(tried)?;
    let mut ends = None;
    if arguments.dry_run || (!arguments.yes && can_ask()) {
        // Before the estimate, so that this is an upper bound. Records that arrive during the prompt stay.
        let offline = || CliError::refused(tried(), "nothing was deleted, because some partitions are offline");
        ends = Some(plan_purge(&client, &topic).await.tried(tried)?.ok_or_else(offline)?);
    }
    let starts = match ends {
        Some(ends) if arguments.dry_run => {
            check_deletable(&client, name, true).await?;
            let preview = preview(&client, &topic, &ends).await?;
            preview.print();
            if !arguments.connection.is_json() {
                return print(&format!("would {}\n{DRY_RUN}", preview.question.unwrap_or_default()));
            }
            ends
        }
        Some(ends) => {
            confirm_preview(async || preview(&client, &topic, &ends).await).await?;
            purge(&client, &topic, Some(&ends)).await?
        }
        None => {
            hold_warning(&client, name).await.print();
            purge(&client, &topic, None).await?
        }
    };
    if arguments.connection.is_json() {
        let partitions = starts.iter().map(|(partition, start)| json!({"partition": partition, "start_offset": start}));
        return print_json(
            &json!({"name": name, "partitions": partitions.collect::<Vec<_>>(), "dry_run": arguments.dry_run}),
        );
    }
    print(&format!("{name} purged: {} partition{}\n", starts.len(), if starts.len() == 1 { "" } else { "s" }))
}

async fn preview(client: &Client, topic: &Topic, ends: &BTreeMap<i32, i64>) -> Result<Preview, CliError> {
    check_same_topic(client, topic).await?;
    let name = &topic.name;
    let mut preview = hold_warning(client, name).await;
    let counted = LossCounter::new(client).of(topic, Retention::default(), Retention::NOTHING).await;
    let mut estimate = counted.tried(|| format!("purging topic '{name}'"))?;
    estimate.deletion.limit_to(ends);
    for caveat in estimate.caveats() {
        preview.warn(caveat);
    }
    let (undo, window_ms) = stream_admin::undo::clause(client, name, true).await;
    preview.lines.push(format!("note: {undo}"));
    preview.impact.add_deletion(name, &estimate.deletion, window_ms);
    preview.question = Some(format!("purge topic '{name}' and delete {}", estimate.loss.text()));
    Ok(preview)
}

/// What scripts are told too.
async fn hold_warning(client: &Client, name: &str) -> Preview {
    let mut preview = Preview::default();
    if let Some(warning) = purge_warning(Holds::of(client.topic_holds(name).await).groups()) {
        preview.warn(warning);
    }
    preview
}
