//! `queues`: one file a command.

mod create;
mod describe;
mod list;

use clap::Subcommand;
use stream_admin::queues::{QueueDescription, describe_queues};
use stream_client::Client;
use stream_types::ErrorCode;

use crate::error::{CliError, Tried};

/// Commands about task queues.
#[derive(Debug, Subcommand)]
pub enum QueuesCommand {
    /// Create a topic and a share group with retries and dead letters
    Create(create::CreateArguments),
    /// List queues with their backlog and workers
    List(list::ListArguments),
    /// Show a queue's settings, backlog and workers, and why it is stalled
    Describe(describe::DescribeArguments),
}

pub(crate) async fn run(command: QueuesCommand) -> Result<(), CliError> {
    match command {
        QueuesCommand::Create(arguments) => create::run(arguments).await,
        QueuesCommand::List(arguments) => list::run(arguments).await,
        QueuesCommand::Describe(arguments) => describe::run(arguments).await,
    }
}

/// Every topic of every share group, or only these.
async fn find(client: &Client, topic: Option<&str>, group: Option<&str>) -> Result<Vec<QueueDescription>, CliError> {
    let listed = client.list_groups().await.tried(|| "listing queues".to_owned())?;
    let mut queues = Vec::new();
    for id in
        listed.iter().filter(|it| it.is_share()).map(|it| &it.group_id).filter(|id| group.is_none_or(|it| it == *id))
    {
        match async { describe_queues(client, &client.describe_share_group(id).await?, topic).await }.await {
            // It was deleted since it was listed.
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {}
            found => queues.extend(found.tried(|| format!("describing group '{id}'"))?),
        }
    }
    queues.sort_by(|one, other| (&one.activity.topic, &one.group).cmp(&(&other.activity.topic, &other.group)));
    Ok(queues)
}
