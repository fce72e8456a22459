//! `cluster check`: the production checklist, on a running cluster. It changes nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use serde_json::{Value, json};
use stream_admin::checklist::{Checklists, Item, SECTION, State, Verdict};
use stream_admin::problems::Symptoms;
use stream_client::{Broker, Client, ClientError, Connection, DescribedCluster, NodeIdentity};
use stream_types::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{check_registry, status};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried, short_reason};
use crate::output::{escaped, print, print_json};
use crate::time::parse_duration;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster check
      exit status 1 if an item is a warning or unknown
  hanzo-stream cluster check --skip racks,metrics --output json
  hanzo-stream cluster check --wait=3m
      after an installation: waits for the first backup and the first scrape";

const WAIT_PAUSE: Duration = Duration::from_secs(1);
const LOGIN_WAIT_MAX: Duration = Duration::from_secs(10);
const NO_VERDICTS: &str = "this needs Describe and DescribeConfigs on the cluster";

/// Arguments of `cluster check`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CheckArguments {
    /// Leave these items out; separated by commas, or repeated
    #[arg(long, value_name = "ITEM", value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(Item::ALL.map(Item::name)))]
    skip: Vec<String>,
    /// Repeat the check until it passes (for one minute, or as in --wait 5m)
    #[arg(long, value_name = "TIME", value_parser = parse_duration, num_args = 0..=1, default_missing_value = "1m")]
    wait: Option<Duration>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// The verdicts on each item, the worst first. A skipped item has none.
struct Results(Vec<(Item, Vec<Verdict>)>);

/// One attempt to connect and log in.
struct Login {
    broker: Broker,
    error: Option<ClientError>,
}

pub(crate) async fn run(arguments: CheckArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let began = Instant::now();
    let results = loop {
        let results = Box::pin(collect(&client, &arguments)).await;
        let has_passed = results.as_ref().is_ok_and(|results| results.failed().is_empty());
        if has_passed || began.elapsed() >= arguments.wait.unwrap_or_default() {
            break results?;
        }
        sleep(WAIT_PAUSE).await;
    };

    if arguments.connection.is_json() {
        print_json(&results.as_json())?;
    } else {
        print(&results.as_text())?;
    }

    let failed = results.failed();
    if failed.is_empty() {
        return Ok(());
    }
    let reason = format!("not passed: {}; --skip leaves out what your team accepts", failed.join(", "));
    Err(CliError::Local { tried: "checking the cluster".into(), reason, closed_pipe: false })
}

async fn collect(client: &Client, arguments: &CheckArguments) -> Result<Results, CliError> {
    let CheckArguments { skip, connection, .. } = arguments;
    let cluster = client.describe_cluster().await.tried(|| "checking the cluster".to_owned())?;
    let skipped: Vec<Item> = Item::ALL.into_iter().filter(|item| skip.iter().any(|it| it == item.name())).collect();
    let is_wanted = |item| !skipped.contains(&item);

    let (logins, registry, checklists, health) = tokio::join!(
        async { if is_wanted(Item::Reachable) { log_in_to_all(client, &cluster).await } else { Vec::new() } },
        async {
            if is_wanted(Item::Registry) {
                check_registry::verdicts(client, &cluster, connection).await
            } else {
                Vec::new()
            }
        },
        request_checklists(client, &cluster),
        async { if is_wanted(Item::Health) { status::health(client, &skipped).await } else { Vec::new() } },
    );
    let checklists = checklists.map(|checklists| explain_missing(checklists, &logins));

    let verdicts = |item: Item| match (item, &checklists) {
        _ if !is_wanted(item) => Vec::new(),
        (Item::Reachable, _) => reachable(&logins),
        (Item::Registry, _) => registry.clone(),
        (Item::Health, _) => health.clone(),
        (_, Ok(checklists)) => item.combine(checklists),
        (_, Err(reason)) => vec![Verdict::unknown(reason)],
    };
    Ok(Results(Item::ALL.map(|item| (item, verdicts(item))).into()))
}

/// One broker collects the verdicts of all, unless it has just died.
async fn request_checklists(client: &Client, cluster: &DescribedCluster) -> Result<Checklists, String> {
    let mut checklists = Err("no broker is available".to_owned());
    for broker in &cluster.brokers {
        checklists = match Symptoms::request(client, broker, SECTION).await {
            Ok(symptoms) if symptoms.checklists.is_empty() => Err(NO_VERDICTS.to_owned()),
            Ok(symptoms) => Ok(symptoms.checklists),
            Err(error) => Err(short_reason(&error)),
        };
        if checklists.is_ok() {
            break;
        }
    }
    checklists
}

