//! `cluster elect-leaders`.

use clap::Args;
use serde_json::{Value, json};
use stream_admin::impact::Impact;
use stream_client::{Client, ClientError, Election};
use stream_types::ErrorCode;

use super::log_dirs::{offline, summary};
use crate::cluster_name::ClusterName;
use crate::confirm::{Preview, confirm_destruction};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster elect-leaders
      every partition whose leader is not the preferred replica
  hanzo-stream cluster elect-leaders --topic orders --partition 0
  hanzo-stream cluster elect-leaders --topic orders --partition 0 --unclean
      the most complete live replica, where none is in sync: records may be lost
  hanzo-stream cluster elect-leaders --all-topics --unclean
      the same for every partition without a leader";

/// Arguments of `cluster elect-leaders`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ElectLeadersArguments {
    /// Only this topic
    #[arg(long, value_name = "NAME", group = "scope")]
    topic: Option<String>,
    /// Every topic; this is the default, except with --unclean
    #[arg(long, group = "scope", conflicts_with = "partition")]
    all_topics: bool,
    /// Only this partition of the topic; may be repeated
    #[arg(short, long, value_name = "N", requires = "topic")]
    partition: Vec<i32>,
    /// Elect an out-of-sync replica where no in-sync replica is left; may lose records
    #[arg(long, requires = "scope")]
    unclean: bool,
    /// With --unclean: do not prompt for confirmation (needed without a terminal)
    #[arg(short, long, requires = "unclean")]
    yes: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: ElectLeadersArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let tried = || "electing leaders".to_owned();
    let partitions = match &arguments.topic {
        None => None,
        Some(name) => {
            let topic = client.topic(name).await.tried(tried)?;
            let indexes = match arguments.partition.is_empty() {
                true => topic.partitions.iter().map(|partition| partition.index).collect(),
                false => arguments.partition.clone(),
            };
            Some(indexes.into_iter().map(|index| (name.clone(), index)).collect::<Vec<_>>())
        }
    };

    if arguments.unclean && !arguments.yes {
        let cluster = ClusterName::of(&arguments.connection, &client).await?;
        confirm_destruction(&cluster, async || preview_unclean(&client, &arguments).await).await?;
    }

    let election = if arguments.unclean { Election::Unclean } else { Election::Preferred };
    let elected = client.elect_leaders(election, partitions.as_deref()).await.tried(tried)?;
    let mut rows = Rows::new(&["TOPIC", "PARTITION", "ELECTED"]);
    let mut objects: Vec<Value> = Vec::new();
    let mut failed = Ok(());
    for result in elected {
        let name = |code| ErrorCode::from_code(code).map_or("UNKNOWN", ErrorCode::name);
        let (cell, error) = match result.error_code {
            0 => ("yes", None),
            code if code == ErrorCode::ElectionNotNeeded.code() => ("not needed", None),
            code => (name(code), Some(name(code))),
        };
        let is_elected = result.error_code == 0;
        let (topic, index) = (result.topic, result.partition);
        if error.is_some() && failed.is_ok() {
            let what = format!("partition {topic}-{index}");
            failed = ClientError::check(what, result.error_code, result.error_message.as_deref());
        }
        objects.push(json!({"topic": topic, "partition": index, "elected": is_elected, "error": error}));
        rows.push(vec![topic, index.to_string(), cell.to_owned()]);
    }
    if arguments.connection.is_json() {
        print_json(&objects.into())?;
    } else if arguments.unclean {
        rows.print_or("every partition has a leader")?;
    } else {
        rows.print_or("every partition is led by its preferred replica")?;
    }
    failed.tried(tried)
}

/// Names the partitions that an unclean election would change: those without a leader.
async fn preview_unclean(client: &Client, arguments: &ElectLeadersArguments) -> Result<Preview, CliError> {
    let mut topics = client.all_topics().await.tried(|| "electing leaders".to_owned())?;
    topics.retain(|topic| arguments.topic.as_ref().is_none_or(|name| topic.name == *name));
    if !arguments.partition.is_empty() {
        for topic in &mut topics {
            topic.partitions.retain(|partition| arguments.partition.contains(&partition.index));
        }
    }

    let names = offline(&topics);
    let question = (!names.is_empty())
        .then(|| format!("elect an out-of-sync replica for {}, and lose the records that it lacks", summary(&names)));
    Ok(Preview { lines: Vec::new(), question, impact: Impact::of(names) })
}
