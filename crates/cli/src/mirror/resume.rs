//! `mirror resume`. The group is deleted here, because its members and commits are what stops the copy.

use clap::Args;
use serde_json::json;
use stream_mirror::api::{Change, ChangeRequest, Status};
use stream_types::{ErrorCode, ProblemKind};

use super::session::{POLL_INTERVAL, Session};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{escaped, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream mirror resume billing
      once the group's members here have stopped";

/// Arguments of `mirror resume`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ResumeArguments {
    /// The group. Its offsets here are replaced by those of the source
    #[arg(value_name = "GROUP")]
    group: String,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(super) async fn run(arguments: &ResumeArguments) -> Result<(), CliError> {
    let (session, group) = (Session::new(&arguments.connection, "resuming the group")?, &arguments.group);
    let is_copied = |status: &Status| status.groups.iter().find(|it| it.group == *group).map(|it| it.copied);
    let request = ChangeRequest::new(None, Change::ResumeGroups(vec![group.clone()]));
    // Nothing is deleted unless the caller may finish, and the source can replace it.
    session.change(&ChangeRequest { is_dry_run: true, ..request.clone() }).await?;
    let mut status = session.status(true).await?;
    if let Some(problem) = status.problems.iter().find(|problem| problem.is(&ProblemKind::MirrorSource)) {
        return Err(session.refused(&problem.message));
    }
    if !is_copied(&status)
        .ok_or_else(|| session.refused(format!("the source has no offsets of mirror topics for '{group}'")))?
    {
        delete_here(&session, &status, group).await?;
    }
    // A round that began before the deletion can mark the group as moved once more.
    let began = session.status(false).await?.timestamp;
    while is_copied(&status) != Some(true) || status.synced_timestamp < Some(began) {
        if session.time_left().is_zero() {
            return Err(session.refused("its offsets are not copied yet: see 'hanzo-stream mirror status'"));
        }
        if is_copied(&status) != Some(true) {
            session.change(&request).await?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        status = session.status(true).await?;
    }
    match arguments.connection.is_json() {
        true => print_json(&json!({"group": group, "copied": true})),
        false => print(&format!("group '{}' is copied again\n", escaped(group))),
    }
}

async fn delete_here(session: &Session, status: &Status, group: &str) -> Result<(), CliError> {
    let tried = || session.tried.to_owned();
    let is_share =
        session.client.list_groups().await.tried(tried)?.iter().any(|it| it.group_id == group && it.is_share());
    let positions = session.client.group_positions(group, is_share).await.tried(tried)?;
    if let Some((topic, _)) = positions.keys().find(|(topic, _)| !status.copying().any(|it| it.name == *topic)) {
        return Err(session.refused(format!(
            "it would lose its offsets of {topic}, which is not copied: remove them first, with the command groups delete-offsets"
        )));
    }
    match session.client.delete_group(group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(()),
        Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => {
            Err(session.refused("it has members here: stop them first"))
        }
        deleted => deleted.tried(tried),
    }
}
