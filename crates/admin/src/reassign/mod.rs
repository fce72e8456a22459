//! Planning, throttling and starting partition reassignments, for `cluster reassign`, the catalog and the console.

mod drain;
mod moves;
mod planner;
mod survey;
pub mod throttle;
mod undo_log;

use std::collections::BTreeSet;

use stream_client::{
    Broker, Client, ClientError, ConfigResource, NewReplicas, Reassignment, ResourceType, Target, Topic,
};
use stream_types::ErrorCode;

use crate::error::{AdminError, Tried};
use crate::text::list;
pub use moves::Move;
pub use planner::{BrokerChange, Load, PartitionSizes, Plan, TOO_FEW_BROKERS_ADVICE};
use planner::{BrokerFacts, Wanted};
pub use undo_log::{Release, Throttle, UNDO_LOG_KEY, release_throttles};

/// Partitions that are named.
const NAMED_MAX: usize = 10;
/// Partitions in one request.
const REQUEST_MAX: usize = 1_000;

/// What a reassignment is to achieve. The default continues those in progress.
#[derive(Clone, Debug, Default)]
pub struct Goal {
    /// Only these topics; none for all.
    pub topics: Vec<String>,
    /// The new replication factor.
    pub factor: Option<usize>,
    /// The brokers to drain.
    pub removed: Vec<i32>,
    /// Whether to balance replicas and leaders instead.
    pub spread: bool,
}

/// Plans the reassignment. Logs grow, and other sizes can give another plan: to confirm a preview, pass its `sizes`.
///
/// # Errors
/// A usage error if a topic or broker does not exist, or the brokers are too few or too full.
pub async fn plan(client: &Client, goal: &Goal, sizes: Option<&PartitionSizes>) -> Result<Plan, AdminError> {
    let tried = || "planning a reassignment".to_owned();
    let cluster = client.describe_cluster().await.tried(tried)?;
    let (mut topics, mut moving) = target_state(client).await.tried(tried)?;
    if let Some(missing) = goal.topics.iter().find(|name| topics.iter().all(|topic| topic.name != **name)) {
        return Err(AdminError::usage(format!("there is no topic '{missing}'")));
    }
    let has_replicas = |broker: &i32| {
        topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.replicas.contains(broker))
            || moving.iter().any(|moving| moving.removing.contains(broker))
    };
    let is_registered = |id: &i32| cluster.fenced.contains(id) || cluster.brokers.iter().any(|broker| broker.id == *id);
    let is_known = |id: &&i32| has_replicas(id) || is_registered(id);
    if let Some(unknown) = goal.removed.iter().find(|id| !is_known(id)) {
        return Err(AdminError::usage(format!(
            "there is no broker {unknown}: 'hanzo-stream cluster brokers' lists them"
        )));
    }

    let mut survey = survey::Survey::default();
    let has_target = goal.spread || goal.factor.is_some() || !goal.removed.is_empty();
    if has_target {
        survey = survey::survey(client, &cluster, &moving).await;
    }
    let sizes = sizes.cloned().unwrap_or(survey.sizes);

    let wanted = Wanted { topics: &goal.topics, factor: goal.factor, removed: &goal.removed, spread: goal.spread };
    moving.retain(|moving| wanted.topics.is_empty() || wanted.topics.contains(&moving.topic));
    let mut plan = Plan::default();
    if has_target {
        let mut cancelled = Vec::new();
        let planned = planner::plan(&topics, &survey.brokers, &sizes, wanted).or_else(|_| {
            cancelled = moves::cancel_growth(&mut topics, &moving, wanted.removed);
            planner::plan(&topics, &survey.brokers, &sizes, wanted)
        });
        plan = planned.map_err(AdminError::usage)?;
        add_missing(&mut plan.moves, cancelled.into_iter());
    }

    // What is asked for is not reached before the reassignments that already lead there complete.
    let leads_there = |moving: &&Reassignment| {
        wanted.factor.is_some()
            || wanted.removed.is_empty()
            || moving.removing.iter().any(|broker| wanted.removed.contains(broker))
    };
    if !goal.spread {
        add_missing(&mut plan.moves, moving.iter().filter(leads_there).map(Move::continued));
    }

    for one in &mut plan.moves {
        one.size_bytes = sizes.get(&one.topic).and_then(|sizes| sizes.get(&one.partition)).copied();
    }
    plan.notes.extend(survey.notes);
    Ok(Plan { sizes, ..plan })
}

