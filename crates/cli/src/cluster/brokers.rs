//! `cluster brokers`.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use stream_client::{Client, Target};
use tokio::time::Instant;

use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, cell, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster brokers
  hanzo-stream cluster brokers --forget 4
      unregisters a broker that is permanently stopped";

/// How long a running broker may take to respond.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Arguments of `cluster brokers`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct BrokersArguments {
    /// Unregister a broker that is permanently stopped
    #[arg(long, value_name = "ID")]
    forget: Option<i32>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: BrokersArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    if let Some(id) = arguments.forget {
        check_gone(&client, id).await?;
        client.unregister_broker(id).await.tried(|| format!("unregistering broker {id}"))?;
        return match arguments.connection.is_json() {
            true => print_json(&json!({"forgotten": id})),
            false => print(&format!("broker {id} is unregistered\n")),
        };
    }
    let tried = || "listing brokers".to_owned();
    let cluster = client.describe_cluster().await.tried(tried)?;
    let topics = client.all_topics().await.tried(tried)?;
    let count = |wanted: &dyn Fn(&stream_client::Partition) -> bool| {
        topics.iter().flat_map(|topic| &topic.partitions).filter(|partition| wanted(partition)).count()
    };
    let mut rows = Rows::new(&["BROKER", "ADDRESS", "RACK", "LEADERS", "REPLICAS"]);
    let mut objects: Vec<Value> = Vec::new();
    for broker in &cluster.brokers {
        let leaders = count(&|partition| partition.leader == broker.id);
        let replicas = count(&|partition| partition.replicas.contains(&broker.id));
        rows.push(vec![
            broker.id.to_string(),
            broker.address(),
            cell(broker.rack.as_deref()),
            leaders.to_string(),
            replicas.to_string(),
        ]);
        objects.push(json!({
            "id": broker.id,
            "host": broker.host,
            "port": broker.port,
            "rack": broker.rack,
            "leaders": leaders,
            "replicas": replicas,
        }));
    }
    if arguments.connection.is_json() {
        return print_json(&objects.into());
    }
    rows.print_or("no brokers")?;
    let down = cluster.fenced.iter().map(|id| format!("broker {id} is down\n"));
    print(&down.collect::<String>())
}

/// Partitions would miss a broker that still has some of them, and one that runs would serve without being known.
async fn check_gone(client: &Client, id: i32) -> Result<(), CliError> {
    let tried = || format!("unregistering broker {id}");
    let start = Instant::now();
    // A broker that has just stopped is listed until the controller fences it, and can get replicas meanwhile.
    loop {
        let brokers = client.describe_cluster().await.tried(tried)?.brokers;
        let topics = client.all_topics().await.tried(tried)?;
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let held = partitions.filter(|partition| partition.replicas.contains(&id)).count();
        if held > 0 {
            let reason = format!(
                "{held} partitions have a replica on it; move them first: hanzo-stream cluster reassign --remove-broker {id}"
            );
            return Err(CliError::refused(tried(), reason));
        }
        if brokers.iter().all(|broker| broker.id != id) {
            return Ok(());
        }
        let responds = client.within(PROBE_TIMEOUT).offered_versions(Target::Node(id)).await.is_ok();
        if responds || start.elapsed() >= client.config().timeout {
            return Err(CliError::refused(tried(), "it is still running; stop it first"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
