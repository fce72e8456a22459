//! `users delete`.

use clap::Args;
use serde_json::json;
use stream_types::ErrorCode;

use super::{MechanismArgument, mechanisms, warn_of_declared_password};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{print, print_json};

const EXAMPLES: &str = "\
Examples:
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
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: DeleteArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    // Before the deletion, after which a user who deletes itself could not ask. Only warnings depend on them.
    let declared = super::declared(&client).await.unwrap_or_default();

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