/// The moves that spread `topics` over `brokers` and take them off all others, by racks and counts alone.
///
/// # Errors
/// A usage error if the brokers are too few.
pub fn propose(topics: &[Topic], brokers: &[Broker]) -> Result<Vec<Move>, AdminError> {
    let facts = |broker: &Broker| BrokerFacts { id: broker.id, rack: broker.rack.clone(), ..BrokerFacts::default() };
    let facts: Vec<BrokerFacts> = brokers.iter().map(facts).collect();

    let replicas = topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.replicas);
    let others: BTreeSet<i32> = replicas.copied().filter(|id| brokers.iter().all(|broker| broker.id != *id)).collect();
    let removed: Vec<i32> = others.into_iter().collect();

    let wanted = Wanted { removed: &removed, spread: true, ..Wanted::default() };
    let plan = planner::plan(topics, &facts, &PartitionSizes::new(), wanted).map_err(AdminError::usage)?;
    Ok(plan.moves)
}

/// The moves that cancel the reassignments of these topics, or of all.
///
/// # Errors
/// If they cannot be listed.
pub async fn plan_cancellation(client: &Client, topics: &[String]) -> Result<Vec<Move>, AdminError> {
    let mut moving = client.reassignments().await.tried(|| "listing reassignments".to_owned())?;
    moving.retain(|moving| topics.is_empty() || topics.contains(&moving.topic));
    Ok(moving.into_iter().map(Move::taken_back).collect())
}

/// Starts the moves, limited to `rate` bytes per second and broker until [`release_throttles`]. A drain may add to `moves`.
/// Returns notes for the user.
///
/// # Errors
/// Kafka's error for the throttle, or for the first partition that has one.
pub async fn start(
    client: &Client,
    goal: &Goal,
    moves: &mut Vec<Move>,
    rate: Option<i64>,
) -> Result<Vec<String>, AdminError> {
    let draining: &[i32] = if goal.topics.is_empty() { &goal.removed } else { &[] };
    if let Some(rate) = rate.filter(|_| !draining.is_empty()) {
        // A throttle that is refused must not leave the broker listed as drained.
        Throttle::prepare(client, moves, rate).await?;
    }
    let notes = drain::update(client, draining, |broker| moves.iter().any(|one| one.assigns_to(broker))).await;
    if !draining.is_empty() {
        // Topics that were created since the plan was made may have replicas on the broker too.
        add_missing(moves, plan(client, goal, None).await?.moves.into_iter().filter(|one| !one.is_stuck()));
    }
    let begun = match rate {
        Some(rate) => Throttle::prepare(client, moves, rate).await?.apply_before(client, begin(client, moves)).await,
        None => begin(client, moves).await,
    };
    begun.tried(|| "reassigning partitions".to_owned())?;
    Ok(notes)
}

/// Only sends the moves to the controller.
///
/// # Errors
/// Kafka's error for the first partition that has one.
pub async fn begin(client: &Client, moves: &[Move]) -> Result<(), ClientError> {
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

/// `min.insync.replicas` is capped by the number of replicas, so adding replicas can raise it before they are in sync.
pub async fn min_isr_warnings(client: &Client, moves: &[Move]) -> Vec<String> {
    // Unlike in Apache Kafka, a new replica counts only once it has been in sync. Only 0.9.0 can be below this level.
    let offered = client.offered_versions(Target::Any).await;
    if offered.is_ok_and(|offered| offered.hanzo_version() >= Some(5)) {
        return Vec::new();
    }

    let mut warnings = Vec::new();
    for topic in moves.chunk_by(|one, other| one.topic == other.topic) {
        let Some(growing) = topic.iter().find(|one| one.to.iter().any(|id| !one.from.contains(id))) else { continue };
        let entries = client.describe_configs(&ConfigResource::topic(&growing.topic), false).await.unwrap_or_default();
        let value = entries.into_iter().find(|entry| entry.name == "min.insync.replicas").and_then(|entry| entry.value);
        let (name, replicas) = (&growing.topic, growing.from.len());
        if let Some(min_isr) = value.and_then(|value| value.parse::<usize>().ok()).filter(|min| *min > replicas) {
            warnings.push(format!(
                "topic '{name}' has min.insync.replicas={min_isr} and a replication factor of {replicas}: \
                 acks=all gets NOT_ENOUGH_REPLICAS during the copy. Set it to {replicas} first, and raise it afterwards"
            ));
        }
    }
    warnings
}

/// Says of partitions that nobody leads why they cannot get other replicas.
pub fn why_stuck(stuck: &[Move]) -> String {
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

/// Adds the moves of partitions that have none yet, and keeps the list sorted.
fn add_missing(moves: &mut Vec<Move>, more: impl Iterator<Item = Move>) {
    moves.extend(more);
    moves.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    moves.dedup_by(|one, other| one.topic == other.topic && one.partition == other.partition);
}

/// All topics as they will be once the reassignments in progress complete, and those reassignments.
async fn target_state(client: &Client) -> Result<(Vec<Topic>, Vec<Reassignment>), ClientError> {
    let reassignments = client.reassignments().await?;
    let mut topics = client.all_topics().await?;
    moves::assume_completed(&mut topics, &reassignments);
    Ok((topics, reassignments))
}

fn all_brokers() -> ConfigResource {
    ConfigResource { resource_type: ResourceType::Broker, name: String::new() }
}
