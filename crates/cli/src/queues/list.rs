//! `queues list`.

use clap::Args;
use serde_json::json;
use stream_admin::figure::duration;

use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{Rows, cell, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream queues list";

/// Arguments of `queues list`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ListArguments {
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: ListArguments) -> Result<(), CliError> {
    let queues = super::find(&arguments.connection.client()?, None, None).await?;
    if arguments.connection.is_json() {
        return print_json(&json!(queues));
    }
    let mut rows =
        Rows::new(&["TOPIC", "GROUP", "BACKLOG", "OLDEST", "MEMBERS", "HTTP-HOSTS", "DEAD-LETTERS", "STALLED"]);
    for queue in queues {
        rows.push(vec![
            queue.activity.topic,
            queue.group,
            cell(queue.backlog),
            cell(queue.oldest_seconds.map(duration)),
            queue.members.len().to_string(),
            queue.activity.http_workers.len().to_string(),
            cell(queue.dead_letters),
            cell(queue.activity.stalls.first()),
        ]);
    }
    rows.print_or("no queues")
}
