//! `topics delete`.

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_admin::holds::topic_deletion_warning;
use stream_admin::purge::check_same_topic;
use stream_admin::{set_aside, undo};
use stream_types::ErrorCode;
use stream_wire::ApiKey;

use crate::completions;
use crate::confirm::{can_ask, confirm};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::holds::Holds;
use crate::output::{print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics delete orders
  hanzo-stream topics delete orders payments --if-exists --yes";

/// Arguments of `topics delete`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DeleteArguments {
    /// The topics' names
    #[arg(required = true, add = ArgValueCandidates::new(completions::topics))]
    names: Vec<String>,
    /// Succeed also when a topic does not exist
    #[arg(long)]
    if_exists: bool,
    /// Do not prompt for confirmation (scripts are never prompted)
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: DeleteArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let mut previewed = Vec::new();
    for name in &arguments.names {
        // Waits for a broker, which the request for holds does not.
        client.offers(ApiKey::DeleteTopics).await.tried(|| format!("deleting topic '{name}'"))?;
        let holds = Holds::of(client.topic_holds(name).await);
        if let Some(warning) = topic_deletion_warning(holds.groups()) {
            eprintln!("hanzo-stream: warning: topic '{name}': {warning}");
        }
        let topic = client.topic(name).await.ok();
        if let Some(topic) = &topic
            && let Some(warning) = set_aside::deletion_warning(&client, topic).await
        {
            eprintln!("hanzo-stream: warning: topic '{name}': {warning}");
        }
        if !arguments.yes && can_ask() {
            eprintln!("note: topic '{name}': {}", undo::clause(&client, name, false).await);
            previewed.extend(topic);
        }
    }
    if !arguments.yes {
        let plural = if arguments.names.len() == 1 { "" } else { "s" };
        confirm(&format!("delete topic{plural} {} with every record", arguments.names.join(", ")))?;
    }
    for topic in &previewed {
        check_same_topic(&client, topic).await?;
    }
    let mut results = Vec::new();
    for name in &arguments.names {
        let deleted = match client.delete_topic(name).await {
            Ok(()) => true,
            Err(error) if arguments.if_exists && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => false,
            Err(error) => return Err(error).tried(|| format!("deleting topic '{name}'")),
        };
        if !arguments.connection.is_json() {
            print(&format!("{name} {}\n", if deleted { "deleted" } else { "does not exist" }))?;
        }
        results.push(json!({"name": name, "deleted": deleted}));
    }
    if arguments.connection.is_json() { print_json(&results.into()) } else { Ok(()) }
}
