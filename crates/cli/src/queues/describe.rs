//! `queues describe`.

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::json;
use stream_admin::figure::duration;
use stream_admin::queues::{QueueActivity, QueueDescription};
use stream_admin::share_config::DEAD_LETTER_TOPIC_KEY;

use crate::completions;
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{escaped, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream queues describe tasks
  hanzo-stream queues describe tasks --group workers";

/// Arguments of `queues describe`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DescribeArguments {
    /// The queue's topic
    #[arg(add = ArgValueCandidates::new(completions::topics))]
    topic: String,
    /// Only this share group
    #[arg(long, value_name = "GROUP", add = ArgValueCandidates::new(completions::groups))]
    group: Option<String>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(DescribeArguments { topic, group, connection }: DescribeArguments) -> Result<(), CliError> {
    let queues = super::find(&connection.client()?, Some(&topic), group.as_deref()).await?;
    if queues.is_empty() {
        let who = group.map_or("no share group".to_owned(), |group| format!("no share group '{}'", escaped(&group)));
        let reason = format!("{who} consumes this topic; 'hanzo-stream queues list' lists queues");
        return Err(CliError::refused(format!("describing queue '{}'", escaped(&topic)), reason));
    }
    if connection.is_json() {
        return print_json(&json!(queues));
    }
    print(&queues.iter().map(text).collect::<Vec<_>>().join("\n"))
}

fn text(queue: &QueueDescription) -> String {
    let QueueActivity { topic, accepted, released, expired, dead_lettered, dropped, deleted, http_workers, stalls } =
        &queue.activity;
    let oldest = queue.oldest_seconds.map(|age| format!(", oldest {}", duration(age))).unwrap_or_default();
    let backlog = queue.backlog.map_or("unknown".to_owned(), |count| count.to_string());
    let workers: Vec<&str> = queue.members.iter().chain(http_workers).map(String::as_str).collect();
    let keeps_retrying = queue.retries.iter().any(|retries| retries.later_backoff_ms.is_some());
    let dead_letters = match (queue.settings.get(DEAD_LETTER_TOPIC_KEY), queue.dead_letters) {
        (Some(name), Some(count)) => format!("{count} in topic {name}"),
        (Some(name), None) => format!("in topic {name}, which cannot be read"),
        (None, _) if keeps_retrying => {
            "no topic is set, so a rejected task is dropped; other failures are retried".to_owned()
        }
        (None, _) => "no topic is set, so a task that is given up is dropped".to_owned(),
    };
    let retention = match queue.is_held {
        Some(true) => "waits for the group",
        Some(false) => "does not wait for the group, so it can delete unfinished tasks",
        None => "unknown",
    };
    let outcomes = format!(
        "{accepted} accepted, {released} released, {expired} expired, {dead_lettered} dead-lettered, {dropped} dropped, {deleted} deleted"
    );
    let mut lines = vec![
        ("backlog", format!("{backlog} ({} locked, {} in backoff){oldest}", queue.locked, queue.waiting)),
        ("workers", if workers.is_empty() { "none".to_owned() } else { workers.join(", ") }),
        ("outcomes", outcomes),
        ("dead letters", dead_letters),
        ("retention", retention.to_owned()),
    ];
    lines.extend(queue.retries.iter().flat_map(|retries| ["retries", ""].into_iter().zip(retries.lines(&queue.group))));
    lines.extend(stalls.iter().map(|stall| ("stalled", stall.clone())));
    lines.extend(queue.settings.iter().map(|(key, value)| ("setting", format!("{key}={value}"))));
    let lines: String = lines.into_iter().map(|(name, value)| format!("  {name:<14}{}\n", escaped(&value))).collect();
    format!("queue {} for group {}\n{lines}", escaped(topic), escaped(&queue.group))
}
