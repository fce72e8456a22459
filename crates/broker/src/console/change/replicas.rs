//! Starting, throttling and cancelling reassignments, with the planner of `cluster reassign`.

use std::time::Duration;

use stream_admin::figure::size;
use stream_admin::reassign::{self, BrokerChange, Goal, Load, Move, Plan, Release, Throttle};
use stream_admin::text::partitions;
use stream_client::Client;
use stream_console::{BrokerLoad, BrokerLoadChange, Effect, Failure, Pinned, Refused, ReplicaMove, ReplicasChange};
use stream_security::acl::{Operation, ResourceType};
use stream_types::NodeId;
use stream_types::panics::isolated;

use super::{CHANGE_WAIT_MAX, Pages, authorize, authorize_on_cluster, no_topic, run, run_admin, sentence, try_run};
use crate::console::reassignments::{is_throttled, measure};
use crate::context::PermitPool;

/// How often a throttled reassignment is checked for its end.
const RELEASE_INTERVAL: Duration = Duration::from_secs(2);

/// `sizes` are those of the preview that is confirmed, so that growing logs do not change the plan.
pub(super) fn change(
    pages: &Pages,
    change: &ReplicasChange,
    sizes: Option<&Pinned>,
    executes: bool,
) -> Result<Effect, Refused> {
    authorize_on_cluster(pages, Operation::Alter)?;
    let (goal, rate) = match change {
        ReplicasChange::Factor { topic, factor, throttle } => {
            check_topic(pages, topic)?;
            (Goal { topics: vec![topic.clone()], factor: Some(*factor), ..Goal::default() }, *throttle)
        }
        ReplicasChange::Drain { broker, throttle } => {
            check_drain(pages, NodeId(*broker))?;
            (Goal { removed: vec![*broker], ..Goal::default() }, *throttle)
        }
        ReplicasChange::Throttle(rate) => (Goal::default(), Some(*rate)),
        ReplicasChange::Cancel(topic) => return cancel(pages, topic.as_slice(), executes),
    };
    if rate.is_some() {
        authorize_on_cluster(pages, Operation::AlterConfigs)?;
    }
    let client = pages.client_within(CHANGE_WAIT_MAX);
    let Plan { moves: planned, brokers, warnings, notes, sizes } =
        run_admin(reassign::plan(&client, &goal, sizes)).map_err(|refused| without_flag(refused, &goal))?;
    let (mut moves, stuck): (Vec<Move>, Vec<Move>) = planned.into_iter().partition(|one| !one.is_stuck());
    let stuck = (!stuck.is_empty()).then(|| sentence(&reassign::why_stuck(&stuck)));
    if let Some(why) = stuck.as_ref().filter(|_| moves.is_empty()) {
        return Err(Refused::unavailable(why));
    }
    let mut effect = describe(pages, &goal, &moves, rate);
    effect.pinned = sizes;
    if !moves.is_empty() {
        effect.brokers = brokers.into_iter().map(load_change).collect();
        effect.says.extend(notes.iter().map(|note| sentence(note)));
        effect.warnings.extend(warnings.iter().map(|warning| sentence(warning)));
    }
    effect.warnings.extend(stuck);
    effect.warnings.extend(try_run(reassign::min_isr_warnings(&client, &moves))?.iter().map(|it| sentence(it)));
    if executes {
        let _turn = rate.map(|_| try_run(pages.broker.permits.throttle_changes.acquire())).transpose()?;
        let notes = run_admin(reassign::start(&client, &goal, &mut moves, rate));
        if rate.is_some() {
            tokio::spawn(isolated(release_at_end(client, pages.broker.permits.throttle_changes.clone())));
        }
        effect.says.extend(notes?.iter().map(|note| sentence(note)));
    } else if let Some(rate) = rate {
        run_admin(Throttle::prepare(&client, &moves, rate))?;
    }
    Ok(effect)
}

fn load_change(BrokerChange { broker, rack, before, after }: BrokerChange) -> BrokerLoadChange {
    let load = |Load { replicas, leaders, bytes }| BrokerLoad { replicas, leaders, size_bytes: bytes.unsigned_abs() };
    BrokerLoadChange { broker, rack, before: load(before), after: load(after) }
}

fn check_topic(pages: &Pages, topic: &str) -> Result<(), Refused> {
    authorize(pages, Operation::Describe, ResourceType::Topic, topic)?;
    pages.broker.image().topic(topic).map(drop).ok_or_else(|| no_topic(topic))
}

/// The planner sees only the user's topics, and would leave the others on the broker.
fn check_drain(pages: &Pages, broker: NodeId) -> Result<(), Refused> {
    // For `hanzo.drained.brokers`.
    authorize_on_cluster(pages, Operation::AlterConfigs)?;
    let image = pages.broker.image();
    let hidden = image.topics().iter().filter(|topic| !pages.sees_topic(&topic.name));
    if hidden.flat_map(|topic| topic.partitions.values()).any(|partition| partition.replicas.contains(&broker)) {
        let why =
            format!("Authorization denied: draining broker {broker} needs DESCRIBE on every topic that it holds.");
        return Err(Refused { failure: Failure::Forbidden, why });
    }
    Ok(())
}

