//! `mirror status`, and the progress of commands that wait.

use std::collections::VecDeque;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use stream_mirror::api::{Finding, Status};
use stream_mirror::peer::Role;
use stream_types::ProblemKind;

use super::session::{POLL_INTERVAL, Session};
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{Rows, escaped, print, print_json};
use crate::time::format_about;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream mirror status
  hanzo-stream mirror status --wait --timeout 2h
      until all that the source has now is here";

/// Between two lines of progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The estimate of the time left goes by this much of the past.
const ESTIMATE_WINDOW: Duration = Duration::from_secs(60);

/// Arguments of `mirror status`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct StatusArguments {
    /// Wait until the records and group offsets that the source has now are copied; --timeout is 60s by default
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// The lags that a waiting command has seen.
#[derive(Default)]
pub(super) struct LagTrend {
    samples: VecDeque<(Duration, i64)>,
    reported_at: Duration,
}

impl LagTrend {
    /// Adds a sample, and prints a line on stderr now and then. `waiting_for` is shown when no record is missing.
    pub(super) fn report(&mut self, session: &Session, status: &Status, waiting_for: &str) {
        let now = session.elapsed();
        self.samples.retain(|(at, _)| now - *at <= ESTIMATE_WINDOW);
        self.samples.extend(status.lag_records().map(|lag| (now, lag)));
        if now - self.reported_at >= REPORT_INTERVAL {
            self.reported_at = now;
            eprintln!("waiting: {}", escaped(&self.describe(status).unwrap_or_else(|| waiting_for.to_owned())));
        }
    }

    fn seconds_left(&self) -> Option<f64> {
        let ((first_at, first), (last_at, last)) = (*self.samples.front()?, *self.samples.back()?);
        (last < first).then(|| last as f64 * (last_at - first_at).as_secs_f64() / (first - last) as f64)
    }

    fn describe(&self, status: &Status) -> Option<String> {
        let lag = status.lag_records().filter(|lag| *lag > 0)?;

        // A copy that has started over may do so again, so no estimate holds.
        let is_repeated = |problem: &&Finding| {
            problem.is(&ProblemKind::MirrorIncomplete) && status.copying().any(|topic| topic.name == problem.name)
        };
        if let Some(problem) = status.problems.iter().find(is_repeated) {
            return Some(format!("{lag} records behind: {}", problem.message));
        }

        let left = self.seconds_left().map(|seconds| format!(", about {} left", format_about(seconds)));
        Some(format!("{lag} records behind{}", left.unwrap_or_default()))
    }
}

pub(super) async fn run(arguments: &StatusArguments) -> Result<(), CliError> {
    let session = Session::new(
        &arguments.connection,
        if arguments.wait { "waiting for the mirror" } else { "describing the mirror" },
    )?;
    let (mut status, mut trend) = (session.status(true).await?, LagTrend::default());
    let began = status.timestamp;
    let is_behind =
        |status: &Status| (status.all || status.copying().next().is_some()) && status.synced_timestamp < Some(began);
    trend.samples.extend(status.lag_records().map(|lag| (session.elapsed(), lag)));
    if !arguments.wait && status.lag_records() > Some(0) {
        // A second look, for the estimate.
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = session.status(false).await?;
        trend.samples.extend(status.lag_records().map(|lag| (session.elapsed(), lag)));
    }
    while arguments.wait && is_behind(&status) && !session.time_left().is_zero() {
        // Each look costs the source a round of requests, so a long wait looks less often.
        tokio::time::sleep((session.elapsed() / 10).clamp(POLL_INTERVAL, REPORT_INTERVAL).min(session.time_left()))
            .await;
        status = session.status(true).await?;
        trend.report(&session, &status, cause(&status));
    }
    if arguments.connection.is_json() {
        let mut report = json!(status);
        report["seconds_left"] = json!(trend.seconds_left());
        print_json(&report)?;
    } else {
        print(&render(&status, &trend))?;
    }
    match status.problems.iter().find(|problem| !problem.is(&ProblemKind::MirrorLateRecords)) {
        _ if !arguments.wait => Ok(()),
        Some(problem) => Err(session.refused(&problem.message)),
        None if status.topics.is_empty() && !status.all => Err(session.refused("there are no mirror topics")),
        None if is_behind(&status) => {
            Err(session.refused(format!("timed out: {}", trend.describe(&status).as_deref().unwrap_or(cause(&status)))))
        }
        None => Ok(()),
    }
}

fn cause(status: &Status) -> &str {
    let unknown = status.copying().find(|topic| topic.lag_records.is_none()).and_then(|topic| topic.obstacles.last());
    status
        .problems
        .first()
        .map(|problem| &problem.message)
        .or(unknown)
        .map_or("group offsets are not copied yet", String::as_str)
}

fn render(status: &Status, trend: &LagTrend) -> String {
    let mut topics = Rows::new(&["TOPIC", "STATE", "PARTITIONS", "LAG", "TIME LAG"]);
    for topic in &status.topics {
        let missing = || if topic.is_copying() { "unknown" } else { "-" }.to_owned();
        let records = topic.lag_records.map_or_else(missing, |lag| lag.to_string());
        let time = topic
            .lag_ms
            .map_or_else(missing, |ms| if ms < 1000 { format!("{ms} ms") } else { format_about(ms as f64 / 1000.0) });
        topics.push(vec![topic.name.clone(), topic.state.clone(), topic.partitions.len().to_string(), records, time]);
    }
    let mut text = topics.render_or("there are no mirror topics");
    let mut groups = Rows::new(&["GROUP", "COPIED", "MEMBERS IN SOURCE", "OFFSETS"]);
    for group in &status.groups {
        let offsets = match group.behind {
            _ if group.repeated_records > 0 => format!("{} finished tasks run again", group.repeated_records),
            _ if group.offsets_equal => "equal".to_owned(),
            _ if group.skipped_records > 0 => format!("{} before --from", group.skipped_records),
            0 if group.copied => "different".to_owned(),
            0 => "ahead here".to_owned(),
            behind => format!("{behind} behind"),
        };
        let (copied, members) =
            (if group.copied { "yes" } else { "no, used here" }, if group.members_in_source { "yes" } else { "no" });
        groups.push(vec![group.group.clone(), copied.to_owned(), members.to_owned(), offsets]);
    }
    text.extend((!status.groups.is_empty()).then(|| format!("\n{}", groups.render())));
    text.extend(trend.describe(status).map(|line| format!("\n{line}\n")));
    text.extend(status.problems.iter().map(|problem| format!("problem: {}\n", escaped(&problem.message))));
    text.extend(status.notes.iter().map(|note| format!("note: {}\n", escaped(&note.message))));
    text += &super::difference_lines(&status.differences);
    text.extend((!status.skipped.is_empty()).then(|| format!("left out: {}\n", escaped(&status.skipped.join(", ")))));
    if status.role != Role::Primary || status.epoch > 0 {
        text += &format!("role: {}, epoch {}\n", status.role.name(), status.epoch);
    }
    text
}
