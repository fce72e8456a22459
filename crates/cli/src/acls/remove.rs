//! `acls remove`.

use clap::Args;
use serde_json::json;
use stream_client::Acl;
use stream_security::acl::Permission;

use super::plan::filters;
use super::removal::warn_of_removal;
use super::{EntryArguments, ResourceArguments, as_json, as_rows, count};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream acls remove --principal User:billing
      previews the removal of all of the user's ACLs
  hanzo-stream acls remove --principal User:billing --consumer \\
      --topic llm_usage --group billing-agg --yes";

/// Arguments of `acls remove`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct RemoveArguments {
    #[command(flatten)]
    entries: EntryArguments,
    /// Only ALLOW ACLs
    #[arg(long, conflicts_with = "deny")]
    allow: bool,
    /// Only DENY ACLs
    #[arg(long)]
    deny: bool,
    /// Remove the matching ACLs
    #[arg(short, long)]
    yes: bool,
    /// Only show what would be removed (the default without --yes)
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    #[command(flatten)]
    resources: ResourceArguments,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: RemoveArguments) -> Result<(), CliError> {
    if arguments.entries.principal.is_empty() && arguments.resources.resources().is_empty() {
        return Err(CliError::usage("missing filter: give at least a --principal or a resource such as --topic"));
    }
    let permission = if arguments.deny { Some(Permission::Deny) } else { arguments.allow.then_some(Permission::Allow) };
    let filters = filters(&arguments.resources, &arguments.entries, permission, None).map_err(CliError::usage)?;
    let client = arguments.connection.client()?;
    let mut acls: Vec<Acl> = Vec::new();
    if arguments.yes {
        acls = client.delete_acls(&filters).await.tried(|| "removing ACLs".to_owned())?;
    } else {
        for filter in &filters {
            acls.extend(client.describe_acls(filter).await.tried(|| "looking for ACLs to remove".to_owned())?);
        }
        acls.sort();
        acls.dedup();
    }

    report(&arguments, &acls)?;
    warn_of_removal(&client, &acls).await;
    Ok(())
}

fn report(arguments: &RemoveArguments, acls: &[Acl]) -> Result<(), CliError> {
    if arguments.connection.is_json() {
        return print_json(&json!({"removed": arguments.yes, "acls": as_json(acls)}));
    }

    as_rows(acls).print_or("there is no such ACL")?;
    if acls.is_empty() {
        return Ok(());
    }
    print(&if arguments.yes {
        format!("{} removed\n", count(acls))
    } else {
        "this was a preview; add --yes to remove them\n".to_owned()
    })
}
