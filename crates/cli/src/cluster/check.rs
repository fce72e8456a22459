//! `cluster check`: the production checklist, on a running cluster. It changes nothing.

use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use serde_json::{Value, json};
use stream_admin::checklist::{Item, SECTION, Verdict};
use stream_admin::problems::Symptoms;
use stream_client::Client;
use tokio::time::{Instant, sleep};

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
const NO_VERDICTS: &str = "this needs hanzo-stream 0.8.0 or later, and Describe and DescribeConfigs on the cluster";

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

pub(crate) async fn run(arguments: CheckArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let began = Instant::now();
    let results = loop {
        let results = collect(&client, &arguments.skip).await;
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

async fn collect(client: &Client, skipped: &[String]) -> Result<Results, CliError> {
    let cluster = client.describe_cluster().await.tried(|| "checking the cluster".to_owned())?;

    // One broker collects the verdicts of all, unless it has just died or runs an older release.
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

    let verdicts = |item: Item| match &checklists {
        _ if skipped.iter().any(|name| name == item.name()) => Vec::new(),
        Ok(checklists) => item.combine(checklists),
        Err(reason) => vec![Verdict::unknown(reason)],
    };
    Ok(Results(Item::ALL.map(|item| (item, verdicts(item))).into()))
}

impl Results {
    fn failed(&self) -> Vec<&'static str> {
        let failed = self.0.iter().filter(|(_, verdicts)| verdicts.iter().any(|verdict| !verdict.state.passes()));
        failed.map(|(item, _)| item.name()).collect()
    }

    fn as_text(&self) -> String {
        let mut text = String::new();
        for (item, verdicts) in &self.0 {
            if verdicts.is_empty() {
                text += &format!("skipped  {}\n", item.name());
            }
            for Verdict { state, message, remedy } in verdicts {
                text += &format!("{:9}{:15}{}\n", state.name(), item.name(), escaped(message));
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
