//! The commands, and the one place where they are told apart.

use std::pin::Pin;
use std::process::ExitCode;

use clap::Subcommand;

use crate::consume::archive::ArchiveSource;
use crate::error::CliError;
use crate::{
    acls, backup, catalog, cluster, completions, configs, consume, dead_letters, dump, groups, man, mirror, perf,
    produce, queues, schemas, topics, users,
};

/// A command that is a client, or needs no broker at all.
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant)]
pub enum Command {
    /// Create, list, describe, alter and delete topics
    #[command(subcommand)]
    Topics(topics::TopicsCommand),
    /// List, describe, reset and delete consumer groups
    #[command(subcommand)]
    Groups(groups::GroupsCommand),
    /// Create, list and describe task queues
    #[command(subcommand)]
    Queues(queues::QueuesCommand),
    /// Send the lines of standard input to a topic
    Produce(produce::ProduceArguments),
    /// Print the records of a topic
    Consume(consume::ConsumeArguments),
    /// List, print, register, check and delete schemas of the schema registry
    #[command(subcommand)]
    Schemas(schemas::SchemasCommand),
    /// Inspect and replay invalid records and failed queue tasks
    #[command(subcommand)]
    DeadLetters(dead_letters::DeadLettersCommand),
    /// Add, list and remove ACLs
    #[command(subcommand)]
    Acls(acls::AclsCommand),
    /// Create, list and delete SCRAM users
    #[command(subcommand)]
    Users(users::UsersCommand),
    /// Describe and alter topic, broker and group configurations, and client quotas
    #[command(subcommand)]
    Configs(configs::ConfigsCommand),
    /// Inspect and manage brokers, the quorum, log directories, reassignments and transactions
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// List and take backups, and take over the object store
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Copy another cluster with equal offsets, to migrate from it or to stand by for it
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),
    /// Print log segments, indexes and snapshots, without a broker
    Dump(dump::DumpArguments),
    /// Measure produce, consume and end-to-end latency
    #[command(subcommand)]
    Perf(perf::PerfCommand),
    /// Compare the cluster with a catalog file of topics, users, ACLs and quotas
    Plan(catalog::PlanArguments),
    /// Apply a catalog file of topics, users, ACLs and quotas to the cluster
    Apply(catalog::ApplyArguments),
    /// Export the cluster as a catalog file for plan and apply
    Export(catalog::ExportArguments),
    /// Print a completion script for a shell
    Completions(completions::CompletionsArguments),
    /// Print the manual page
    Man(man::ManArguments),
}

impl Command {
    /// The archive that the command is to read. The caller opens its store.
    pub fn archive(&mut self) -> Option<&mut ArchiveSource> {
        let selection = match self {
            Command::Consume(arguments) => &mut arguments.selection,
            Command::Topics(topics::TopicsCommand::Stats(arguments)) => &mut arguments.selection,
            _ => return None,
        };
        selection.source.archive.then_some(&mut selection.source)
    }
}

/// Runs a command; `whole` is the command line that it is part of.
// Not inlined: its futures would be compiled a second time, with the binary.
#[inline(never)]
pub fn run(command: Command, whole: clap::Command) -> ExitCode {
    exit_code(dispatch(command, whole))
}

/// Prints the error, if there is one to show.
pub(crate) fn exit_code(result: Result<(), CliError>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is_closed_pipe() => ExitCode::SUCCESS,
        Err(error) => {
            if !error.is_silent() {
                eprintln!("hanzo-stream: {error}");
            }
            error.exit_code()
        }
    }
}

fn dispatch(command: Command, whole: clap::Command) -> Result<(), CliError> {
    match command {
        Command::Dump(arguments) => dump::run(&arguments),
        Command::Completions(arguments) => completions::run(&arguments),
        Command::Man(arguments) => man::run(&arguments, whole),
        Command::Plan(arguments) => block_on(catalog::plan(arguments))?,
        Command::Apply(arguments) => block_on(catalog::apply(arguments))?,
        Command::Export(arguments) => block_on(catalog::export(arguments))?,
        Command::Topics(command) => block_on(topics::run(command))?,
        Command::Groups(command) => block_on(groups::run(command))?,
        Command::Queues(command) => block_on(queues::run(command))?,
        Command::Produce(arguments) => block_on(produce::run(arguments))?,
        Command::Consume(arguments) => block_on(consume::run(arguments))?,
        Command::Schemas(command) => block_on(schemas::run(command))?,
        Command::DeadLetters(command) => block_on(dead_letters::run(command))?,
        Command::Acls(command) => block_on(acls::run(command))?,
        Command::Users(command) => block_on(users::run(command))?,
        Command::Configs(command) => block_on(configs::run(command))?,
        Command::Cluster(command) => block_on(cluster::run(command))?,
        Command::Backup(command) => block_on(backup::run(command))?,
        Command::Mirror(command) => block_on(mirror::run(command))?,
        Command::Perf(command) => block_on(perf::run(command))?,
    }
}

/// One thread is enough for a client, and starts at once.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> Result<T, CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| CliError::local("starting", &error))?;
    // One type for all commands: the runtime's code is compiled once, not with each of them.
    let work: Pin<Box<dyn Future<Output = T> + '_>> = Box::pin(work);
    let result = runtime.block_on(work);
    // A thread may still wait for standard input.
    runtime.shutdown_background();
    Ok(result)
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::*;

    #[derive(Parser)]
    #[command(name = "hanzo-stream")]
    struct Whole {
        #[command(subcommand)]
        command: Command,
    }

    fn each_leaf(command: &clap::Command, check: &mut impl FnMut(&clap::Command)) {
        if !command.has_subcommands() && !command.is_hide_set() {
            check(command);
        }
        command.get_subcommands().for_each(|command| each_leaf(command, check));
    }

    #[test]
    fn the_command_line_is_well_formed() {
        Whole::command().debug_assert();
    }

    #[test]
    fn the_help_of_every_command_has_an_example_that_parses() {
        each_leaf(&Whole::command(), &mut |command| {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let is_long = |line: &&str| line.contains("hanzo-stream ") && line.len() > 80;
            assert_eq!(help.lines().find(is_long), None, "clap would break it into two commands");
            let help = help.replace("\\\n     ", "");
            let examples: Vec<&str> = help.lines().filter(|line| line.contains("hanzo-stream ")).collect();
            assert!(!examples.is_empty(), "{} has no example", command.get_name());
            for example in examples {
                let line = example.split_once("hanzo-stream ").map(|(_, words)| words).unwrap_or_default();
                let line = line.split(" | ").next().unwrap_or_default().split(" > ").next().unwrap_or_default();
                let line = line.split(" < ").next().unwrap_or_default();
                let words = line.split_whitespace().map(|word| word.trim_matches('\''));
                let parsed = Whole::try_parse_from(["hanzo-stream"].into_iter().chain(words));
                assert!(
                    parsed.is_ok(),
                    "{example}: {}",
                    parsed.err().map(|error| error.to_string()).unwrap_or_default()
                );
            }
        });
    }
}
