//! `groups delete`.

use std::collections::BTreeSet;

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::{Value, json};
use stream_admin::holds::group_deletion_warning;
use stream_client::Client;

use crate::cluster_name::ClusterName;
use crate::completions;
use crate::confirm::{DRY_RUN, Preview, can_ask, confirm_preview};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::holds::Holds;
use crate::output::{escaped, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream groups delete billing --dry-run
      shows the topics in which it has offsets
  hanzo-stream groups delete billing";

/// Arguments of `groups delete`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DeleteArguments {
    /// The groups' ids
    #[arg(required = true, add = ArgValueCandidates::new(completions::groups))]
    groups: Vec<String>,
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
    if arguments.dry_run {
        return dry_run(&client, &arguments).await;
    }

    let prompts = !arguments.yes && can_ask();
    if prompts {
        let cluster = ClusterName::of(&arguments.connection, &client).await?;
        confirm_preview(&cluster, async || preview(&client, &arguments.groups).await).await?;
    }

    let mut results = Vec::new();
    for group in &arguments.groups {
        client.delete_group(group).await.tried(|| format!("deleting group '{group}'"))?;
        if !prompts {
            for warning in hold_warnings(&client, group).await {
                eprintln!("hanzo-stream: warning: {warning}");
            }
        }
        if !arguments.connection.is_json() {
            print(&format!("{group} deleted\n"))?;
        }
        results.push(json!({"group": group, "deleted": true}));
    }
    if arguments.connection.is_json() { print_json(&results.into()) } else { Ok(()) }
}

async fn dry_run(client: &Client, arguments: &DeleteArguments) -> Result<(), CliError> {
    let preview = preview(client, &arguments.groups).await?;
    preview.print();

    if arguments.connection.is_json() {
        let result = |group: &String| json!({"group": group, "deleted": false});
        return print_json(&arguments.groups.iter().map(result).collect::<Value>());
    }
    print(&format!("would {}\n{DRY_RUN}", preview.question.unwrap_or_default()))
}

/// Says which offsets each group loses. A group that cannot be deleted fails here, before the first is.
async fn preview(client: &Client, groups: &[String]) -> Result<Preview, CliError> {
    let mut preview = Preview::default();
    for group in groups {
        let tried = || format!("deleting group '{group}'");
        let described = client.describe_any_group(group).await.tried(tried)?;
        if !described.members.is_empty() {
            return Err(CliError::refused(tried(), "it has members (NON_EMPTY_GROUP); stop them first"));
        }

        let is_share = client.find_share_group(group).await.tried(tried)?.is_some();
        let positions = client.group_positions(group, is_share).await.tried(tried)?;
        let topics: BTreeSet<&str> = positions.keys().map(|(topic, _)| topic.as_str()).collect();
        if !topics.is_empty() {
            let key = if is_share { "share.auto.offset.reset" } else { "auto.offset.reset" };
            preview.warn(format!(
                "group '{}' loses its offsets in {}; if it consumes again, {key} decides where it starts",
                escaped(group),
                Vec::from_iter(topics).join(", ")
            ));
        }

        for warning in hold_warnings(client, group).await {
            preview.warn(warning);
        }
    }

    let plural = if groups.len() == 1 { "" } else { "s" };
    preview.question = Some(format!("delete group{plural} {}", groups.join(", ")));
    Ok(preview)
}

async fn hold_warnings(client: &Client, group: &str) -> Vec<String> {
    Holds::of_group(client, group).await.0.iter().map(|hold| group_deletion_warning(&hold.topic, group)).collect()
}
