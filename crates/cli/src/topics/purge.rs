//! `topics purge`.

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_admin::holds::purge_warning;
use stream_admin::purge::{check_same_topic, partitions_to_purge, plan_purge, purge};

use crate::completions;
use crate::confirm::{can_ask, confirm};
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
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: PurgeArguments) -> Result<(), CliError> {
    let (client, name) = (arguments.connection.client()?, &arguments.name);
    let tried = || format!("purging topic '{name}'");
    let topic = partitions_to_purge(&client, name, arguments.partition).await.tried(tried)?;
    if let Some(warning) = purge_warning(Holds::of(client.topic_holds(name).await).groups()) {
        eprintln!("hanzo-stream: warning: {warning}");
    }
    let mut ends = None;
    if !arguments.yes && can_ask() {
        // Before the estimate, so that this is an upper bound. Records that arrive during the prompt stay.
        let offline = || CliError::refused(tried(), "nothing was deleted, because some partitions are offline");
        ends = Some(plan_purge(&client, &topic).await.tried(tried)?.ok_or_else(offline)?);
        let mut counter = LossCounter::new(&client);
        let estimate = counter.of(&topic, Retention::default(), Retention::NOTHING).await.tried(tried)?;
        estimate.caveats().iter().for_each(|caveat| eprintln!("hanzo-stream: warning: {caveat}"));
        eprintln!("note: {}", stream_admin::undo::clause(&client, name, true).await);
        confirm(&format!("purge topic '{name}' and delete {}", estimate.loss.text()))?;
        check_same_topic(&client, &topic).await?;
    }
    let starts = purge(&client, &topic, ends.as_ref()).await?;
    if arguments.connection.is_json() {
        let partitions = starts.iter().map(|(partition, start)| json!({"partition": partition, "start_offset": start}));
        return print_json(&json!({"name": name, "partitions": partitions.collect::<Vec<_>>()}));
    }
    print(&format!("{name} purged: {} partition{}\n", starts.len(), if starts.len() == 1 { "" } else { "s" }))
}
