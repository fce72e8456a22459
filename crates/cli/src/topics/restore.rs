//! `topics restore`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use stream_admin::text::bytes;
use stream_client::{Client, ClientError, RestoreRefusal, RestoreReport, RestoreTopic, wall_millis};
use stream_types::ErrorCode;
use tokio::time::{Instant, sleep};

use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried, short_reason};
use crate::output::{escaped, print, print_json};
use crate::progress;
use crate::time::{format_moment, parse_moment};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics restore orders
      a deleted topic, as it was just before its deletion
  hanzo-stream topics restore orders --as orders_before
      the records that a purge or a lowered retention has taken
  hanzo-stream topics restore orders --as orders_earlier --at 15m --dry-run

The brokers go on if this command is interrupted; run it again to wait for them. To cancel
a restore, delete the new topic. --timeout limits the wait.";

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Between two lines of progress, where there is no terminal for a bar.
const LINE_INTERVAL: Duration = Duration::from_secs(5);
/// Partitions that the text lists.
const SHOWN_MAX: usize = 12;

/// Arguments of `topics restore`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct RestoreArguments {
    /// The topic's name in the backups
    name: String,
    /// Restore it as it was at this time, such as 2026-03-01T12:00:00Z, or 15m for 15 minutes ago
    #[arg(long, value_name = "TIME", value_parser = |text: &str| parse_moment(text, wall_millis()))]
    at: Option<i64>,
    /// Give the restored topic this name
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Show what would be restored, and create nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// Waits for something, and says once for what.
struct Waiting {
    tried: String,
    deadline: Option<Instant>,
    said: Option<String>,
}

pub(crate) async fn run(arguments: RestoreArguments) -> Result<(), CliError> {
    let RestoreArguments { name: topic, at, new_name, dry_run, connection } = arguments;
    let request = RestoreTopic { name: new_name.unwrap_or_else(|| topic.clone()), topic, at, dry_run };
    let (client, deadline) = (connection.client()?, connection.timeout.map(|timeout| Instant::now() + timeout));
    let mut waiting = Waiting { tried: format!("restoring topic '{}'", request.topic), deadline, said: None };
    let report = begin(&client, &request, &mut waiting).await?;
    if !connection.is_json() {
        print(&describe(&report))?;
    }
    if !dry_run {
        wait(&client, &report, &mut waiting).await?;
    }
    if connection.is_json() {
        let mut value = json!(report);
        (value["time"], value["dry_run"]) = (format_moment(report.timestamp).into(), dry_run.into());
        return print_json(&value);
    }
    if dry_run {
        return print("this was a dry run, and nothing was created\n");
    }
    let reinstate =
        report.retention_command.iter().map(|command| format!("its retention is unlimited until you run: {command}\n"));
    print(&format!("{} restored\n{}", report.name, String::from_iter(reinstate)))
}

async fn begin(client: &Client, request: &RestoreTopic, waiting: &mut Waiting) -> Result<RestoreReport, CliError> {
    loop {
        match client.restore_topic(request).await {
            Ok(Ok(report)) => return Ok(report),
            Ok(Err(refusal)) => waiting.endure(Some(refusal), RETRY_INTERVAL).await?,
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {
                return Err(CliError::refused(&waiting.tried, "the broker runs a release without this command"));
            }
            // The request can be repeated, and a broker that has responded before is probably restarting.
            Err(error) if error.is_unreachable() && waiting.said.is_some() => {
                waiting.endure(Some(unreachable(&error)), RETRY_INTERVAL).await?
            }
            Err(error) => return Err(error).tried(|| waiting.tried.clone()),
        }
    }
}

async fn wait(client: &Client, report: &RestoreReport, waiting: &mut Waiting) -> Result<(), CliError> {
    let count = |start: i64, end: i64| u64::try_from(end - start).unwrap_or(0);
    let total: u64 = report.partitions.iter().map(|one| count(one.start_offset, one.end_offset)).sum();
    let (bar, mut next_line) = (progress::records(Some(total)), Instant::now() + LINE_INTERVAL);
    loop {
        let progress = match client.restore_progress(&report.name).await {
            Err(error) if error.is_unreachable() => {
                waiting.endure(Some(unreachable(&error)), RETRY_INTERVAL).await?;
                continue;
            }
            progress => progress.tried(|| waiting.tried.clone())?,
        };
        if progress.is_complete {
            bar.finish_and_clear();
            return Ok(());
        }
        let copied = progress.ends.iter().filter_map(|(partition, end)| {
            let planned = report.partitions.get(usize::try_from(*partition).ok()?)?;
            Some(count(planned.start_offset, planned.end_offset.min(*end)))
        });
        let copied: u64 = copied.sum();
        bar.set_position(copied);
        if bar.is_hidden() && Instant::now() >= next_line {
            next_line = Instant::now() + LINE_INTERVAL;
            eprintln!("restored {copied} of {total} offsets");
        }
        waiting.endure(progress.obstacle, POLL_INTERVAL).await?;
    }
}

fn unreachable(error: &ClientError) -> RestoreRefusal {
    RestoreRefusal::retriable(format!("no broker responds: {}", short_reason(error)))
}

impl Waiting {
    /// Pauses, unless the obstacle is permanent or the time is up.
    async fn endure(&mut self, obstacle: Option<RestoreRefusal>, pause: Duration) -> Result<(), CliError> {
        match obstacle {
            Some(RestoreRefusal { message, is_retriable: false }) => {
                return Err(CliError::refused(&self.tried, message));
            }
            Some(RestoreRefusal { message, .. }) if self.said.as_ref() != Some(&message) => {
                eprintln!("waiting: {}", escaped(&message));
                self.said = Some(message);
            }
            _ => {}
        }
        if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            let reason = "it is not complete after --timeout; run the command again to go on waiting";
            return Err(CliError::refused(&self.tried, reason));
        }
        sleep(pause).await;
        Ok(())
    }
}

fn describe(report: &RestoreReport) -> String {
    let before = report.before.as_ref().map(|change| format!(", just before its {change}")).unwrap_or_default();
    let mut lines = vec![
        format!("source      {} at {}{before}", report.topic, format_moment(report.timestamp)),
        format!("new topic   {}, about {}", report.name, bytes(report.bytes.cast_signed())),
    ];
    for one in report.partitions.iter().take(SHOWN_MAX) {
        lines.push(match one.end_offset - one.start_offset {
            ..=0 => format!("partition   {}: empty, at offset {}", one.partition, one.end_offset),
            _ => format!("partition   {}: offsets {} to {}", one.partition, one.start_offset, one.end_offset - 1),
        });
    }
    if report.partitions.len() > SHOWN_MAX {
        lines.push(format!("            and {} more; --output json has all", report.partitions.len() - SHOWN_MAX));
    }
    lines.push(format!(
        "commits     {}",
        if report.groups.is_empty() { "none".to_owned() } else { report.groups.join(", ") }
    ));
    lines.extend(
        report
            .other_changes
            .iter()
            .map(|(time, change)| format!("also kept   --at {}, before a {change}", format_moment(*time))),
    );
    lines.extend(report.warnings.iter().map(|warning| format!("warning     {warning}")));
    lines.iter().map(|line| escaped(line) + "\n").collect()
}
