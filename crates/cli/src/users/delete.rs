//! `users delete`.

use clap::Args;
use serde_json::json;
use stream_client::{AclFilter, Client};
use stream_security::acl::Permission;
use stream_security::sasl::scram::ScramMechanism;
use stream_types::ErrorCode;
use tokio::time::timeout;

use super::{MechanismArgument, mechanisms, warn_of_declared_password};
use crate::acls::warnings::{ALLOW_EVERYONE_KEY, WARNING_WAIT_MAX, allows_everyone};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{print, print_json, quoted};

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
    let is_open = allows_everyone(&client).await;

    let mut results = Vec::new();
    for name in &arguments.names {
        let advice = advice(&client, name, is_open, &arguments.connection).await;

        let mut deleted: Vec<ScramMechanism> = Vec::new();
        let mut absent = None;
        for mechanism in mechanisms(&arguments.mechanism) {
            match client.delete_scram_credential(name, mechanism).await {
                Ok(()) => deleted.push(mechanism),
                Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => absent = Some(error),
                Err(error) => return Err(error).tried(|| format!("deleting user '{name}'")),
            }
        }

        if declared.contains_key(name) {
            warn_of_declared_password(name);
        }
        if let Some(error) = absent.filter(|_| deleted.is_empty() && !arguments.if_exists) {
            return Err(error).tried(|| format!("deleting user '{name}'"));
        }

        let names: Vec<&str> = deleted.iter().map(|mechanism| mechanism.name()).collect();
        if !arguments.connection.is_json() {
            print(&match names.is_empty() {
                true if declared.contains_key(name) => format!("{name} has no stored password\n"),
                true if name.starts_with("User:") => format!("{name} does not exist; give the name without User:\n"),
                true => format!("{name} does not exist\n"),
                false => format!("{name} deleted: {}\n", names.join(", ")),
            })?;
        }
        if !deleted.is_empty() {
            eprintln!("warning: the open connections and delegation tokens of {name} stay logged in; {advice}");
            eprintln!("For super users, shared rights and tokens, see docs/security.md#revoke-access");
        }
        results.push(json!({"name": name, "deleted": names}));
    }

    if arguments.connection.is_json() { print_json(&results.into()) } else { Ok(()) }
}

/// The step that takes the rights from the user's open connections. `is_open` is what [`allows_everyone`] returned.
async fn advice(client: &Client, name: &str, is_open: Option<bool>, connection: &ConnectionArguments) -> String {
    const RESTART: &str = "restart the brokers one by one to close the connections";
    if is_open == Some(true) {
        return format!("{RESTART}, and leave its ACLs: with {ALLOW_EVERYONE_KEY}, a resource without any is open");
    }

    let principal = format!("User:{name}");
    let own = AclFilter { principal: Some(principal.clone()), permission: Some(Permission::Allow), ..AclFilter::ALL };
    match timeout(WARNING_WAIT_MAX, client.describe_acls(&own)).await {
        Ok(Ok(acls)) if acls.is_empty() => "no ACL of its own allows them anything".to_owned(),
        Ok(Err(error)) if error.code() == Some(ErrorCode::SecurityDisabled) => RESTART.to_owned(),
        _ => {
            // If the removal might open a resource, its preview says so.
            let yes = if is_open.is_some() { " --yes" } else { "" };
            let flags = format!("--allow --principal {}{yes}{}", quoted(&principal), connection.flags());
            format!("to stop them, remove its ACLs: hanzo-stream acls remove {flags}")
        }
    }
}
