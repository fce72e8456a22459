//! `topics purge`.

use std::collections::BTreeMap;

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_client::{Client, ClientError, Topic};
use stream_types::ErrorCode;

use super::internal::holds_cluster_state;
use crate::completions;
use crate::confirm::{can_ask, confirm};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried, short_reason};
use crate::loss::LossCounter;
use crate::output::{list, print, print_json};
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
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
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
    if !arguments.yes && can_ask() {
        let mut counter = LossCounter::new(&client);
        let estimate = counter.of(&topic, Retention::default(), Retention::NOTHING).await.tried(tried)?;
        estimate.caveats().iter().for_each(|caveat| eprintln!("hanzo-stream: warning: {caveat}"));
        confirm(&format!("purge topic '{name}' and delete {}", estimate.loss.text()))?;
    }
    let starts = purge(&client, &topic).await?;
    if arguments.connection.is_json() {
        let partitions = starts.iter().map(|(partition, start)| json!({"partition": partition, "start_offset": start}));
        return print_json(&json!({"name": name, "partitions": partitions.collect::<Vec<_>>()}));
    }
    print(&format!("{name} purged: {} partition{}\n", starts.len(), if starts.len() == 1 { "" } else { "s" }))
}

/// The topic with all of its partitions, or with only one.
///
/// # Errors
/// When the topic or the partition does not exist, or the topic holds the cluster's own state.
pub async fn partitions_to_purge(client: &Client, name: &str, partition: Option<i32>) -> Result<Topic, ClientError> {
    let mut topic = client.topic(name).await?;
    if topic.is_internal || holds_cluster_state(name) {
        let message = "internal topics cannot be purged";
        ClientError::check(format!("topic '{name}'"), ErrorCode::PolicyViolation.code(), Some(message))?;
    }
    if let Some(index) = partition {
        topic.partitions.retain(|partition| partition.index == index);
        if topic.partitions.is_empty() {
            return Err(ClientError::refused(format!("partition {name}-{index}"), ErrorCode::UnknownTopicOrPartition));
        }
    }
    Ok(topic)
}

/// Deletes all records of the topic's partitions, and returns the new log start offset of each.
///
/// # Errors
/// When a partition has no leader; nothing is deleted then. When deleting fails in some partitions, the error names them.
pub async fn purge(client: &Client, topic: &Topic) -> Result<BTreeMap<i32, i64>, CliError> {
    let tried = || format!("purging topic '{}'", topic.name);
    let offline = topic.partitions.iter().filter(|partition| partition.leader < 0);
    let offline: Vec<i32> = offline.map(|partition| partition.index).collect();
    if !offline.is_empty() {
        let reason = format!("nothing was deleted, because these partitions are offline: {}", list(&offline));
        return Err(CliError::refused(tried(), reason));
    }
    let (mut starts, mut failed, mut first_error) = (BTreeMap::new(), Vec::new(), None);
    for (partition, result) in client.delete_all_records(topic).await {
        match result {
            Ok(start) => drop(starts.insert(partition, start)),
            Err(error) => {
                failed.push(partition);
                first_error.get_or_insert(error);
            }
        }
    }
    match first_error {
        None => Ok(starts),
        Some(error) if starts.is_empty() => Err(error).tried(tried),
        Some(error) => {
            let (done, all, failed) = (starts.len(), topic.partitions.len(), list(&failed));
            let cause = match &error {
                ClientError::Refused { message: Some(message), .. } => format!("{}: {message}", short_reason(&error)),
                _ => short_reason(&error),
            };
            let reason = format!("only {done} of {all} partitions were purged; not purged: {failed} ({cause})");
            Err(CliError::refused(tried(), reason))
        }
    }
}
