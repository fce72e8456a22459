//! `mirror demote`.

use clap::Args;
use serde_json::json;
use stream_mirror::api::Change;

use super::TopicSelection;
use super::session::Session;
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream mirror demote --all
      stop transactional producers first; the others retry
  hanzo-stream mirror demote --all --undo";

/// Arguments of `mirror demote`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DemoteArguments {
    #[command(flatten)]
    selection: TopicSelection,
    /// Accept writes again; only if the other cluster was not promoted
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(super) async fn run(arguments: &DemoteArguments) -> Result<(), CliError> {
    let (change, tried, result) = match arguments.undo {
        true => (Change::UndoDemote, "undoing the demotion", "accepts writes"),
        false => (Change::Demote, "demoting", "is demoted, and accepts no writes"),
    };
    let session = Session::new(&arguments.connection, tried)?;
    let changed = session.change(&arguments.selection.request(change, false)).await?;
    session.check(&changed.refused)?;
    super::print_warnings(&changed.warnings);
    match changed.topics {
        topics if arguments.connection.is_json() => print_json(&json!({"topics": topics, "demoted": !arguments.undo})),
        topics if topics.is_empty() && arguments.undo => print("no topic is demoted\n"),
        topics if topics.is_empty() => Err(session.refused("this cluster has no topic of its own: demote the primary")),
        topics => print(&topics.iter().map(|topic| format!("{topic} {result}\n")).collect::<String>()),
    }
}
