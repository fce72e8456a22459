//! `configs alter`.

use clap::{ArgGroup, Args};
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_admin::share_config::{DEAD_LETTER_TOPIC_KEY, check_dead_letter_topic};
use stream_client::{Client, ConfigChange, ConfigOperation, ConfigResource, ResourceType};

use super::guard::{confirm_loss, warn_of_loss, warn_of_tiny_retention};
use super::{ResourceArguments, Whose, quotas, what};
use crate::completions;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::holds::{hold_change, print_notes};
use crate::output::{print, print_json};
use crate::units::{key_and_value, setting};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream configs alter --topic orders --set retention.ms=1d \\
      --set cleanup.policy=compact,delete --yes
  hanzo-stream configs alter --broker 1 --delete log.cleaner.threads
  hanzo-stream configs alter --broker-logger 1 --set root=debug
  hanzo-stream configs alter --user alice --client etl \\
      --set producer_byte_rate=10MB
  hanzo-stream configs alter --ip-default --set connection_creation_rate=20";

/// Arguments of `configs alter`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(group(ArgGroup::new("change").required(true).multiple(true).args(["set", "delete", "append", "subtract"])))]
pub struct AlterArguments {
    #[command(flatten)]
    resource: ResourceArguments,
    /// Set a key, such as retention.ms=7d or retention.bytes=41GB; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting, add = ArgValueCandidates::new(completions::keys_to_set))]
    pub(super) set: Vec<(String, String)>,
    /// Reset a key to its default; may be repeated
    #[arg(long, value_name = "KEY", add = ArgValueCandidates::new(completions::keys))]
    pub(super) delete: Vec<String>,
    /// Add items to a list; may be repeated
    #[arg(long, value_name = "KEY=ITEM,...", value_parser = key_and_value)]
    pub(super) append: Vec<(String, String)>,
    /// Remove items from a list; may be repeated
    #[arg(long, value_name = "KEY=ITEM,...", value_parser = key_and_value)]
    pub(super) subtract: Vec<(String, String)>,
    /// Only validate the change
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not prompt if the change deletes records (needed without a terminal)
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    pub(super) connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: AlterArguments) -> Result<(), CliError> {
    let resource = match arguments.resource.whose() {
        Whose::Resource(resource) => resource,
        Whose::Quotas(entity) => return quotas::alter(&arguments, entity).await,
        Whose::AllQuotas => {
            return Err(CliError::usage("--quotas is only for describe: give --user, --client or --ip"));
        }
    };
    let change = |operation| {
        move |(name, value): &(String, String)| ConfigChange {
            name: name.clone(),
            operation,
            value: Some(value.clone()),
        }
    };
    let delete = |name: &String| ConfigChange { name: name.clone(), operation: ConfigOperation::Delete, value: None };
    let changes: Vec<ConfigChange> = arguments
        .set
        .iter()
        .map(change(ConfigOperation::Set))
        .chain(arguments.append.iter().map(change(ConfigOperation::Append)))
        .chain(arguments.subtract.iter().map(change(ConfigOperation::Subtract)))
        .chain(arguments.delete.iter().map(delete))
        .collect();
    let client = arguments.connection.client()?;
    let what = what(&resource);
    let unknown = unknown_keys(&client, &resource, &arguments.delete).await;
    for name in &unknown {
        eprintln!("note: there is no key '{name}'; `configs describe --all` shows the keys of {what}");
    }
    warn_of_tiny_retention(&arguments.set);
    if !arguments.dry_run && !arguments.yes {
        confirm_loss(&arguments.connection, &client, &resource, &changes).await?;
    }
    let hold = hold_change(&client, &resource, &changes).await;
    client
        .alter_configs(&resource, &changes, arguments.dry_run)
        .await
        .tried(|| format!("altering the configuration of {what}"))?;
    print_notes(&client, &hold).await;
    crate::validation::warn_after_changes(&client, &resource, &changes).await;
    warn_of_dead_letter_topic(&client, &arguments.set).await;
    if arguments.dry_run {
        warn_of_loss(&client, &resource, &changes).await;
    }
    if arguments.connection.is_json() {
        return print_json(&json!({
            "resource_type": resource.resource_type.name(),
            "name": resource.name,
            "changes": changes.len(),
            "altered": !arguments.dry_run,
        }));
    }
    let done = if arguments.dry_run { "could be altered" } else { "altered" };
    let known = changes.len() - unknown.len();
    let plural = if known == 1 { "" } else { "s" };
    print(&format!("{what} {done}: {known} key{plural}\n"))
}

async fn warn_of_dead_letter_topic(client: &Client, set: &[(String, String)]) {
    for (_, topic) in set.iter().filter(|(key, topic)| key == DEAD_LETTER_TOPIC_KEY && !topic.trim().is_empty()) {
        if let Some(warning) = check_dead_letter_topic(client, topic.trim()).await {
            eprintln!("hanzo-stream: warning: {warning}");
        }
    }
}

/// Those of `names` that are no keys of a topic. Of other resources a broker shows only the keys that are set.
async fn unknown_keys<'a>(client: &Client, resource: &ConfigResource, names: &'a [String]) -> Vec<&'a String> {
    if names.is_empty() || resource.resource_type != ResourceType::Topic {
        return Vec::new();
    }
    // Who may alter need not be allowed to describe.
    let Ok(entries) = client.describe_configs(resource, false).await else { return Vec::new() };
    names.iter().filter(|name| !entries.iter().any(|entry| entry.name == **name)).collect()
}
