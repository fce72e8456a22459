//! `kafka-reassign-partitions`: what a plan would be, carrying it out or taking it back, what moves, and whether it has come true.

mod execute;
mod plan;
mod relocate;
mod throttle;

use std::path::{Path, PathBuf};

use clap::Args;
use stream_admin::reassign::throttle::{RATE_KEYS, REPLICAS_KEYS};
use stream_client::{Client, ConfigChange, ConfigOperation, ConfigResource, Reassignment, Topic};
use stream_types::ErrorCode;

use self::plan::Replicas;
use super::error::ToolError;
use super::server::ServerArguments;
use super::{Complaint, KafkaTool};
use crate::output::{list, print_raw};

/// Arguments of `kafka-reassign-partitions`.
#[derive(Debug, Args)]
pub(super) struct Reassign {
    #[command(flatten)]
    server: ServerArguments,
    /// Controllers to connect to instead of brokers
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_controller: Option<String>,
    /// Show what moves
    #[arg(long)]
    list: bool,
    /// Say whether the plan of --reassignment-json-file has come true
    #[arg(long)]
    verify: bool,
    /// Print a plan that spreads the topics of --topics-to-move-json-file over the brokers of --broker-list
    #[arg(long)]
    generate: bool,
    /// Carry out the plan of --reassignment-json-file
    #[arg(long)]
    execute: bool,
    /// Take back what is under way of the plan of --reassignment-json-file
    #[arg(long)]
    cancel: bool,
    /// {"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,2]}]}
    #[arg(long, value_name = "FILE")]
    reassignment_json_file: Option<PathBuf>,
    /// {"version":1,"topics":[{"topic":"orders"}]}
    #[arg(long, value_name = "FILE")]
    topics_to_move_json_file: Option<PathBuf>,
    /// Brokers to spread over
    #[arg(long, value_name = "ID,...")]
    broker_list: Option<String>,
    /// Do not take throttles away from what has moved
    #[arg(long)]
    preserve_throttles: bool,
    /// With --generate: ignore the brokers' racks
    #[arg(long)]
    disable_rack_aware: bool,
    /// With --execute: how many bytes per second each broker copies at most, until --verify finds that all has moved
    #[arg(long, value_name = "BYTES")]
    throttle: Option<i64>,
    /// With --execute: how many bytes per second each broker copies at most between its log directories
    #[arg(long, value_name = "BYTES")]
    replica_alter_log_dirs_throttle: Option<i64>,
    /// With --execute: how long to wait for a replica that is to be in a certain log directory
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    timeout: u64,
    /// Carry the plan out though something else is moving
    #[arg(long)]
    additional: bool,
    /// Refuse a plan that gives a partition more or fewer replicas
    #[arg(long)]
    disallow_replication_factor_change: bool,
}

impl KafkaTool for Reassign {
    const ABOUT: &'static str = "Reassign partitions: generate, execute and verify a plan";

    async fn run(mut self) -> Result<(), ToolError> {
        self.check()?;
        if let Some(controllers) = self.bootstrap_controller.take() {
            self.server.bootstrap_server = Some(controllers);
        }
        let client = self.server.client()?;
        if self.execute {
            return self.execute(&client).await;
        }
        if self.cancel {
            return self.cancel(&client).await;
        }
        if self.list {
            return list_moving(&client).await;
        }
        if self.verify {
            return self.verify(&client).await;
        }
        self.generate(&client).await
    }

    fn complaint(error: &ToolError) -> Complaint {
        Complaint::Stdout(format!("Error: {error}"))
    }
}

async fn list_moving(client: &Client) -> Result<(), ToolError> {
    let moving = client.reassignments().await?;
    if moving.is_empty() {
        return Ok(print_raw("No partition reassignments found.\n")?);
    }
    let lines: String = moving.iter().map(moving_line).collect();
    Ok(print_raw(&format!("Current partition reassignments:\n{lines}\n"))?)
}

