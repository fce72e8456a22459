//! `users delete`.

use std::collections::BTreeMap;

use clap::Args;
use serde_json::{Value, json};
use stream_client::{Client, ClientError};
use stream_types::ErrorCode;

use super::{MechanismArgument, mechanisms, warn_of_declared_password};
use crate::cluster_name::ClusterName;
use crate::confirm::{DRY_RUN, Preview, can_ask, confirm_preview};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{escaped, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream users delete billing --dry-run
  hanzo-stream users delete billing
  hanzo-stream users delete billing --mechanism SCRAM-SHA-256 --if-exists";

/// Arguments of `users delete`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DeleteArguments {
    /// The users' names
    #[arg(required = true)]
    names: Vec<String>,
    /// Only the credentials for this mechanism
    #[arg(long, value_enum, ignore_case = true)]
    mechanism: Vec<MechanismArgument>,
    /// Skip users that do not exist
    #[arg(long)]
    if_exists: bool,
    /// Do not prompt for confirmation (scripts are never prompted)
    #[arg(short, long)]
    yes: bool,
    /// Show what would be deleted, and delete nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: DeleteArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    // Before the deletion, after which a user who deletes itself could not ask. Only warnings depend on them.
    let declared = super::declared(&client).await.unwrap_or_default();

    if arguments.dry_run {
        for name in arguments.names.iter().filter(|name| declared.contains_key(*name)) {
            warn_of_declared_password(name);
        }
        return dry_run(&client, &arguments).await;
    }
    if !arguments.yes && can_ask() {
        let cluster = ClusterName::of(&arguments.connection, &client).await?;
        confirm_preview(&cluster, async || Ok(preview(&client, &stored(&client, &arguments).await?))).await?;
    }

    // Its own user last, because that closes this command's connections.
    let own_user = client.username();
    let mut users: Vec<&String> = arguments.names.iter().collect();
    users.sort_by_key(|name| own_user.as_ref() == Some(*name));

    let mut results = Vec::new();
    for name in users {
        let outcome = client.delete_scram_credentials(name, &mechanisms(&arguments.mechanism)).await;
        if declared.contains_key(name) {
            warn_of_declared_password(name);
        }
        let deleted = match outcome {
            Ok(deleted) => deleted,
            Err(error) if arguments.if_exists && error.code() == Some(ErrorCode::ResourceNotFound) => Vec::new(),
            Err(error) => return Err(error).tried(|| format!("deleting user '{name}'")),
        };

        let names: Vec<&str> = deleted.iter().map(|mechanism| mechanism.name()).collect();
        if !arguments.connection.is_json() {
            print(&match names.is_empty() {
                true if declared.contains_key(name) => format!("{name} has no stored password\n"),
                true if name.starts_with("User:") => format!("{name} does not exist; give the name without User:\n"),
                true => format!("{name} does not exist\n"),
                false => format!("{name} deleted: {}\n", names.join(", ")),
            })?;
        }
        results.push(json!({"name": name, "deleted": names}));
    }

    if arguments.connection.is_json() { print_json(&results.into()) } else { Ok(()) }
}

async fn dry_run(client: &Client, arguments: &DeleteArguments) -> Result<(), CliError> {
    let stored = stored(client, arguments).await?;
    let preview = preview(client, &stored);
    preview.print();

    if arguments.connection.is_json() {
        let result = |name: &String| json!({"name": name, "deleted": stored.get(name).cloned().unwrap_or_default(), "dry_run": true});
        return print_json(&arguments.names.iter().map(result).collect::<Value>());
    }
    print(&format!("would {}\n{DRY_RUN}", preview.question.as_deref().unwrap_or("delete no user")))
}

/// The mechanisms whose credentials the command deletes, by user. A missing user fails here, before the first is deleted.
async fn stored(client: &Client, arguments: &DeleteArguments) -> Result<BTreeMap<String, Vec<String>>, CliError> {
    let users = client.scram_users(None).await.tried(|| "reading users".to_owned())?;
    let selected = mechanisms(&arguments.mechanism);

    let mut stored = BTreeMap::new();
    for name in &arguments.names {
        let credentials = users.iter().filter(|user| user.name == *name).flat_map(|user| &user.credentials);
        let mut names: Vec<String> = credentials.map(|(mechanism, _)| mechanism.clone()).collect();
        names.retain(|name| selected.iter().any(|mechanism| mechanism.name() == name.as_str()));

        if !names.is_empty() {
            stored.insert(name.clone(), names);
        } else if !arguments.if_exists {
            let missing = ClientError::refused(format!("user '{name}'"), ErrorCode::ResourceNotFound);
            return Err(missing).tried(|| format!("deleting user '{name}'"));
        }
    }
    Ok(stored)
}

fn preview(client: &Client, stored: &BTreeMap<String, Vec<String>>) -> Preview {
    let mut preview = Preview::default();
    for (name, mechanisms) in stored {
        let (name, mechanisms) = (escaped(name), mechanisms.join(" or "));
        preview.warn(format!("{name} can no longer log in with {mechanisms}; its ACLs and quotas stay"));
    }
    if client.username().is_some_and(|own| stored.contains_key(&own)) {
        preview.warn("you are logged in as one of these users".to_owned());
    }

    if !stored.is_empty() {
        let names: Vec<&str> = stored.keys().map(String::as_str).collect();
        preview.question = Some(format!("delete the credentials of {}", names.join(", ")));
    }
    preview
}
