//! `cluster log-dirs`.

use clap::Args;
use serde_json::{Value, json};
use stream_admin::impact::Impact;
use stream_client::{Client, ClientError, ConfigChange, ConfigOperation, ConfigResource, LogDir, LogDirReplica, Topic};
use stream_types::ErrorCode;

use crate::cluster_name::ClusterName;
use crate::confirm::{DRY_RUN, Preview, can_ask, confirm_destruction};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, bytes, print, print_json};

/// How many partitions the question before `--forget` names.
const SHOWN_MAX: usize = 5;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster log-dirs
  hanzo-stream cluster log-dirs --broker 1 --partitions --topic orders
  hanzo-stream cluster log-dirs --forget /mnt/disk2
      the disk is lost: its replicas are refilled from other replicas or a backup";

/// Arguments of `cluster log-dirs`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct LogDirsArguments {
    /// Only this broker
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Show each partition
    #[arg(short, long)]
    partitions: bool,
    /// Only partitions of this topic
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Abandon a missing log directory, and lose what neither another replica nor a backup has
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["partitions", "topic"])]
    forget: Option<String>,
    /// With --forget: do not prompt for confirmation (needed without a terminal, if records are lost)
    #[arg(short, long, requires = "forget")]
    yes: bool,
    /// With --forget: show the partitions that would lose their records, and change nothing
    #[arg(long, requires = "forget")]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: LogDirsArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let tried = || "describing log directories".to_owned();
    let brokers = match arguments.broker {
        Some(broker) => vec![broker],
        None => client.describe_cluster().await.tried(tried)?.brokers.iter().map(|broker| broker.id).collect(),
    };
    if let Some(dir) = &arguments.forget {
        return forget(&client, &brokers, dir, &arguments).await;
    }
    let mut found: Vec<(i32, LogDir)> = Vec::new();
    for broker in brokers {
        let dirs = client.describe_log_dirs(broker).await.tried(tried)?;
        found.extend(dirs.into_iter().map(|mut dir| {
            dir.replicas.retain(|replica| arguments.topic.as_ref().is_none_or(|topic| replica.topic == *topic));
            (broker, dir)
        }));
    }
    if arguments.connection.is_json() {
        return print_json(&found.iter().map(as_json).collect());
    }
    let rows = if arguments.partitions { partition_rows(&found) } else { dir_rows(&found) };
    rows.print_or("no partitions")
}

async fn forget(client: &Client, brokers: &[i32], dir: &str, arguments: &LogDirsArguments) -> Result<(), CliError> {
    let &[broker] = brokers else {
        return Err(CliError::usage("--forget needs --broker ID where there are several brokers"));
    };
    let change = ConfigChange {
        name: "hanzo.log.dirs.forget".to_owned(),
        operation: ConfigOperation::Set,
        value: Some(dir.to_owned()),
    };
    let resource = ConfigResource::broker(broker);
    let tried = || format!("abandoning log directory {dir}");
    let refused = |error: ClientError| match error {
        // The advice for wrong configurations would mislead here.
        ClientError::Refused { message: Some(reason), .. } => {
            CliError::Local { tried: tried(), reason, closed_pipe: false }
        }
        error => CliError::Cluster { tried: tried(), error: Box::new(error) },
    };
    let preview = async || {
        client.alter_configs(&resource, std::slice::from_ref(&change), true).await.map_err(refused)?;
        let names = offline(&client.all_topics().await.tried(tried)?);
        let question = format!(
            "abandon log directory {dir} of broker {broker}, with the records of {}, except what is backed up",
            summary(&names)
        );
        // A script needs no --yes if other replicas lead every partition.
        let is_asked = arguments.dry_run || can_ask() || !names.is_empty();
        Ok::<_, CliError>(Preview {
            lines: Vec::new(),
            question: is_asked.then_some(question),
            impact: Impact::of(names),
        })
    };
    let is_json = arguments.connection.is_json();
    if arguments.dry_run {
        let what = preview().await?.question.unwrap_or_default();
        return match is_json {
            true => print_json(&json!({"broker": broker, "forgotten": dir, "dry_run": true})),
            false => print(&format!("would {what}\n{DRY_RUN}")),
        };
    }
    if !arguments.yes {
        confirm_destruction(&ClusterName::of(&arguments.connection, client).await?, preview).await?;
    }
    client.alter_configs(&resource, &[change], false).await.map_err(refused)?;
    if is_json {
        return print_json(&json!({"broker": broker, "forgotten": dir}));
    }
    print(&format!(
        "log directory {dir} of broker {broker} is abandoned; once no other is missing, its partitions are refilled \
         from other replicas or a backup, and those with neither restart empty\n"
    ))
}