fn moving_line(moving: &Reassignment) -> String {
    let part =
        |name: &str, ids: &[i32]| if ids.is_empty() { String::new() } else { format!(" {name}: {}.", list(ids)) };
    format!(
        "{}-{}: replicas: {}.{}{}\n",
        moving.topic,
        moving.partition,
        list(&moving.replicas),
        part("adding", &moving.adding),
        part("removing", &moving.removing),
    )
}

impl Reassign {
    /// Kafka's rules of what goes together.
    fn check(&self) -> Result<(), ToolError> {
        let usage = |message: &str| Err(ToolError::usage(message));
        let actions = [self.generate, self.execute, self.verify, self.cancel, self.list];
        if actions.into_iter().filter(|action| *action).count() != 1 {
            return usage("Command must include exactly one action: --generate, --execute, --verify, --cancel, --list");
        }
        if self.server.bootstrap_server.is_none() && self.bootstrap_controller.is_none() {
            return usage("Please specify either --bootstrap-server or --bootstrap-controller");
        }
        if (self.verify || self.execute || self.cancel) && self.reassignment_json_file.is_none() {
            return usage("Missing required argument \"[reassignment-json-file]\"");
        }
        if self.generate && self.broker_list.is_none() {
            return usage("Missing required argument \"[broker-list]\"");
        }
        if self.generate && self.topics_to_move_json_file.is_none() {
            return usage("Missing required argument \"[topics-to-move-json-file]\"");
        }
        Ok(())
    }

    async fn verify(&self, client: &Client) -> Result<(), ToolError> {
        let wanted = plan::read_partitions(self.reassignment_json_file.as_deref().unwrap_or(Path::new("")))?;
        let names: Vec<&str> = wanted.iter().map(|wanted| wanted.topic.as_str()).collect();
        let topics = client.topics(&names).await?;
        let moving = client.reassignments().await?;
        let mut text = "Status of partition reassignment:\n".to_owned();
        let mut is_any_moving = false;
        for wanted in &wanted {
            let is_moving =
                moving.iter().any(|moving| moving.topic == wanted.topic && moving.partition == wanted.partition);
            is_any_moving |= is_moving;
            let topic = topics.iter().find(|topic| topic.name == wanted.topic);
            let current =
                topic.and_then(|topic| topic.partition(wanted.partition)).map(|partition| &partition.replicas);
            text.push_str(&status(wanted, current.map(Vec::as_slice).unwrap_or_default(), is_moving));
        }
        let (of_dirs, is_any_relocated) = relocate::status(client, &relocate::moves(&wanted)).await?;
        text.push_str(if of_dirs.is_empty() { "\n" } else { &of_dirs });
        is_any_moving |= is_any_relocated;
        print_raw(&text)?;
        if self.preserve_throttles || is_any_moving {
            return Ok(());
        }
        self.clear_throttles(client, &wanted).await
    }

    /// Takes away what limits the moving of partitions, as Kafka's tool does when all have moved.
    async fn clear_throttles(&self, client: &Client, wanted: &[Replicas]) -> Result<(), ToolError> {
        let live = client.describe_cluster().await?.brokers.into_iter().map(|broker| broker.id);
        let mut brokers: Vec<i32> = live.chain(wanted.iter().flat_map(|wanted| wanted.replicas.clone())).collect();
        brokers.sort_unstable();
        brokers.dedup();
        let plural = |count: usize| if count == 1 { "" } else { "s" };
        print_raw(&format!("Clearing broker-level throttles on broker{} {}\n", plural(brokers.len()), list(&brokers)))?;
        for broker in brokers {
            let resource = ConfigResource::broker(broker);
            let keys = [RATE_KEYS[0], RATE_KEYS[1], "replica.alter.log.dirs.io.max.bytes.per.second"];
            client.alter_configs(&resource, &deletions(&keys), false).await?;
        }
        let mut topics: Vec<&str> = wanted.iter().map(|wanted| wanted.topic.as_str()).collect();
        topics.sort_unstable();
        topics.dedup();
        print_raw(&format!("Clearing topic-level throttles on topic{} {}\n", plural(topics.len()), topics.join(",")))?;
        for topic in topics {
            client.alter_configs(&ConfigResource::topic(topic), &deletions(&REPLICAS_KEYS), false).await?;
        }
        Ok(())
    }

