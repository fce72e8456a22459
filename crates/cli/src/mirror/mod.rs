//! `mirror`: copies another cluster with equal offsets, and switches over to the copy.

mod demote;
mod promote;
mod session;
mod start;
mod status;
mod verify;

use clap::{Args, Subcommand};
use stream_mirror::api::{Change, ChangeRequest};

use crate::error::CliError;

/// The commands of `mirror`.
#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Copy topics from the cluster in hanzo.mirror.source.file, with their groups, ACLs and quotas
    Start(start::StartArguments),
    /// Show the state and lag of mirror topics, and which groups are copied
    Status(status::StatusArguments),
    /// Compare the records of both clusters
    Verify(verify::VerifyArguments),
    /// Stop copying, and accept writes
    Promote(promote::PromoteArguments),
    /// Stop writes on a primary, for a planned switch to its mirror
    Demote(demote::DemoteArguments),
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct TopicSelection {
    /// The topics
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Every topic that the command applies to
    #[arg(long)]
    all: bool,
}

impl TopicSelection {
    fn request(&self, change: Change, is_dry_run: bool) -> ChangeRequest {
        let topics = std::collections::BTreeSet::from_iter(self.topics.iter().cloned());
        ChangeRequest { topics: (!self.all).then(|| Vec::from_iter(topics)), is_dry_run, change }
    }
}

fn print_warnings(warnings: &[String]) {
    warnings.iter().for_each(|warning| eprintln!("hanzo-stream: warning: {warning}"));
}

pub(crate) async fn run(command: MirrorCommand) -> Result<(), CliError> {
    match command {
        MirrorCommand::Start(arguments) => start::run(&arguments).await,
        MirrorCommand::Status(arguments) => status::run(&arguments).await,
        MirrorCommand::Verify(arguments) => Box::pin(verify::run(&arguments)).await,
        MirrorCommand::Promote(arguments) => promote::run(&arguments).await,
        MirrorCommand::Demote(arguments) => demote::run(&arguments).await,
    }
}
