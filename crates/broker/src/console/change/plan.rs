//! A preview is a plan: confirming it makes exactly the change that it showed, once, or previews again.
//!
//! A confirmation spends the token, and computes the preview again with the plan's offsets. That authorizes the user again. The change
//! is made only if the result is the same, and its loss is not materially worse (`stream_admin::impact`).

use std::collections::BTreeSet;

use stream_console::{Change, Effect, OffsetsChange, Refused, ReplicasChange, Step};
use stream_security::SessionToken;
use stream_types::NodeId;

use super::{Pages, apply, sentence, try_run};
use crate::clock;
use crate::console::remote::REQUEST_WAIT_MAX;
use crate::context::{Plan, TakePlanRequest, TakenPlan};

const SPENT: &str = "This preview was already confirmed or refused, so this request changed nothing.";
const UNKNOWN: &str = "Nothing was changed: the preview has expired, or its broker has restarted.";
const UNREACHABLE: &str = "Nothing was changed: the broker that made the preview did not respond.";
const NO_ENDS: &str = "Nothing was deleted, because some partitions are offline or did not respond.";
const CHANGED: &str = "Nothing was changed: the change would no longer do what its preview showed.";

pub(in crate::console) fn change(pages: &Pages, change: &Change, step: Step<'_>) -> Result<Effect, Refused> {
    let token = match step {
        Step::Preview => return preview(pages, change),
        Step::Execute => return apply(pages, change, None, true),
        Step::Confirm(token) => token,
    };
    let why = match take(pages, token) {
        Some(TakenPlan::Plan(shown)) => {
            let offsets = Some(&shown.offsets).filter(|offsets| !offsets.is_empty());
            let now = plan_of(pages, change, &apply(pages, change, offsets, false)?);
            let worse = now.impact.worse_than(&shown.impact);
            if now.digest == shown.digest && now.offsets == shown.offsets && worse.is_none() {
                // Without its end offsets, a purge would also delete the records that have arrived since the preview.
                if offsets.is_none() && matches!(change, Change::Purge { .. }) {
                    return Err(Refused::unavailable(NO_ENDS));
                }
                return apply(pages, change, offsets, true);
            }
            worse.map_or_else(|| CHANGED.to_owned(), |reason| format!("{CHANGED} {}", sentence(&reason)))
        }
        Some(TakenPlan::Spent) => SPENT.to_owned(),
        Some(TakenPlan::Unknown) => UNKNOWN.to_owned(),
        None => UNREACHABLE.to_owned(),
    };
    match preview(pages, change) {
        Ok(effect) => Ok(Effect { error: Some(why), ..effect }),
        Err(refused) => Err(Refused { why: format!("{why} {}", refused.why), ..refused }),
    }
}

fn preview(pages: &Pages, change: &Change) -> Result<Effect, Refused> {
    let (broker, effect) = (&pages.broker, apply(pages, change, None, false)?);
    let mut random = [0; 16];
    clock::fill_random(&mut random);
    let warned = if effect.warnings.is_empty() { "" } else { Step::WARNED };
    let token = format!("{}.{:032x}{warned}", broker.node_id(), u128::from_be_bytes(random));
    let plan = plan_of(pages, change, &effect);
    broker.plans.insert(token.clone(), pages.session.principal.to_string(), plan, broker.clock.monotonic());
    Ok(Effect { plan: Some(token), ..effect })
}

/// `None` if the token's broker did not respond.
fn take(pages: &Pages, token: &str) -> Option<TakenPlan> {
    let broker = &pages.broker;
    let request = TakePlanRequest { token: token.to_owned(), user: pages.session.principal.to_string() };
    match token.split_once('.').and_then(|(node, _)| node.parse().ok()).map(NodeId) {
        Some(node) if node != broker.node_id() => {
            try_run(broker.router.call_leased(node, REQUEST_WAIT_MAX, &request)).ok()?.ok()
        }
        _ => Some(broker.plans.take(&request, broker.clock.monotonic())),
    }
}

fn plan_of(pages: &Pages, change: &Change, effect: &Effect) -> Plan {
    let image = pages.broker.image();
    // A reassignment pins the sizes of all topics, also of those that it does not move.
    let pinned = effect.pinned.keys().filter(|_| !matches!(change, Change::Replicas(_)));
    let topics = pinned.map(String::as_str).chain(topic_of(change));
    let ids: BTreeSet<_> = topics.map(|name| image.topic(name).map(|topic| topic.id)).collect();
    // Without the counts, which retention lowers.
    let offsets = Vec::from_iter(effect.offsets.iter().map(|it| (&it.topic, it.partition, it.committed, it.after)));
    let shown = match change {
        // These apply to whichever reassignments are still in progress.
        Change::Replicas(ReplicasChange::Cancel(_) | ReplicasChange::Throttle(_)) => String::new(),
        // Without the sizes, which grow.
        Change::Replicas(_) => {
            format!("{:?}", Vec::from_iter(effect.moves.iter().map(|it| (&it.topic, it.partition, &it.from, &it.to))))
        }
        Change::ResetOffsets { .. } => format!("{offsets:?}"),
        _ => format!("{:?} {offsets:?}", effect.says),
    };
    // A password is not printed: it is typed after the preview.
    let digest = SessionToken::new(&format!("{change:?} {ids:?} {shown}")).id();
    let impact = effect.impact.clone().with_facts(effect.warnings.clone());
    Plan { digest, warnings: effect.warnings.len(), impact, offsets: effect.pinned.clone() }
}

fn topic_of(change: &Change) -> Option<&str> {
    match change {
        Change::Configure { topic, .. }
        | Change::AddPartitions { topic, .. }
        | Change::Purge { topic, .. }
        | Change::DeleteTopic { topic }
        | Change::Produce { topic, .. }
        | Change::Offsets(OffsetsChange::Delete { topic, .. })
        | Change::Replicas(ReplicasChange::Factor { topic, .. }) => Some(topic),
        _ => None,
    }
}