/// The partitions that nobody can read now, those of internal topics last.
pub(super) fn offline(topics: &[Topic]) -> Vec<String> {
    let mut topics: Vec<&Topic> = topics.iter().collect();
    topics.sort_by_key(|topic| topic.is_internal);
    let mut names = Vec::new();
    for topic in topics {
        let offline = topic.partitions.iter().filter(|partition| partition.leader < 0);
        names.extend(offline.map(|partition| format!("{}-{}", topic.name, partition.index)));
    }
    names
}

/// Counts partitions, and names the first.
pub(super) fn summary(names: &[String]) -> String {
    let shown = names.iter().take(SHOWN_MAX).cloned().collect::<Vec<_>>().join(", ");
    match names.len() {
        0 => "no partition".to_owned(),
        1 => format!("partition {shown}"),
        count if count <= SHOWN_MAX => format!("{count} partitions ({shown})"),
        count => format!("{count} partitions ({shown} and {} more)", count - SHOWN_MAX),
    }
}

fn size(dir: &LogDir) -> i64 {
    dir.replicas.iter().map(|replica| replica.size_bytes.max(0)).sum()
}

fn state(dir: &LogDir) -> String {
    match dir.error_code {
        0 => "online".to_owned(),
        code => ErrorCode::from_code(code).map_or_else(|| format!("error {code}"), |code| code.name().to_owned()),
    }
}

fn dir_rows(found: &[(i32, LogDir)]) -> Rows {
    let mut rows = Rows::new(&["BROKER", "DIRECTORY", "STATE", "PARTITIONS", "SIZE", "FREE", "DISK"]);
    for (broker, dir) in found {
        rows.push(vec![
            broker.to_string(),
            dir.path.clone(),
            state(dir),
            dir.replicas.len().to_string(),
            bytes(size(dir)),
            bytes(dir.usable_bytes),
            bytes(dir.total_bytes),
        ]);
    }
    rows
}

fn partition_rows(found: &[(i32, LogDir)]) -> Rows {
    let mut rows = Rows::new(&["BROKER", "DIRECTORY", "TOPIC", "PARTITION", "SIZE", "OFFSET-LAG"]);
    for (broker, dir) in found {
        for replica in &dir.replicas {
            rows.push(vec![
                broker.to_string(),
                dir.path.clone(),
                replica.topic.clone(),
                replica.partition.to_string(),
                bytes(replica.size_bytes),
                replica.offset_lag.to_string(),
            ]);
        }
    }
    rows
}

pub(super) fn as_json((broker, dir): &(i32, LogDir)) -> Value {
    let replica = |replica: &LogDirReplica| {
        json!({
            "topic": replica.topic,
            "partition": replica.partition,
            "size_bytes": replica.size_bytes,
            "offset_lag": replica.offset_lag,
            "future": replica.is_future,
        })
    };
    json!({
        "broker": broker,
        "path": dir.path,
        "state": state(dir),
        "size_bytes": size(dir),
        "usable_bytes": (dir.usable_bytes >= 0).then_some(dir.usable_bytes),
        "total_bytes": (dir.total_bytes >= 0).then_some(dir.total_bytes),
        "partitions": dir.replicas.iter().map(replica).collect::<Vec<_>>(),
    })
}
