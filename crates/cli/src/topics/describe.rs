//! `topics describe`.

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::{Map, Value, json};
use stream_catalog::retention_groups::GROUPS_KEY;
use stream_client::{ConfigEntry, ConfigResource, Partition, Topic};
use stream_types::ErrorCode;

use super::names::{self, Named};
use super::tiers::{TierSizes, tier_sizes};
use crate::completions;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::holds::Holds;
use crate::moving::{Moving, is_under_replicated, moving};
use crate::output::{Rows, cell, list, print, print_json};
use crate::units::meaning;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics describe orders
  hanzo-stream topics describe 'orders*' payments --output json";

/// Arguments of `topics describe`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DescribeArguments {
    /// Topic names; '*' is a wildcard [default: all topics]
    #[arg(value_name = "NAME", value_parser = Named::parse, add = ArgValueCandidates::new(completions::topics))]
    names: Vec<Named>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: DescribeArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let topics = match arguments.names.is_empty() {
        true => client.all_topics().await.tried(|| "describing topics".to_owned())?,
        false => names::find(&client, &arguments.names, "describing").await?,
    };
    let moving = moving(&client, &topics).await;
    let (mut described, mut holds) = (Vec::new(), Vec::new());
    for topic in topics {
        let name = topic.name.clone();
        let mut configs = match client.describe_configs(&ConfigResource::topic(&name), false).await {
            // Who may read a topic need not be allowed to see how it is configured.
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                eprintln!(
                    "hanzo-stream: warning: not authorized to describe the configuration of topic '{name}': {error}"
                );
                Vec::new()
            }
            configs => configs.tried(|| format!("describing the configuration of topic '{name}'"))?,
        };
        // A user who may not read the configuration may still see the holds.
        let may_be_held =
            configs.is_empty() || configs.iter().any(|config| config.name == GROUPS_KEY && config.source.is_own());
        holds.push(if may_be_held { Holds::of(client.topic_holds(&name).await) } else { Holds::default() });
        configs.retain(|config| config.source.is_own());
        described.push((topic, configs));
    }
    let tiers = tier_sizes(&client, &described).await;
    if arguments.connection.is_json() {
        let json =
            |(topic, configs): &(Topic, Vec<ConfigEntry>)| as_json(topic, configs, &moving, tiers.get(&topic.name));
        let mut objects: Vec<Value> = described.iter().map(json).collect();
        holds.iter().zip(&mut objects).for_each(|(holds, object)| holds.add_to(object));
        return print_json(&objects.into());
    }
    if described.is_empty() {
        return print("no topics; 'hanzo-stream topics create NAME' creates one\n");
    }
    for (place, (topic, configs)) in described.iter().enumerate() {
        let gap = if place > 0 { "\n" } else { "" };
        print(&format!("{gap}{}\n", summary(topic, configs)))?;
        if let Some(sizes) = tiers.get(&topic.name) {
            print(&format!("  {}\n", sizes.text()))?;
        }
        print(&holds[place].lines("  "))?;
        partitions(topic, &moving).print_or("the topic has no partitions")?;
    }
    Ok(())
}

fn summary(topic: &Topic, configs: &[ConfigEntry]) -> String {
    let mut text = format!("{}  id {}", topic.name, topic.id);
    for config in configs {
        let (key, value) = (&config.name, config.value.as_deref());
        text.push_str(&format!("\n  {key}={}{}", cell(value), meaning(key, value)));
    }
    text
}

/// What is wrong with a partition, if anything is; or that it gets other replicas.
fn state(topic: &Topic, partition: &Partition, moving: &Moving) -> &'static str {
    if partition.leader < 0 {
        "offline"
    } else if is_under_replicated(topic, partition, moving) {
        "under-replicated"
    } else if partition.is_under_replicated(None) {
        "moving"
    } else {
        "ok"
    }
}

fn partitions(topic: &Topic, moving: &Moving) -> Rows {
    let mut rows = Rows::new(&["PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "STATE"]);
    for partition in &topic.partitions {
        rows.push(vec![
            partition.index.to_string(),
            cell((partition.leader >= 0).then_some(partition.leader)),
            cell((partition.leader_epoch >= 0).then_some(partition.leader_epoch)),
            list(&partition.replicas),
            list(&partition.isr),
            state(topic, partition, moving).to_owned(),
        ]);
    }
    rows
}

fn as_json(topic: &Topic, configs: &[ConfigEntry], moving: &Moving, sizes: Option<&TierSizes>) -> Value {
    let partition = |partition: &Partition| {
        json!({
            "partition": partition.index,
            "leader": (partition.leader >= 0).then_some(partition.leader),
            "leader_epoch": partition.leader_epoch,
            "replicas": partition.replicas,
            "isr": partition.isr,
            "offline_replicas": partition.offline,
            "state": state(topic, partition, moving),
        })
    };
    let configs: Map<String, Value> = configs.iter().map(|config| (config.name.clone(), json!(config.value))).collect();
    let mut object = json!({
        "name": topic.name,
        "id": topic.id.to_string(),
        "internal": topic.is_internal,
        "configs": configs,
        "partitions": topic.partitions.iter().map(partition).collect::<Vec<_>>(),
    });
    if let Some(sizes) = sizes {
        object["tiered_storage"] = sizes.json();
    }
    object
}
