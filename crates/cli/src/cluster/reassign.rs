//! `cluster reassign`: a plan, a question, then the moves and how far they are.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::{Value, json};
use stream_admin::impact::Impact;
use stream_admin::reassign::{
    self, BrokerChange, Goal, Load, Move, PartitionSizes, Plan, Release, throttle, why_stuck,
};
use stream_admin::text::bytes;
use stream_client::{Client, Election, Reassignment};
use tokio::time::Instant;

use super::partitions;
use crate::cluster_name::ClusterName;
use crate::completions;
use crate::confirm::{can_ask, confirm, still_holds};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, cell, list, print, print_json};
use crate::progress;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster reassign --replication-factor 3
      of every topic, after a cluster has grown
  hanzo-stream cluster reassign --topic orders --replication-factor 2
  hanzo-stream cluster reassign --remove-broker 3 --throttle 50MB
      drains broker 3 before it is decommissioned
  hanzo-stream cluster reassign --spread
      balances replicas after a broker was added
  hanzo-stream cluster reassign --by-broker --spread --dry-run
      shows what each broker would hold
  hanzo-stream cluster reassign --cancel
      partitions still being reassigned keep their old replicas";

/// How often the cluster is asked how far it is.
const LOOK: Duration = Duration::from_millis(500);
/// How long partitions may have no leader before nobody waits for them: a broker may just be restarting.
const STUCK_MAX: Duration = Duration::from_secs(15);

/// Arguments of `cluster reassign`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ReassignArguments {
    /// The target replication factor
    #[arg(short = 'r', long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// Drain this broker: move its replicas to the others and keep new topics off it; may be repeated
    #[arg(long, value_name = "ID")]
    remove_broker: Vec<i32>,
    /// Balance racks, each topic's replicas and leaders, and bytes across the brokers
    #[arg(long, conflicts_with_all = ["replication_factor", "remove_broker"])]
    spread: bool,
    /// Only this topic; may be repeated [default: all topics, including internal ones]
    #[arg(long, value_name = "NAME", add = ArgValueCandidates::new(completions::topics))]
    topic: Vec<String>,
    /// Copy at most this many bytes per second and broker, such as 50MB; alone, it applies to reassignments in progress
    #[arg(long, value_name = "RATE", value_parser = throttle::parse_rate, conflicts_with = "cancel")]
    throttle: Option<i64>,
    /// Cancel reassignments in progress, and remove their throttle
    #[arg(long, conflicts_with_all = ["replication_factor", "remove_broker", "spread"])]
    cancel: bool,
    /// Only show what would move
    #[arg(long)]
    dry_run: bool,
    /// Show only each broker's replicas, leaders and bytes before and after, and not the partitions
    #[arg(long, conflicts_with = "cancel")]
    by_broker: bool,
    /// Do not wait for the reassignment to complete
    #[arg(long)]
    no_wait: bool,
    /// Do not prompt for confirmation (scripts are never prompted)
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

impl ReassignArguments {
    fn goal(&self) -> Result<Goal, CliError> {
        let has_target = self.replication_factor.is_some() || !self.remove_broker.is_empty() || self.spread;
        if !has_target && !self.cancel && self.throttle.is_none() {
            return Err(CliError::usage(
                "nothing to reassign: give --replication-factor, --remove-broker, --spread or --cancel",
            ));
        }
        let factor = self.replication_factor.map(usize::from);
        Ok(Goal { topics: self.topic.clone(), factor, removed: self.remove_broker.clone(), spread: self.spread })
    }
}

