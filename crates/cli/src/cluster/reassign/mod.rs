//! `cluster reassign`: a plan, a question, then the moves and how far they are.

mod drain;
mod plan;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::{Value, json};
use stream_client::{Client, ClientError, ConfigResource, Election, NewReplicas, Reassignment, Topic};
use stream_types::ErrorCode;
use tokio::time::Instant;

use self::plan::{Move, Wanted};
use super::partitions;
use crate::completions;
use crate::confirm::confirm;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, list, print, print_json};
use crate::progress;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster reassign --replication-factor 3
      of every topic, after a cluster has grown
  hanzo-stream cluster reassign --topic orders --replication-factor 2
  hanzo-stream cluster reassign --remove-broker 3
      drains broker 3 before it is decommissioned
  hanzo-stream cluster reassign --spread
      balances replicas after a broker was added
  hanzo-stream cluster reassign --cancel
      partitions still being reassigned keep their old replicas";

/// How often the cluster is asked how far it is.
const LOOK: Duration = Duration::from_millis(500);
/// How long partitions may have no leader before nobody waits for them: a broker may just be restarting.
const STUCK_MAX: Duration = Duration::from_secs(15);
/// Partitions that are named.
const NAMED_MAX: usize = 10;
/// Partitions in one request.
const REQUEST_MAX: usize = 1_000;

/// Arguments of `cluster reassign`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ReassignArguments {
    /// The target replication factor
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// Drain this broker: move its replicas to the others and keep new topics off it; may be repeated
    #[arg(long, value_name = "ID")]
    remove_broker: Vec<i32>,
    /// Balance replicas and leaders across the brokers
    #[arg(long, conflicts_with_all = ["replication_factor", "remove_broker"])]
    spread: bool,
    /// Only this topic; may be repeated [default: all topics, including internal ones]
    #[arg(long, value_name = "NAME", add = ArgValueCandidates::new(completions::topics))]
    topic: Vec<String>,
    /// Cancel reassignments in progress
    #[arg(long, conflicts_with_all = ["replication_factor", "remove_broker", "spread"])]
    cancel: bool,
    /// Only show what would move
    #[arg(long)]
    dry_run: bool,
    /// Do not wait for the reassignment to complete
    #[arg(long)]
    no_wait: bool,
    /// Do not prompt for confirmation (scripts are never prompted)
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: ReassignArguments) -> Result<(), CliError> {
    let tried = || "reassigning partitions".to_owned();
    let client = arguments.connection.client()?;
    let moves =
        if arguments.cancel { under_way(&client, &arguments).await? } else { planned(&client, &arguments).await? };
    let (mut moves, stuck): (Vec<Move>, Vec<Move>) = moves.into_iter().partition(|one| !one.is_stuck());
    let stuck = if stuck.is_empty() { Ok(()) } else { Err(CliError::refused(tried(), why_stuck(&stuck))) };
    if !moves.is_empty() || stuck.is_ok() || arguments.connection.is_json() {
        show(&moves, &arguments)?;
    }
    warn_of_min_isr(&client, &moves).await;
    if arguments.dry_run {
        return stuck;
    }
    if !moves.is_empty() {
        if let Err(error) = &stuck {
            eprintln!("hanzo-stream: warning: {error}");
        }
        if !arguments.yes {
            let verb = if arguments.cancel { "cancel the reassignment of" } else { "reassign" };
            confirm(&format!("{verb} {}", partitions(moves.len())))?;
        }
    }
    let draining: &[i32] = if arguments.topic.is_empty() { &arguments.remove_broker } else { &[] };
    drain::update(&client, draining, |broker| moves.iter().any(|one| one.assigns_to(broker))).await;
    if !draining.is_empty() {
        // Topics that were created since the plan was made may have replicas on the broker too.
        add_missing(&mut moves, planned(&client, &arguments).await?.into_iter().filter(|one| !one.is_stuck()));
    }
    begin(&client, &moves).await.tried(tried)?;
    if moves.is_empty() || arguments.no_wait || arguments.cancel {
        return stuck;
    }
    wait(&client, &moves, &tried).await?;
    if arguments.spread {
        // A preferred leader that cannot be elected now is left to the periodic leader rebalance.
        let moved: Vec<(String, i32)> = moves.iter().map(|one| (one.topic.clone(), one.partition)).collect();
        client.elect_leaders(Election::Preferred, Some(&moved)).await.tried(tried)?;
    }
    if !arguments.connection.is_json() {
        print(&format!("{} reassigned\n", partitions(moves.len())))?;
    }
    stuck
}

