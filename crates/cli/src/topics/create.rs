//! `topics create`.

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_admin::hold_change::HoldChange;
use stream_client::NewTopic;
use stream_types::ErrorCode;

use crate::completions;
use crate::configs::guard::warn_of_tiny_retention;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::holds::print_notes;
use crate::output::{print, print_json};
use crate::units::setting;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics create orders
  hanzo-stream topics create orders --partitions 8 \\
      --config retention.ms=14d --if-not-exists";

/// Arguments of `topics create`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CreateArguments {
    /// The topic's name
    name: String,
    /// Number of partitions [default: num.partitions of the broker]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas of each partition [default: default.replication.factor of the broker]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A configuration of the topic, such as retention.ms=7d or retention.bytes=41GB; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting, add = ArgValueCandidates::new(completions::keys_to_set))]
    config: Vec<(String, String)>,
    /// Succeed without a change if the topic exists
    #[arg(long)]
    if_not_exists: bool,
    /// Only validate the request
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: CreateArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let name = arguments.name;
    let topic = NewTopic {
        name: name.clone(),
        partitions: arguments.partitions.unwrap_or(-1),
        replication_factor: arguments.replication_factor.unwrap_or(-1),
        assignments: Vec::new(),
        configs: arguments.config,
    };
    let created = match client.create_topic(&topic, arguments.dry_run).await {
        Ok(created) => Some(created),
        Err(error) if arguments.if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) => None,
        Err(error) => return Err(error).tried(|| format!("creating topic '{name}'")),
    };
    if created.is_some() {
        warn_of_tiny_retention(&topic.configs);
        print_notes(&client, &HoldChange::of_new_topic(&topic.configs)).await;
        let subject = stream_admin::validation::subject_of_new_topic(&name, &topic.configs);
        crate::validation::warn_of_missing_schema(&client, &name, subject).await;
    }

    // Without DescribeConfigs the response has -1 for both, so only what was requested is known.
    let (partitions, replication_factor) = match &created {
        Some(created) if created.partitions > 0 => (Some(created.partitions), Some(created.replication_factor)),
        Some(_) => (arguments.partitions, arguments.replication_factor),
        None => (None, None),
    };
    if arguments.connection.is_json() {
        return print_json(&json!({
            "name": name,
            "created": created.is_some() && !arguments.dry_run,
            "id": created.as_ref().filter(|created| !created.id.is_zero()).map(|created| created.id.to_string()),
            "partitions": partitions,
            "replication_factor": replication_factor,
        }));
    }

    let mut shape = Vec::new();
    shape.extend(partitions.map(|count| format!("{count} partition{}", if count == 1 { "" } else { "s" })));
    shape.extend(replication_factor.map(|factor| format!("replication factor {factor}")));
    let outcome = match created {
        None => "exists already",
        Some(_) if arguments.dry_run => "could be created",
        Some(_) => "created",
    };
    print(&format!("{name} {outcome}{}{}\n", if shape.is_empty() { "" } else { ": " }, shape.join(", ")))
}
