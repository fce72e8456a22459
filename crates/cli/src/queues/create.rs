//! `queues create`.

use clap::Args;
use serde_json::{Value, json};
use stream_admin::queues::{NewQueue, Retries, Step};
use stream_catalog::QueueDeclaration;

use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{escaped, print, print_json};
use crate::units::setting;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream queues create tasks --group workers
  hanzo-stream queues create videos --group encoders \\
      --set share.record.lock.duration.ms=10m";

/// Arguments of `queues create`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CreateArguments {
    /// The queue's topic, which is created unless it exists
    topic: String,
    /// The share group of its workers
    #[arg(long, value_name = "GROUP")]
    group: String,
    /// Number of partitions [default: num.partitions of the broker]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas in new topics [default: default.replication.factor of the broker]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A configuration of the group, such as hanzo.share.delivery.max.records=10; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: CreateArguments) -> Result<(), CliError> {
    let CreateArguments { topic, group, partitions, replication_factor, set, dry_run, connection } = arguments;
    let declared = QueueDeclaration { topic: topic.clone(), group: group.clone(), config: set.into_iter().collect() };
    let (client, queue) =
        (connection.client()?, NewQueue { declared, partitions, replication_factor, replaces_config: false });
    let steps = queue.plan(&client).await?;
    let skipped = queue.skipped_tasks(&client, &steps).await?;
    // Before the changes: if one fails, the next run may take the queue for an established one.
    if let Some(warning) = queue.skipped_warning(&skipped) {
        eprintln!("warning: {}", escaped(&warning));
    }
    let retries = Retries::of_group(&client, &group, &queue.declared.settings()).await;
    if !dry_run {
        queue.execute(&client, &steps).await?;
    }
    let changes = steps.iter().map(Step::describe);
    if connection.is_json() {
        let changes: Value = changes.map(|(key, from, to)| json!({"key": key, "from": from, "to": to})).collect();
        let created = !dry_run && !steps.is_empty();
        return print_json(&json!({
            "topic": topic,
            "group": group,
            "created": created,
            "changes": changes,
            "retries": retries,
            "skipped": skipped,
        }));
    }
    let outcome = match (steps.is_empty(), dry_run) {
        (true, _) => "exists already",
        (false, true) => "could be created:",
        (false, false) => "created:",
    };
    let mut lines: String = changes.map(|(key, _, to)| format!("  {}: {}\n", escaped(&key), escaped(&to))).collect();
    lines.extend(retries.iter().flat_map(|retries| retries.lines(&group)).map(|line| escaped(&line) + "\n"));
    print(&format!("queue {} for group {} {outcome}\n{lines}", escaped(&topic), escaped(&group)))
}
