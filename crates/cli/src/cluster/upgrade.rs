//! `cluster upgrade`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use stream_client::{Client, ClientError, Target};
use stream_types::ErrorCode;
use tokio::time::{Instant, sleep};

use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster upgrade --dry-run
      checks that every node runs this release
  hanzo-stream cluster upgrade
      enables its features; nodes cannot be rolled back afterwards";

const HANZO_VERSION: &str = "hanzo.version";
const TRIED: &str = "upgrading the cluster";
/// How long a refusal is retried: the controller may not yet have heard a node that has just started.
const RETRY_MAX: Duration = Duration::from_secs(2);
const BACKOFF: Duration = Duration::from_millis(500);

/// Arguments of `cluster upgrade`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct UpgradeArguments {
    /// Check that every node supports the new level, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: UpgradeArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let offered = client.offered_versions(Target::Any).await.tried(|| TRIED.to_owned())?;
    let from = offered.finalized.iter().find(|(name, _)| name == HANZO_VERSION).map_or(0, |(_, level)| *level);
    let Some(&(_, _, to)) = offered.features.iter().find(|(name, _, _)| name == HANZO_VERSION) else {
        return Err(CliError::refused(
            TRIED,
            format!("a broker does not support {HANZO_VERSION}: upgrade every node first"),
        ));
    };
    if from < to {
        match raise(&client, to, arguments.dry_run).await {
            // The wording of a controller that predates the feature.
            Err(error) if error.to_string().contains("there is no feature") => {
                let reason =
                    format!("the active controller does not support {HANZO_VERSION} {to}: upgrade every node first");
                return Err(CliError::refused(TRIED, reason));
            }
            raised => raised.tried(|| TRIED.to_owned())?,
        }
    }
    if arguments.connection.is_json() {
        return print_json(&json!({"feature": HANZO_VERSION, "from": from, "to": to, "dry_run": arguments.dry_run}));
    }
    print(&match (from < to, arguments.dry_run) {
        (false, _) => format!("{HANZO_VERSION} is {to} already\n"),
        (true, true) => format!("{HANZO_VERSION} can be raised from {from} to {to}; nothing was changed\n"),
        (true, false) => format!("{HANZO_VERSION} raised from {from} to {to}\n"),
    })
}

async fn raise(client: &Client, level: i16, validate_only: bool) -> Result<(), ClientError> {
    let deadline = Instant::now() + RETRY_MAX;
    loop {
        match client.raise_feature(HANZO_VERSION, level, validate_only).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidUpdateVersion) && Instant::now() < deadline => {
                sleep(BACKOFF).await;
            }
            done => return done,
        }
    }
}