    async fn generate(&self, client: &Client) -> Result<(), ToolError> {
        let wanted = plan::read_topics(self.topics_to_move_json_file.as_deref().unwrap_or(Path::new("")))?;
        let ids = self.broker_list.as_deref().unwrap_or_default();
        let id = |text: &str| {
            text.trim().parse::<i32>().map_err(|_| ToolError::Failed(format!("For input string: \"{}\"", text.trim())))
        };
        let ids: Vec<i32> = ids.split(',').map(id).collect::<Result<_, ToolError>>()?;
        let names: Vec<&str> = wanted.iter().map(String::as_str).collect();
        let topics = client.topics(&names).await?;
        if let Some(missing) = topics.iter().find(|topic| is_missing(topic)) {
            return Err(ToolError::Failed(format!("Topic {} not found.", missing.name)));
        }
        let mut live = client.describe_cluster().await?.brokers;
        live.retain(|broker| ids.contains(&broker.id));
        if self.disable_rack_aware {
            for broker in &mut live {
                broker.rack = None;
            }
        }
        let current = current(client, &topics).await?;
        let proposed = plan::spread(&topics, &live)?;
        let (current, proposed) = (plan::as_json(&current), plan::as_json(&proposed));
        Ok(print_raw(&format!(
            "Current partition replica assignment\n{current}\n\nProposed partition reassignment configuration\n{proposed}\n"
        ))?)
    }
}

/// Where the partitions of these topics are, with their directories.
async fn current(client: &Client, topics: &[Topic]) -> Result<Vec<Replicas>, ToolError> {
    let mut current = plan::current(topics);
    for broker in client.brokers() {
        for dir in client.describe_log_dirs(broker.id).await? {
            plan::set_dir(&mut current, broker.id, &dir);
        }
    }
    Ok(current)
}

fn is_missing(topic: &Topic) -> bool {
    ErrorCode::from_code(topic.error_code) == Some(ErrorCode::UnknownTopicOrPartition)
}

fn deletions(keys: &[&str]) -> Vec<ConfigChange> {
    let deletion =
        |key: &&str| ConfigChange { name: (*key).to_owned(), operation: ConfigOperation::Delete, value: None };
    keys.iter().map(deletion).collect()
}

/// What has become of a partition of the plan.
fn status(wanted: &Replicas, current: &[i32], is_moving: bool) -> String {
    let name = format!("{}-{}", wanted.topic, wanted.partition);
    let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    if is_moving {
        format!("Reassignment of partition {name} is still in progress.\n")
    } else if current == wanted.replicas {
        format!("Reassignment of partition {name} is completed.\n")
    } else {
        let (current, wanted) = (ids(current), ids(&wanted.replicas));
        format!(
            "There is no active reassignment of partition {name}, but replica set is {current} rather than {wanted}.\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_moves_is_told_in_kafkas_words() {
        let moving =
            Reassignment { topic: "t".into(), partition: 1, replicas: vec![1, 2], adding: vec![2], removing: vec![] };
        assert_eq!(moving_line(&moving), "t-1: replicas: 1,2. adding: 2.\n");
        let wanted = Replicas { topic: "t".into(), partition: 1, replicas: vec![2], dirs: vec![] };
        assert_eq!(status(&wanted, &[1], true), "Reassignment of partition t-1 is still in progress.\n");
        assert_eq!(status(&wanted, &[2], false), "Reassignment of partition t-1 is completed.\n");
        let other = "There is no active reassignment of partition t-1, but replica set is 1,3 rather than 2.\n";
        assert_eq!(status(&wanted, &[1, 3], false), other);
    }
}
