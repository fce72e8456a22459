//! `topics alter`.

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_client::{ConfigChange, ConfigOperation, ConfigResource};

use crate::completions;
use crate::configs::guard::{confirm_loss, warn_of_loss, warn_of_tiny_retention};
use crate::confirm::DRY_RUN;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::holds::{hold_change, print_notes};
use crate::output::{print, print_json};
use crate::units::setting;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics alter orders --partitions 16
  hanzo-stream topics alter orders --config retention.ms=1d \\
      --delete-config cleanup.policy";

/// Arguments of `topics alter`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct AlterArguments {
    /// The topic's name
    #[arg(add = ArgValueCandidates::new(completions::topics))]
    name: String,
    /// The new number of partitions; it can only grow
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Set a configuration; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting, add = ArgValueCandidates::new(completions::keys_to_set))]
    config: Vec<(String, String)>,
    /// Reset a configuration to its default; may be repeated
    #[arg(long, value_name = "KEY", add = ArgValueCandidates::new(completions::keys))]
    delete_config: Vec<String>,
    /// Do not prompt if the change deletes records (needed without a terminal)
    #[arg(short, long)]
    yes: bool,
    /// Validate the change and show what it deletes, without making it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: AlterArguments) -> Result<(), CliError> {
    let name = &arguments.name;
    let dry_run = arguments.dry_run;
    let set = arguments.config.iter().map(|(key, value)| ConfigChange {
        name: key.clone(),
        operation: ConfigOperation::Set,
        value: Some(value.clone()),
    });
    let delete = arguments.delete_config.iter().map(|key| ConfigChange {
        name: key.clone(),
        operation: ConfigOperation::Delete,
        value: None,
    });
    let changes: Vec<ConfigChange> = set.chain(delete).collect();
    if changes.is_empty() && arguments.partitions.is_none() {
        return Err(CliError::usage("nothing to alter: give --partitions, --config or --delete-config"));
    }
    let client = arguments.connection.client()?;
    if !changes.is_empty() {
        let resource = ConfigResource::topic(name);
        warn_of_tiny_retention(&arguments.config);
        if !dry_run && !arguments.yes {
            confirm_loss(&arguments.connection, &client, &resource, &changes).await?;
        }
        let hold = hold_change(&client, &resource, &changes).await;
        client.alter_configs(&resource, &changes, dry_run).await.tried(|| format!("altering topic '{name}'"))?;
        print_notes(&client, &hold).await;
        crate::validation::warn_after_changes(&client, &resource, &changes).await;
        if dry_run {
            warn_of_loss(&client, &resource, &changes).await;
        }
    }
    if let Some(count) = arguments.partitions {
        let result = match dry_run {
            true => client.validate_partitions(name, count).await,
            false => client.create_partitions(name, count, &[]).await,
        };
        result.tried(|| format!("altering topic '{name}'"))?;
    }
    if arguments.connection.is_json() {
        return print_json(
            &json!({"name": name, "configs": changes.len(), "partitions": arguments.partitions, "dry_run": dry_run}),
        );
    }
    if dry_run {
        let growth = arguments
            .partitions
            .map(|count| format!(" to {count} partitions, which cannot be undone and maps keys to other partitions"));
        return print(&format!("{name} could be altered{}\n{DRY_RUN}", growth.unwrap_or_default()));
    }
    let partitions = arguments.partitions.map(|count| format!("{count} partitions"));
    let plural = if changes.len() == 1 { "" } else { "s" };
    let configs = (!changes.is_empty()).then(|| format!("{} configuration{plural} changed", changes.len()));
    let done: Vec<String> = configs.into_iter().chain(partitions).collect();
    print(&format!("{name} altered: {}\n", done.join(", ")))
}
