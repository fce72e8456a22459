//! `schemas`: what the schema registry has, one file a command.

mod check;
mod delete;
mod file;
mod get;
mod import;
mod list;
mod register;

use clap::Subcommand;

use crate::error::CliError;

/// Commands about the schemas of records.
#[derive(Debug, Subcommand)]
pub enum SchemasCommand {
    /// List subjects with their versions
    List(list::ListArguments),
    /// Print a schema
    Get(get::GetArguments),
    /// Register a schema as the next version of a subject
    Register(register::RegisterArguments),
    /// Check a schema's compatibility without registering it
    Check(check::CheckArguments),
    /// Delete a subject, or one of its versions
    Delete(delete::DeleteArguments),
    /// Copy all schemas of another registry, with their ids
    Import(import::ImportArguments),
}

pub(crate) async fn run(command: SchemasCommand) -> Result<(), CliError> {
    match command {
        SchemasCommand::List(arguments) => list::run(arguments).await,
        SchemasCommand::Get(arguments) => get::run(arguments).await,
        SchemasCommand::Register(arguments) => register::run(arguments).await,
        SchemasCommand::Check(arguments) => check::run(arguments).await,
        SchemasCommand::Delete(arguments) => delete::run(arguments).await,
        SchemasCommand::Import(arguments) => Box::pin(import::run(arguments)).await,
    }
}