/// Adds the moves of partitions that have none yet, and keeps the list sorted.
fn add_missing(moves: &mut Vec<Move>, more: impl Iterator<Item = Move>) {
    moves.extend(more);
    moves.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    moves.dedup_by(|one, other| one.topic == other.topic && one.partition == other.partition);
}

/// `min.insync.replicas` is capped by the number of replicas, so adding replicas can raise it before they are in sync.
async fn warn_of_min_isr(client: &Client, moves: &[Move]) {
    for topic in moves.chunk_by(|one, other| one.topic == other.topic) {
        let Some(growing) = topic.iter().find(|one| one.to.iter().any(|id| !one.from.contains(id))) else { continue };
        let entries = client.describe_configs(&ConfigResource::topic(&growing.topic), false).await.unwrap_or_default();
        let value = entries.into_iter().find(|entry| entry.name == "min.insync.replicas").and_then(|entry| entry.value);
        let (name, replicas) = (&growing.topic, growing.from.len());
        if let Some(min_isr) = value.and_then(|value| value.parse::<usize>().ok()).filter(|min| *min > replicas) {
            eprintln!(
                "hanzo-stream: warning: topic '{name}' has min.insync.replicas={min_isr} and a replication factor of {replicas}: \
                 acks=all gets NOT_ENOUGH_REPLICAS during the copy. Set it to {replicas} first, and raise it afterwards"
            );
        }
    }
}

/// All topics as they will be once the reassignments in progress complete, and those reassignments.
async fn target_state(client: &Client) -> Result<(Vec<Topic>, Vec<Reassignment>), ClientError> {
    let reassignments = client.reassignments().await?;
    let mut topics = client.all_topics().await?;
    plan::assume_completed(&mut topics, &reassignments);
    Ok((topics, reassignments))
}

/// Says of partitions that nobody leads why they cannot get other replicas.
fn why_stuck(stuck: &[Move]) -> String {
    let mut names: Vec<String> = stuck.iter().map(|one| format!("{}-{}", one.topic, one.partition)).collect();
    if names.len() > NAMED_MAX {
        let more = names.len() - NAMED_MAX;
        names.truncate(NAMED_MAX);
        names.push(format!("{more} more"));
    }
    let brokers: BTreeSet<i32> = stuck.iter().flat_map(|one| one.from.iter().copied()).collect();
    let brokers: Vec<i32> = brokers.into_iter().collect();
    let (brokers, serve) = match &brokers[..] {
        [broker] => (format!("broker {broker}"), "is unavailable"),
        brokers => (format!("brokers {}", list(brokers)), "are unavailable"),
    };
    format!(
        "cannot reassign {}, because {brokers} {serve}; start the stopped brokers, or delete the topics",
        names.join(", "),
    )
}

/// Gives each partition of a topic so many replicas, and waits until they are in sync.
pub(crate) async fn set_replication(client: &Client, topic: &str, factor: usize) -> Result<(), CliError> {
    let tried = || format!("changing the replication factor of topic '{topic}'");
    let brokers = client.describe_cluster().await.tried(tried)?.brokers;
    let (topics, _) = target_state(client).await.tried(tried)?;
    let drained = drain::drained_brokers(client).await;
    let wanted = Wanted { topics: &[topic.to_owned()], factor: Some(factor), removed: &[], drained: &drained };
    let moves = plan::plan(&topics, &brokers, &wanted).map_err(|reason| CliError::refused(tried(), reason))?;
    warn_of_min_isr(client, &moves).await;
    begin(client, &moves).await.tried(tried)?;
    wait(client, &moves, &tried).await
}

async fn begin(client: &Client, moves: &[Move]) -> Result<(), ClientError> {
    for moves in moves.chunks(REQUEST_MAX) {
        let wanted: Vec<NewReplicas> = moves.iter().map(Move::request).collect();
        // A topic that was deleted since the plan was made must not stop the others.
        let mut refused = client.reassign(&wanted, true).await?.into_iter();
        if let Some(first) = refused.find(|one| one.error_code != ErrorCode::UnknownTopicOrPartition.code()) {
            let what = format!("partition {}-{}", first.topic, first.partition);
            return ClientError::check(what, first.error_code, first.error_message.as_deref());
        }
    }
    Ok(())
}

