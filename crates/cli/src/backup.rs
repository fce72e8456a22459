//! `backup list`, `backup now` and `backup takeover`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use stream_client::{BackupRequest, Broker, Client, clock};
use stream_types::ErrorCode;
use tokio::task::JoinSet;

use crate::cluster_name::ClusterName;
use crate::command::exit_code;
use crate::confirm::{DRY_RUN, can_ask, confirm};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, print, print_json};
use crate::time::{format_about, format_moment};

const LIST_EXAMPLES: &str = "\
Examples:
  hanzo-stream backup list
      the times for restore --at, from a broker
  hanzo-stream backup list --config server.properties
      the same from the object store, without a broker";

const NOW_EXAMPLES: &str = "\
Examples:
  hanzo-stream backup now
      waits up to a minute until every running broker has completed a backup
  hanzo-stream backup now --timeout 10m";

const TAKEOVER_EXAMPLES: &str = "\
Examples:
  hanzo-stream backup takeover
      after a volume snapshot was restored: every other copy stops writing
  hanzo-stream backup takeover --archive
      after the store has moved, and hanzo.archive.url has not";

/// How long a broker works on a request, without `--timeout`.
const WAIT: Duration = Duration::from_secs(60);

/// The commands of `backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// List the backups in the object store
    List(ListBackupsArguments),
    /// Take a backup on every broker, and wait for it
    Now(NowArguments),
    /// Make this cluster the only writer of its object store
    Takeover(TakeoverArguments),
}

/// Arguments of `backup list`.
#[derive(Debug, Args)]
#[command(after_help = LIST_EXAMPLES)]
pub struct ListBackupsArguments {
    /// Read the object store directly, with the keys in a node's .properties file
    #[arg(long, value_name = "FILE", conflicts_with = "bootstrap_server")]
    pub config: Option<PathBuf>,
    /// Read the object store directly, with this key; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value, conflicts_with = "bootstrap_server")]
    pub set: Vec<(String, String)>,
    /// Accepted so that the flags of `restore` can be reused
    #[arg(long, value_name = "DIR", hide = true)]
    pub data_dir: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// Arguments of `backup now`.
#[derive(Debug, Args)]
#[command(after_help = NOW_EXAMPLES)]
pub struct NowArguments {
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// Arguments of `backup takeover`.
#[derive(Debug, Args)]
#[command(after_help = TAKEOVER_EXAMPLES)]
pub struct TakeoverArguments {
    /// Take over hanzo.archive.url, which names another store
    #[arg(long)]
    archive: bool,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    /// Say what a takeover does, without contacting the cluster
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// Parses the value of `--set`.
pub fn key_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err("write KEY=VALUE, such as num.partitions=8".to_owned()),
    }
}

impl ListBackupsArguments {
    /// Whether the command has a node's configuration, from its flags or, as in a broker's container, from the environment.
    pub fn reads_store(&self) -> bool {
        let ConnectionArguments { bootstrap_server, command_config, profile, .. } = &self.connection;
        let names_broker = bootstrap_server.is_some() || command_config.is_some() || profile.is_some();
        let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let has_variable = ["KAFKA_CFG_HANZO_STORE_URL", "KAFKA_HANZO_STORE_URL"].iter().any(is_set);
        self.config.is_some() || !self.set.is_empty() || (has_variable && !names_broker)
    }

    /// Prints backups that were read from the store.
    pub fn show(&self, backups: Value) -> ExitCode {
        exit_code(self.print(backups))
    }

