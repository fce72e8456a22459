//! `dead-letters`: one file a command. Letters are read a batch at a time; what is remembered of them has a limit.

mod count;
mod duplicates;
mod letter;
mod list;
mod memory;
mod plan;
mod quiet;
mod read;
mod reason;
mod replay;
mod resend;
mod send;
mod show;

use clap::Subcommand;
pub use quiet::{LetterCount, LettersToReplay, Replayed, count_letters, replay_letters};

use crate::error::CliError;
pub use memory::DEFAULT_GROUP as REPLAY_GROUP;

/// Commands about records that did not fit their schema and were moved away.
#[derive(Debug, Subcommand)]
pub enum DeadLettersCommand {
    /// Count dead letters by topic and reason
    List(list::ListArguments),
    /// Show the latest dead letters with their values and validation errors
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
