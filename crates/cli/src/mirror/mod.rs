//! `mirror`: copies another cluster with equal offsets, and switches over to the copy.

mod copy_back;
mod demote;
mod promote;
mod resume;
mod session;
mod skip;
mod start;
mod status;
mod verify;

use clap::{Args, Subcommand};
use stream_mirror::api::{Change, ChangeRequest, Finding, Status};

use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::escaped;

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
    /// Leave ACLs, groups or other things out of the copy and the review
    Skip(skip::SkipArguments),
    /// Discard the offsets of a group that was used here, and copy it again
    Resume(resume::ResumeArguments),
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
        ChangeRequest { is_dry_run, ..ChangeRequest::new((!self.all).then(|| Vec::from_iter(topics)), change) }
    }
}

fn print_warnings(warnings: &[String]) {
    warnings.iter().for_each(|warning| eprintln!("hanzo-stream: warning: {}", escaped(warning)));
}

/// One line for each, with the item that `mirror skip` takes.
fn difference_lines(differences: &[Finding]) -> String {
    differences.iter().map(|it| format!("differs ({}): {}\n", it.kind, escaped(&it.message))).collect()
}

pub(crate) async fn run(command: MirrorCommand) -> Result<(), CliError> {
    match command {
        MirrorCommand::Start(arguments) => Box::pin(start::run(&arguments)).await,
        MirrorCommand::Status(arguments) => status::run(&arguments).await,
        MirrorCommand::Verify(arguments) => Box::pin(verify::run(&arguments)).await,
        MirrorCommand::Promote(arguments) => promote::run(&arguments).await,
        MirrorCommand::Demote(arguments) => demote::run(&arguments).await,
        MirrorCommand::Skip(arguments) => skip::run(&arguments).await,
        MirrorCommand::Resume(arguments) => Box::pin(resume::run(&arguments)).await,
    }
}

/// What the mirror coordinator last saw, for commands outside `mirror`.
pub(crate) async fn last_status(connection: &ConnectionArguments) -> Result<Status, CliError> {
    session::Session::new(connection, "reading the mirror's status")?.status(false).await
}