/// Logs in to every registered broker at its advertised address, sorted by id. The connections are new, because an
/// open one would hide a changed certificate or password.
async fn log_in_to_all(client: &Client, cluster: &DescribedCluster) -> Vec<Login> {
    let mut attempts = JoinSet::new();
    for broker in cluster.brokers.iter().chain(&cluster.fenced_brokers).cloned() {
        let config = client.config().clone();
        let node = NodeIdentity { cluster_id: cluster.cluster_id.as_str().into(), node_id: NodeId(broker.id) };
        attempts.spawn(async move {
            let (address, wait) = (broker.address(), config.timeout.min(LOGIN_WAIT_MAX));
            let opened = Connection::open(&address, Some(&node), &config.client_id, &config.security, wait).await;
            Login { broker, error: opened.err() }
        });
    }

    let mut logins = attempts.join_all().await;
    logins.sort_by_key(|login| login.broker.id);
    logins
}

fn reachable(logins: &[Login]) -> Vec<Verdict> {
    let failure = |Login { broker, error }: &Login| {
        let error = error.as_ref()?;
        let remedy = match error {
            ClientError::Authentication { .. } => "give that broker the same users and passwords as the others",
            ClientError::Tls { .. } => "give that broker a certificate of the cluster's CA for that address",
            ClientError::WrongNode { .. } => "correct that broker's advertised.listeners, or the name's address",
            _ => "read that broker's log; if it is ready, check its firewall and its advertised.listeners",
        };
        Some(Verdict::warning(format!("broker {}: {}", broker.id, short_reason(error)), remedy))
    };
    let failures: Vec<Verdict> = logins.iter().filter_map(failure).collect();
    if !failures.is_empty() {
        return failures;
    }

    let addresses: Vec<String> = logins.iter().map(|login| login.broker.address()).collect();
    vec![Verdict::ok(format!("this client can connect to {}", addresses.join(", ")))]
}

/// A broker that fails a TLS handshake is running, although the others may know only that it is fenced.
fn explain_missing(mut checklists: Checklists, logins: &[Login]) -> Checklists {
    for Login { broker, error } in logins {
        if let (Some(Err(reason)), Some(error @ ClientError::Tls { .. })) = (checklists.get_mut(&broker.id), error) {
            *reason = format!("no report: {}", short_reason(error));
        }
    }
    checklists
}

impl Results {
    fn failed(&self) -> Vec<&'static str> {
        let failed = self.0.iter().filter(|(_, verdicts)| verdicts.iter().any(|verdict| !verdict.state.passes()));
        failed.map(|(item, _)| item.name()).collect()
    }

    fn as_text(&self) -> String {
        let mut text = String::new();
        let mut unknown = BTreeSet::new();
        for (item, verdicts) in &self.0 {
            if verdicts.is_empty() {
                text += &format!("skipped  {}\n", item.name());
            }
            for Verdict { state, message, remedy } in verdicts {
                // A broker without a report is unknown in every item, which would bury the other lines.
                let is_repeated = *state == State::Unknown && !unknown.insert(message);
                let message = match message.split_once(": ") {
                    Some((brokers, _)) if is_repeated => format!("{brokers}: as above"),
                    _ => escaped(message).to_string(),
                };
                text += &format!("{:9}{:15}{message}\n", state.name(), item.name());
                if let Some(remedy) = remedy {
                    text += &format!("{:24}remedy: {}\n", "", escaped(remedy));
                }
            }
        }
        text
    }

    fn as_json(&self) -> Value {
        let finding = |it: &Verdict| json!({"state": it.state.name(), "message": it.message, "remedy": it.remedy});
        let item = |(item, verdicts): &(Item, Vec<Verdict>)| {
            json!({
                "name": item.name(),
                "state": verdicts.first().map_or("skipped", |worst| worst.state.name()),
                "findings": verdicts.iter().map(finding).collect::<Vec<_>>(),
            })
        };
        json!({"passed": self.failed().is_empty(), "items": self.0.iter().map(item).collect::<Vec<_>>()})
    }
}
