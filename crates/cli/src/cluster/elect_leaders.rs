//! `cluster elect-leaders`.

use clap::Args;
use serde_json::{Value, json};
use stream_admin::impact::Impact;
use stream_client::{Client, ClientError, Election, Topic};
use stream_types::ErrorCode;

use super::log_dirs::{offline, summary};
use crate::cluster_name::ClusterName;
use crate::confirm::{DRY_RUN, Preview, confirm_destruction};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, print, print_json};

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
    /// With --unclean: show the partitions that may lose records, and elect nobody
    #[arg(long, requires = "unclean")]
    dry_run: bool,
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

    if arguments.dry_run {
        return dry_run(&client, &arguments).await;
    }
    if arguments.unclean && !arguments.yes {
        let cluster = ClusterName::of(&arguments.connection, &client).await?;
        confirm_destruction(&cluster, async || Ok(preview_unclean(&leaderless(&client, &arguments).await?))).await?;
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

async fn dry_run(client: &Client, arguments: &ElectLeadersArguments) -> Result<(), CliError> {
    let topics = leaderless(client, arguments).await?;

    if arguments.connection.is_json() {
        let mut objects = Vec::new();
        for topic in &topics {
            for partition in &topic.partitions {
                objects
                    .push(json!({"topic": topic.name, "partition": partition.index, "elected": false, "error": null}));
            }
        }
        return print_json(&objects.into());
    }
    match preview_unclean(&topics).question {
        Some(question) => print(&format!("would {question}\n{DRY_RUN}")),
        None => print(&format!("every partition has a leader\n{DRY_RUN}")),
    }
}

/// The topics with only the partitions that an unclean election would change: those without a leader.
async fn leaderless(client: &Client, arguments: &ElectLeadersArguments) -> Result<Vec<Topic>, CliError> {
    let mut topics = client.all_topics().await.tried(|| "electing leaders".to_owned())?;
    topics.retain(|topic| arguments.topic.as_ref().is_none_or(|name| topic.name == *name));

    let is_selected = |index: i32| arguments.partition.is_empty() || arguments.partition.contains(&index);
    for topic in &mut topics {
        topic.partitions.retain(|partition| partition.leader < 0 && is_selected(partition.index));
    }
    Ok(topics)
}

fn preview_unclean(topics: &[Topic]) -> Preview {
    let names = offline(topics);
    let question = (!names.is_empty())
        .then(|| format!("elect an out-of-sync replica for {}, and lose the records that it lacks", summary(&names)));
    Preview { lines: Vec::new(), question, impact: Impact::of(names) }
}
