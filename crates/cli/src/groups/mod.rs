//! `groups`: one file a command.

mod blocked;
mod delete;
mod delete_offsets;
pub(crate) mod describe;
mod in_flight;
pub(crate) mod lag;
pub(crate) mod list;
mod names;
pub(crate) mod progress;
mod reset_offsets;
mod speed;
mod standstill;

use clap::Subcommand;

use crate::error::CliError;

/// Commands about consumer groups.
#[derive(Debug, Subcommand)]
pub enum GroupsCommand {
    /// List groups with their lag
    List(list::ListArguments),
    /// Show offsets, lag and members of groups
    Describe(describe::DescribeArguments),
    /// Reset the offsets of an inactive group; a preview, unless --execute is given
    ResetOffsets(reset_offsets::ResetOffsetsArguments),
    /// Delete a group's offsets in topics that it no longer consumes
    DeleteOffsets(delete_offsets::DeleteOffsetsArguments),
    /// Delete inactive groups and their offsets
    Delete(delete::DeleteArguments),
}

pub(crate) async fn run(command: GroupsCommand) -> Result<(), CliError> {
    match command {
        GroupsCommand::List(arguments) => list::run(arguments).await,
        GroupsCommand::Describe(arguments) => describe::run(arguments).await,
        GroupsCommand::ResetOffsets(arguments) => reset_offsets::run(arguments).await,
        GroupsCommand::DeleteOffsets(arguments) => delete_offsets::run(arguments).await,
        GroupsCommand::Delete(arguments) => delete::run(arguments).await,
    }
}