    fn print(&self, mut backups: Value) -> Result<(), CliError> {
        let mut rows = Rows::new(&["TIME", "AGE", "GENERATION", "BROKERS"]);
        for backup in backups.as_array_mut().into_iter().flatten().filter(|backup| backup.is_object()) {
            let time = backup["timestamp"].as_i64().unwrap_or(-1);
            let age = format_about(clock::wall_millis().saturating_sub(time).max(0) as f64 / 1000.0);
            let brokers: Vec<String> =
                backup["brokers"].as_array().into_iter().flatten().map(Value::to_string).collect();
            rows.push(vec![format_moment(time), age, backup["generation"].to_string(), brokers.join(",")]);
            backup["time"] = format_moment(time).into();
        }
        if self.connection.is_json() {
            return print_json(&backups);
        }
        rows.print_or("the object store has no backups")?;
        let newest = backups.as_array().and_then(|backups| backups.last());
        let empty: Vec<&str> = newest
            .and_then(|it| it["empty_topics"].as_array())
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect();
        if !empty.is_empty() {
            eprintln!(
                "note: a restore would return these topics empty: {}; see hanzo.backup.continuous and hanzo.backup.enable",
                crate::output::escaped(&empty.join(", "))
            );
        }
        Ok(())
    }
}

pub(crate) async fn run(command: BackupCommand) -> Result<(), CliError> {
    match command {
        BackupCommand::List(arguments) => {
            arguments.print(send_to_any(&arguments.connection, BackupRequest::List, "listing backups").await?)
        }
        BackupCommand::Now(NowArguments { connection }) => now(&connection).await,
        BackupCommand::Takeover(arguments) => take_over(&arguments).await,
    }
}

async fn now(connection: &ConnectionArguments) -> Result<(), CliError> {
    const TRIED: &str = "taking a backup";
    let client = connection.client()?;
    let brokers = client.describe_cluster().await.tried(|| TRIED.to_owned())?.brokers;
    let mut ids: Vec<i32> = brokers.iter().map(|broker| broker.id).collect();
    ids.sort_unstable();
    // Together, so that the brokers cut their logs at nearly the same time.
    let request = |broker| send(client.clone(), broker, BackupRequest::Now, connection.timeout, TRIED);
    let mut time = -1;
    for result in brokers.into_iter().map(request).collect::<JoinSet<_>>().join_all().await {
        time = time.max(result?["timestamp"].as_i64().unwrap_or(-1));
    }
    if connection.is_json() {
        return print_json(&json!({"time": format_moment(time), "timestamp": time, "brokers": ids}));
    }
    let ids: Vec<String> = ids.iter().map(i32::to_string).collect();
    print(&format!("backup {} is complete (brokers: {})\n", format_moment(time), ids.join(", ")))
}

async fn take_over(arguments: &TakeoverArguments) -> Result<(), CliError> {
    let (request, name) = match arguments.archive {
        true => (BackupRequest::TakeOverArchive, "archive"),
        false => (BackupRequest::TakeOverStore, "object store"),
    };
    let what = format!("take over the {name}, so that no other cluster can write to it");
    if arguments.dry_run {
        return match arguments.connection.is_json() {
            true => print_json(&json!({"changed": false, "dry_run": true})),
            false => print(&format!("would {what}\n{DRY_RUN}")),
        };
    }
    if !arguments.yes && can_ask() {
        let cluster = ClusterName::of(&arguments.connection, &arguments.connection.silent_client()?).await?;
        confirm(&cluster, &what)?;
    }
    let result = send_to_any(&arguments.connection, request, "taking over").await?;
    if arguments.connection.is_json() {
        return print_json(&result);
    }
    let url = result["url"].as_str().unwrap_or_default();
    print(&match result["changed"] == true {
        true => format!("this cluster has taken over the {name} {url}\n"),
        false => format!("this cluster already writes to the {name} {url}; nothing was changed\n"),
    })
}

async fn send_to_any(connection: &ConnectionArguments, request: BackupRequest, tried: &str) -> Result<Value, CliError> {
    let client = connection.client()?;
    let broker = client.describe_cluster().await.tried(|| tried.to_owned())?.brokers.into_iter().next();
    let broker = broker.ok_or_else(|| CliError::refused(tried, "no broker is active"))?;
    send(client, broker, request, connection.timeout, tried).await
}

async fn send(
    client: Client,
    broker: Broker,
    request: BackupRequest,
    wait: Option<Duration>,
    tried: &str,
) -> Result<Value, CliError> {
    let tried = format!("{tried} on broker {}", broker.id);
    match client.backup_request(&broker, request, wait.unwrap_or(WAIT)).await {
        Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {
            Err(CliError::refused(tried, "it runs a release without this command"))
        }
        response => response.tried(|| tried.clone())?.map_err(|reason| CliError::refused(tried, reason)),
    }
}
