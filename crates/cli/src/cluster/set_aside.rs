//! `cluster set-aside`.

use clap::Args;
use serde_json::json;
use stream_client::{Broker, SetAsideCopy};

use crate::cluster_name::ClusterName;
use crate::confirm::{DRY_RUN, confirm};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, bytes, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster set-aside
  hanzo-stream cluster set-aside --delete \\
      orders-0.kD3m1QfTSlWc0b7xH2pZ9g.1.committed
  hanzo-stream cluster set-aside --broker 1 --delete-all
      they may be the only copy of their records: read them with `dump --records` first";

/// Arguments of `cluster set-aside`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SetAsideArguments {
    /// Only this broker
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Delete the copy with this name or path; may be repeated
    #[arg(long, value_name = "NAME", group = "deletion")]
    delete: Vec<String>,
    /// Delete every copy
    #[arg(long, group = "deletion")]
    delete_all: bool,
    /// Do not prompt for confirmation (scripts are never prompted)
    #[arg(short, long, requires = "deletion")]
    yes: bool,
    /// Show the copies that would be deleted, and delete nothing
    #[arg(long, requires = "deletion")]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

type Found<'a> = Vec<(&'a Broker, SetAsideCopy)>;

pub(crate) async fn run(arguments: SetAsideArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let mut brokers = client.describe_cluster().await.tried(|| "listing the brokers".to_owned())?.brokers;
    brokers.retain(|broker| arguments.broker.is_none_or(|id| id == broker.id));
    if let Some(id) = arguments.broker.filter(|_| brokers.is_empty()) {
        return Err(CliError::usage(format!("broker {id} is not running: see `hanzo-stream cluster brokers`")));
    }
    let mut found = Found::new();
    for broker in &brokers {
        let tried = || format!("listing what broker {} has set aside", broker.id);
        found.extend(client.list_set_aside(broker).await.tried(tried)?.into_iter().map(|copy| (broker, copy)));
    }
    if arguments.delete.is_empty() && !arguments.delete_all {
        return show(&found, arguments.connection.is_json());
    }
    if !arguments.delete_all {
        found = select(found, &arguments.delete)?;
    }
    if arguments.dry_run {
        show(&found, arguments.connection.is_json())?;
        return if arguments.connection.is_json() { Ok(()) } else { print(DRY_RUN) };
    }
    if !arguments.yes && !found.is_empty() {
        let cluster = ClusterName::of(&arguments.connection, &client).await?;
        confirm(&cluster, &format!("delete {}, which may be the only copy of their records", total(&found)))?;
    }
    let mut deleted = Found::new();
    for copies in found.chunk_by(|one, next| one.0.id == next.0.id) {
        // By path: what is set aside after the listing has not been confirmed.
        let (broker, paths) = (copies[0].0, copies.iter().map(|(_, copy)| copy.path.as_str()).collect::<Vec<_>>());
        let tried = || format!("deleting what broker {} has set aside", broker.id);
        deleted
            .extend(client.delete_set_aside(broker, &paths).await.tried(tried)?.into_iter().map(|copy| (broker, copy)));
    }
    if arguments.connection.is_json() { show(&deleted, true) } else { print(&format!("deleted {}\n", total(&deleted))) }
}

/// Each name has to mean exactly one copy.
fn select<'a>(mut found: Found<'a>, names: &[String]) -> Result<Found<'a>, CliError> {
    let is_named = |copy: &SetAsideCopy, name: &String| copy.name == *name || copy.path == *name;
    for name in names {
        let problem = match found.iter().filter(|(_, copy)| is_named(copy, name)).count() {
            0 => format!("nothing is set aside as {name}: see `hanzo-stream cluster set-aside`"),
            1 => continue,
            count => format!("{count} copies are named {name}: give --broker and the copy's path"),
        };
        return Err(CliError::usage(problem));
    }
    found.retain(|(_, copy)| names.iter().any(|name| is_named(copy, name)));
    Ok(found)
}

fn size(size_bytes: u64) -> String {
    bytes(i64::try_from(size_bytes).unwrap_or(i64::MAX))
}

/// `2 set-aside copies (1.5 MiB)`.
fn total(found: &Found<'_>) -> String {
    let copies = if found.len() == 1 { "copy" } else { "copies" };
    format!("{} set-aside {copies} ({})", found.len(), size(found.iter().map(|(_, copy)| copy.size_bytes).sum()))
}

fn show(found: &Found<'_>, is_json: bool) -> Result<(), CliError> {
    if is_json {
        let as_json = |(broker, SetAsideCopy { name, path, size_bytes }): &(&Broker, SetAsideCopy)| json!({"broker": broker.id, "name": name, "path": path, "size_bytes": size_bytes});
        return print_json(&found.iter().map(as_json).collect());
    }
    let mut rows = Rows::new(&["BROKER", "SIZE", "PATH"]);
    for (broker, copy) in found {
        rows.push(vec![broker.id.to_string(), size(copy.size_bytes), copy.path.clone()]);
    }
    rows.print_or("nothing is set aside")
}
