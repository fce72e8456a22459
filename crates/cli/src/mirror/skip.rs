//! `mirror skip`.

use clap::Args;
use serde_json::json;
use stream_mirror::api::{Change, ChangeRequest};
use stream_mirror::skip;

use super::session::Session;
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{escaped, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream mirror skip write-denials
      before you deny Write in the source
  hanzo-stream mirror skip group:legacy-etl replicas
  hanzo-stream mirror skip replicas --undo";

/// Arguments of `mirror skip`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SkipArguments {
    /// No longer copied: acls, write-denials, quotas, groups, group:ID, group-configs. No longer reviewed: schemas, users, replicas,
    /// tiering, archive, versions, transactions
    #[arg(value_name = "ITEM", required = true, value_parser = skip::parse)]
    items: Vec<String>,
    /// Copy or review them again
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(super) async fn run(arguments: &SkipArguments) -> Result<(), CliError> {
    let session = Session::new(&arguments.connection, "changing what the mirror leaves out")?;
    let change = Change::Skip { items: arguments.items.clone(), undo: arguments.undo };
    session.check(&session.change(&ChangeRequest::new(None, change)).await?.refused)?;
    let skipped = session.status(false).await?.skipped;
    match arguments.connection.is_json() {
        true => print_json(&json!({"skipped": skipped})),
        false if skipped.is_empty() => print("nothing is left out\n"),
        false => print(&format!("left out: {}; what was copied before stays\n", escaped(&skipped.join(", ")))),
    }
}
