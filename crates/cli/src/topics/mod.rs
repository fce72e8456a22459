//! `topics`: one file a command.

mod alter;
mod create;
mod delete;
mod describe;
mod erase;
mod list;
pub(crate) mod names;
mod offsets;
mod problems;
pub(crate) mod purge;
mod restore;
mod stats;
mod tiers;

use clap::Subcommand;

use crate::error::CliError;

/// Commands about topics.
#[derive(Debug, Subcommand)]
pub enum TopicsCommand {
    /// Create a topic
    Create(create::CreateArguments),
    /// List topics
    List(list::ListArguments),
    /// Show partitions, replicas and configuration of topics
    Describe(describe::DescribeArguments),
    /// Add partitions to a topic, or change its configuration
    Alter(alter::AlterArguments),
    /// Delete topics and their records
    Delete(delete::DeleteArguments),
    /// Delete all records of a topic, or those before a time, and keep the topic
    Purge(purge::PurgeArguments),
    /// Erase a key from a compacted topic, and confirm that no replica serves its values
    Erase(erase::EraseArguments),
    /// Bring back a deleted topic, or records that a purge or retention has deleted
    Restore(restore::RestoreArguments),
    /// Show the earliest and latest offsets, or the offsets for a timestamp
    Offsets(offsets::OffsetsArguments),
    /// Count the records and bytes of each partition, and of the largest groups by key, header, field or time
    Stats(Box<stats::StatsArguments>),
    /// Show the topic's latest schema validation failures
    Problems(problems::ProblemsArguments),
}

pub(crate) async fn run(command: TopicsCommand) -> Result<(), CliError> {
    match command {
        TopicsCommand::Create(arguments) => create::run(arguments).await,
        TopicsCommand::List(arguments) => list::run(arguments).await,
        TopicsCommand::Describe(arguments) => describe::run(arguments).await,
        TopicsCommand::Alter(arguments) => alter::run(arguments).await,
        TopicsCommand::Delete(arguments) => delete::run(arguments).await,
        TopicsCommand::Purge(arguments) => purge::run(arguments).await,
        TopicsCommand::Erase(arguments) => erase::run(arguments).await,
        TopicsCommand::Restore(arguments) => restore::run(arguments).await,
        TopicsCommand::Offsets(arguments) => offsets::run(arguments).await,
        TopicsCommand::Stats(arguments) => stats::run(*arguments).await,
        TopicsCommand::Problems(arguments) => problems::run(arguments).await,
    }
}
