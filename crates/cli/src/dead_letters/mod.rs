//! `dead-letters`: one file a command.

mod list;
mod replay;
mod selection;
mod show;

use clap::Subcommand;

use crate::error::CliError;

/// Commands about records that did not fit their schema and were moved away.
#[derive(Debug, Subcommand)]
pub enum DeadLettersCommand {
    /// Count dead letters by topic and reason
    List(list::ListArguments),
    /// Show the latest dead letters with their values and reasons
    Show(show::ShowArguments),
    /// Replay dead letters; they are validated again
    Replay(replay::ReplayArguments),
}

pub(crate) async fn run(command: DeadLettersCommand) -> Result<(), CliError> {
    match command {
        DeadLettersCommand::List(arguments) => list::run(arguments).await,
        DeadLettersCommand::Show(arguments) => show::run(arguments).await,
        DeadLettersCommand::Replay(arguments) => replay::run(arguments).await,
    }
}