/// What has to move for what is asked.
async fn planned(client: &Client, arguments: &ReassignArguments) -> Result<Vec<Move>, CliError> {
    if arguments.replication_factor.is_none() && arguments.remove_broker.is_empty() && !arguments.spread {
        return Err(CliError::usage(
            "nothing to reassign: give --replication-factor, --remove-broker, --spread or --cancel",
        ));
    }
    let tried = || "planning a reassignment".to_owned();
    let brokers = client.describe_cluster().await.tried(tried)?.brokers;
    let (mut topics, mut moving) = target_state(client).await.tried(tried)?;
    if let Some(missing) = arguments.topic.iter().find(|name| topics.iter().all(|topic| topic.name != **name)) {
        return Err(CliError::usage(format!("there is no topic '{missing}'")));
    }
    let has_replicas = |broker: &i32| {
        topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.replicas.contains(broker))
            || moving.iter().any(|moving| moving.removing.contains(broker))
    };
    let is_known = |id: &&i32| has_replicas(id) || brokers.iter().any(|broker| broker.id == **id);
    if let Some(unknown) = arguments.remove_broker.iter().find(|id| !is_known(id)) {
        return Err(CliError::usage(format!(
            "there is no broker {unknown}: 'hanzo-stream cluster brokers' lists them"
        )));
    }
    if arguments.spread {
        return Ok(plan::spread(&topics, &brokers, &arguments.topic));
    }
    let wanted = Wanted {
        topics: &arguments.topic,
        factor: arguments.replication_factor.map(usize::from),
        removed: &arguments.remove_broker,
        drained: &drain::drained_brokers(client).await,
    };
    moving.retain(|moving| wanted.topics.is_empty() || wanted.topics.contains(&moving.topic));
    let mut cancelled = Vec::new();
    let planned = plan::plan(&topics, &brokers, &wanted).or_else(|_| {
        cancelled = plan::cancel_growth(&mut topics, &moving, wanted.removed);
        plan::plan(&topics, &brokers, &wanted)
    });
    let mut moves = planned.map_err(CliError::usage)?;
    add_missing(&mut moves, cancelled.into_iter());
    // What is asked for is not reached before the reassignments that already lead there complete.
    moving.retain(|moving| {
        wanted.factor.is_some() || moving.removing.iter().any(|broker| wanted.removed.contains(broker))
    });
    add_missing(&mut moves, moving.iter().map(Move::continued));
    Ok(moves)
}

/// What moves now.
async fn under_way(client: &Client, arguments: &ReassignArguments) -> Result<Vec<Move>, CliError> {
    let mut moving = client.reassignments().await.tried(|| "listing reassignments".to_owned())?;
    moving.retain(|moving| arguments.topic.is_empty() || arguments.topic.contains(&moving.topic));
    Ok(moving.into_iter().map(Move::taken_back).collect())
}

fn show(moves: &[Move], arguments: &ReassignArguments) -> Result<(), CliError> {
    let mut rows = Rows::new(&["TOPIC", "PARTITION", "REPLICAS", "BECOME"]);
    let mut objects: Vec<Value> = Vec::new();
    for Move { topic, partition, from, to, .. } in moves {
        rows.push(vec![topic.clone(), partition.to_string(), list(from), list(to)]);
        objects.push(json!({"topic": topic, "partition": partition, "replicas": from, "become": to}));
    }
    if arguments.connection.is_json() {
        return print_json(&objects.into());
    }
    rows.print_or(if arguments.cancel { "no reassignment in progress" } else { "no reassignment needed" })
}

/// Waits until none of these partitions moves any more, or only those do that have had no leader for a while: nothing can be copied of them.
async fn wait(client: &Client, moves: &[Move], tried: &impl Fn() -> String) -> Result<(), CliError> {
    let bar = progress::partitions(moves.len() as u64);
    let mut stuck_since = None;
    loop {
        let moving = client.reassignments().await.tried(tried)?;
        let is_planned = |topic: &str, partition: i32| {
            moves.binary_search_by(|one| (&*one.topic, one.partition).cmp(&(topic, partition))).is_ok()
        };
        let left: Vec<&Reassignment> =
            moving.iter().filter(|moving| is_planned(&moving.topic, moving.partition)).collect();
        bar.set_position((moves.len() - left.len()) as u64);
        if left.is_empty() {
            bar.finish_and_clear();
            return Ok(());
        }
        let topics: BTreeSet<&str> = left.iter().map(|moving| moving.topic.as_str()).collect();
        let topics = client.topics(&topics.into_iter().collect::<Vec<_>>()).await.tried(tried)?;
        let stuck: Vec<Move> = left.iter().filter_map(|moving| Move::stuck(moving, &topics)).collect();
        if stuck.len() < left.len() {
            stuck_since = None;
        } else if stuck_since.get_or_insert_with(Instant::now).elapsed() > STUCK_MAX {
            bar.finish_and_clear();
            let reason = why_stuck(&stuck) + "; the reassignment then continues, and --cancel cancels it";
            return Err(CliError::refused(tried(), reason));
        }
        tokio::time::sleep(LOOK).await;
    }
}