pub(crate) async fn run(arguments: ReassignArguments) -> Result<(), CliError> {
    let tried = || "reassigning partitions".to_owned();
    let client = arguments.connection.client()?;
    let goal = arguments.goal()?;
    let mut planned = plan(&client, &goal, arguments.cancel, None).await?;
    let (mut moves, stuck) = loop {
        let shown = impact(&planned);
        let (moves, stuck): (Vec<Move>, Vec<Move>) = planned.moves.iter().cloned().partition(|one| !one.is_stuck());
        let stuck = if stuck.is_empty() { Ok(()) } else { Err(CliError::refused(tried(), why_stuck(&stuck))) };
        if !moves.is_empty() || stuck.is_ok() || arguments.connection.is_json() {
            show(&moves, &planned.brokers, &arguments)?;
        }
        warn(&planned.notes);
        warn(&planned.warnings);
        warn(&reassign::min_isr_warnings(&client, &moves).await);
        if arguments.dry_run {
            return stuck;
        }
        if let Err(error) = &stuck
            && !moves.is_empty()
        {
            eprintln!("hanzo-stream: warning: {error}");
        }
        if moves.is_empty() || arguments.yes || !can_ask() {
            break (moves, stuck);
        }
        let shown = shown.with_facts(reassign::min_isr_warnings(&client, &moves).await);
        let verb = if arguments.cancel { "cancel the reassignment of" } else { "reassign" };
        let cluster = ClusterName::of(&arguments.connection, &client).await?;
        confirm(&cluster, &format!("{verb} {}", partitions(moves.len())))?;
        planned = plan(&client, &goal, arguments.cancel, Some(&planned.sizes)).await?;
        if still_holds(&shown, &impact(&planned).with_facts(reassign::min_isr_warnings(&client, &moves).await)) {
            // These are among the confirmed moves. The others are no longer needed.
            break (planned.moves.into_iter().filter(|one| !one.is_stuck()).collect(), stuck);
        }
    };
    start(&client, &goal, &mut moves, &arguments).await?;
    if moves.is_empty() || arguments.no_wait || arguments.cancel {
        return stuck;
    }
    wait(&client, &moves, &tried).await?;
    if !release_throttles(&client, Release::Completed).await && arguments.throttle.is_some() {
        eprintln!("hanzo-stream: a throttle remains for another reassignment, or on a broker that is down");
    }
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

async fn plan(client: &Client, goal: &Goal, cancels: bool, sizes: Option<&PartitionSizes>) -> Result<Plan, CliError> {
    if cancels {
        return Ok(Plan { moves: reassign::plan_cancellation(client, &goal.topics).await?, ..Plan::default() });
    }
    reassign::plan(client, goal, sizes).await
}

fn impact(plan: &Plan) -> Impact {
    Impact::of(plan.moves.iter().map(|one| format!("{one:?}"))).with_facts(plan.warnings.iter().cloned())
}

async fn start(
    client: &Client,
    goal: &Goal,
    moves: &mut Vec<Move>,
    arguments: &ReassignArguments,
) -> Result<(), CliError> {
    if !arguments.cancel {
        // An earlier command may not have waited for its reassignment.
        release_throttles(client, Release::Completed).await;
    }
    for note in reassign::start(client, goal, moves, arguments.throttle).await? {
        eprintln!("hanzo-stream: {note}");
    }
    if arguments.cancel {
        release_throttles(client, Release::Cancelled).await;
    } else if arguments.throttle.is_some() && !moves.is_empty() {
        let condition = if arguments.no_wait { "" } else { "if you stop waiting, " };
        eprintln!(
            "hanzo-stream: {condition}the throttle stays set until you repeat this command after the reassignment, or use --cancel"
        );
    }
    Ok(())
}

/// Returns false if a throttle had to stay. A failure is a warning, because the reassignment does not depend on it.
async fn release_throttles(client: &Client, why: Release) -> bool {
    reassign::release_throttles(client, why).await.unwrap_or_else(|error| {
        eprintln!("hanzo-stream: warning: cannot remove the throttles of finished reassignments: {error}");
        true
    })
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        eprintln!("hanzo-stream: warning: {warning}");
    }
}

/// Gives each partition of a topic so many replicas, and waits until they are in sync.
pub(crate) async fn set_replication(client: &Client, topic: &str, factor: usize) -> Result<(), CliError> {
    let tried = || format!("changing the replication factor of topic '{topic}'");
    let goal = Goal { topics: vec![topic.to_owned()], factor: Some(factor), ..Goal::default() };
    let Plan { moves, warnings, notes, .. } =
        reassign::plan(client, &goal, None).await.map_err(|error| match error {
            CliError::Usage(reason) => CliError::refused(tried(), reason),
            CliError::Cluster { error, .. } => CliError::Cluster { tried: tried(), error },
            other => other,
        })?;
    warn(&notes);
    warn(&warnings);
    warn(&reassign::min_isr_warnings(client, &moves).await);
    reassign::begin(client, &moves).await.tried(tried)?;
    wait(client, &moves, &tried).await
}

fn show(moves: &[Move], brokers: &[BrokerChange], arguments: &ReassignArguments) -> Result<(), CliError> {
    if arguments.connection.is_json() {
        let objects: Vec<Value> = if arguments.by_broker {
            brokers.iter().map(broker_json).collect()
        } else {
            moves.iter().map(move_json).collect()
        };
        return print_json(&objects.into());
    }

    if !arguments.by_broker || moves.is_empty() {
        let mut rows = Rows::new(&["TOPIC", "PARTITION", "REPLICAS", "BECOME"]);
        for Move { topic, partition, from, to, .. } in moves {
            rows.push(vec![topic.clone(), partition.to_string(), list(from), list(to)]);
        }
        rows.print_or(if arguments.cancel { "no reassignment in progress" } else { "no reassignment needed" })?;
    }
    if brokers.is_empty() || (moves.is_empty() && !arguments.by_broker) {
        return Ok(());
    }

    let gap = if arguments.by_broker && !moves.is_empty() { "" } else { "\n" };
    let copied = bytes(moves.iter().map(Move::copied_bytes).sum());
    print(&format!(
        "{gap}{}\n{} to reassign, {copied} to copy\n",
        broker_rows(brokers).render(),
        partitions(moves.len())
    ))
}

fn move_json(Move { topic, partition, from, to, size_bytes, .. }: &Move) -> Value {
    let mut object = json!({"topic": topic, "partition": partition, "replicas": from, "become": to});
    if let Some(size_bytes) = size_bytes {
        object["size_bytes"] = json!(size_bytes);
    }
    object
}

fn broker_json(BrokerChange { broker, rack, before, after }: &BrokerChange) -> Value {
    let load = |load: &Load| json!({"replicas": load.replicas, "leaders": load.leaders, "size_bytes": load.bytes});
    json!({"broker": broker, "rack": rack, "before": load(before), "after": load(after)})
}

fn broker_rows(brokers: &[BrokerChange]) -> Rows {
    let mut rows = Rows::new(&["BROKER", "RACK", "REPLICAS", "LEADERS", "SIZE"]);
    for BrokerChange { broker, rack, before, after } in brokers {
        rows.push(vec![
            broker.to_string(),
            cell(rack.as_ref()),
            format!("{} -> {}", before.replicas, after.replicas),
            format!("{} -> {}", before.leaders, after.leaders),
            format!("{} -> {}", bytes(before.bytes), bytes(after.bytes)),
        ]);
    }
    rows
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