/// The planner's advice names a flag of the command line.
fn without_flag(refused: Refused, goal: &Goal) -> Refused {
    let Some(cause) = refused.why.strip_suffix(&format!("{}.", reassign::TOO_FEW_BROKERS_ADVICE)) else {
        return refused;
    };
    let advice = if goal.factor.is_some() {
        "choose a lower replication factor"
    } else {
        "add a broker, or lower its replication factor"
    };
    format!("{cause}{advice}.").into()
}

fn describe(pages: &Pages, goal: &Goal, moves: &[Move], rate: Option<i64>) -> Effect {
    let mut effect = table(pages, moves);
    let bytes = effect.moves.iter().filter_map(|one| one.total_bytes).sum();
    effect.says.push(match moves.len() {
        0 => "No partition needs to be reassigned.".to_owned(),
        count if bytes == 0 => format!("Reassigns {}.", partitions(count)),
        count => format!("Reassigns {}, and copies {}.", partitions(count), size(bytes)),
    });
    if let Some(rate) = rate.filter(|_| !moves.is_empty()) {
        let rate = size(rate.unsigned_abs());
        effect
            .says
            .push(format!("Each broker copies at most {rate}/s. A partition that grows faster never completes."));
    }
    for broker in &goal.removed {
        effect.says.push(format!("New topics use broker {broker} only if the other brokers are too few."));
    }
    if let Some(factor) = goal.factor.filter(|factor| moves.iter().any(|one| one.from.len() > *factor)) {
        effect.warnings.extend(goal.topics.iter().map(|topic| fewer_replicas(pages, topic, factor)));
    }
    effect
}

fn fewer_replicas(pages: &Pages, topic: &str, factor: usize) -> String {
    let broker = &pages.broker;
    let min_isr = stream_metadata::config_def::MinInsyncReplicas::of(&broker.image(), &broker.static_config, topic);
    let needs_all = min_isr.for_replicas(factor) >= factor
        && broker.would_let(&pages.session, Operation::DescribeConfigs, ResourceType::Topic, topic);
    let consequence = match factor {
        1 => "a partition is offline while its broker is down, and is lost with its disk",
        _ if needs_all => "min.insync.replicas makes acks=all fail while one replica is down",
        _ => "the topic tolerates fewer broker failures",
    };
    format!("Replicas are deleted. With a replication factor of {factor}, {consequence}.")
}

fn table(pages: &Pages, moves: &[Move]) -> Effect {
    let row =
        |Move { topic, partition, from, to, .. }| ReplicaMove { topic, partition, from, to, ..ReplicaMove::default() };
    let mut moves: Vec<ReplicaMove> =
        moves.iter().filter(|one| pages.sees_topic(&one.topic)).cloned().map(row).collect();
    Effect { missing: measure(pages, &mut moves), moves, ..Effect::default() }
}

fn cancel(pages: &Pages, topics: &[String], executes: bool) -> Result<Effect, Refused> {
    topics.iter().try_for_each(|topic| check_topic(pages, topic))?;
    let client = pages.client_within(CHANGE_WAIT_MAX);
    let mut moves = run_admin(reassign::plan_cancellation(&client, topics))?;
    let mut effect = table(pages, &moves);
    effect.says.push(match moves.len() {
        0 => "No reassignment is in progress.".to_owned(),
        count => format!(
            "Cancels the reassignment of {}. Partitions that have completed do not move back.",
            partitions(count)
        ),
    });
    let may_release = pages.broker.would_let_on_cluster(&pages.session, Operation::AlterConfigs);
    match (is_throttled(pages), may_release) {
        (true, true) => effect.says.push("Removes the throttle, unless another reassignment needs it.".to_owned()),
        (true, false) => effect.warnings.push("Removing the throttle needs ALTER_CONFIGS on the cluster.".to_owned()),
        (false, _) => {}
    }
    if executes {
        let notes = run_admin(reassign::start(&client, &Goal::default(), &mut moves, None))?;
        effect.says.extend(notes.iter().map(|note| sentence(note)));
        if may_release {
            let partly = |refused: Refused| Refused {
                why: format!("Cancelled, but the throttle is still set. {}", refused.why),
                ..refused
            };
            let _turn = try_run(pages.broker.permits.throttle_changes.acquire()).map_err(partly)?;
            run(reassign::release_throttles(&client, Release::Cancelled)).map_err(partly)?;
        }
    }
    Ok(effect)
}

/// Removes the throttle in the user's name. If this broker stops first, the page of reassignments offers to remove it.
async fn release_at_end(client: Client, throttle_changes: PermitPool) {
    loop {
        tokio::time::sleep(RELEASE_INTERVAL).await;
        let _turn = throttle_changes.acquire().await;
        match reassign::release_throttles(&client, Release::Completed).await {
            Ok(true) => return,
            Err(error) if !error.is_unreachable() && !error.is_retriable() => {
                return tracing::warn!("cannot remove the throttle of a reassignment: {error}");
            }
            Ok(false) | Err(_) => {}
        }
    }
}
