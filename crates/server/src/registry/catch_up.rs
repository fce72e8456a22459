//! Catching up with the leader of `_schemas`. A follower learns of a commit only with its next fetch, so a schema can be registered
//! and in use before this broker has replayed it.
//!
//! One round runs at a time, and serves all callers that arrived before it began.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_metadata::Command;
use stream_metadata::controller::CreateTopics;
use stream_schema::registry::Request;
use stream_types::{Offset, Uuid};
use tokio::time::{sleep, timeout};

use super::{Reply, change, forward, place};
use crate::broker::Broker;
use crate::broker_links::Traffic;
use crate::schemas::{CatchUpRound, Freshness};

/// How long a round waits for the leader's end offset, and then for the replay.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// Shorter, so that a dead connection is noticed and replaced.
const RESPONSE_WAIT_MAX: Duration = Duration::from_millis(2_500);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// How long after a failed round the callers that can do without one do not wait for another.
const FAILURE_BACKOFF: Duration = Duration::from_secs(10);

/// Waits until this broker has replayed every change that was acknowledged before the call. `is_required` says that the caller
/// cannot go on with local state.
pub(crate) async fn catch_up(broker: &Arc<Broker>, is_required: bool) -> Freshness {
    let state = &broker.schemas.catch_up;
    let begun_before = state.begun.load(Ordering::SeqCst);
    let usable_result = || {
        let last = (*state.last.lock())?;
        let backs_off = !is_required
            && last.freshness == Freshness::Unknown
            && last.leader == place(broker).and_then(|place| place.leader)
            && broker.clock.monotonic().since(last.ended) < FAILURE_BACKOFF;
        (last.number > begun_before || backs_off).then_some(last.freshness)
    };
    if let Some(freshness) = usable_result() {
        return freshness;
    }
    let _turn = state.turn.lock().await;
    if let Some(freshness) = usable_result() {
        return freshness;
    }
    let number = state.begun.fetch_add(1, Ordering::SeqCst) + 1;
    let leader = place(broker).and_then(|place| place.leader);
    let freshness = match timeout(WAIT_MAX, Box::pin(committed_end(broker))).await {
        Ok(Some((topic, end))) if !broker.schemas.wait_for(topic, end, WAIT_MAX).await => Freshness::Behind,
        Ok(_) => Freshness::Current,
        Err(_) => Freshness::Unknown,
    };
    *state.last.lock() = Some(CatchUpRound { number, leader, freshness, ended: broker.clock.monotonic() });
    freshness
}

/// The topic and its leader's high watermark; none if the cluster has no such topic. Retries until it knows.
async fn committed_end(broker: &Arc<Broker>) -> Option<(Uuid, Offset)> {
    loop {
        match place(broker).map(|place| place.leader) {
            None => {
                // This changes nothing, and returns once this broker has the controller's metadata.
                let barrier = Command::CreateTopics(CreateTopics { topics: Vec::new(), validate_only: true });
                if broker.controller.submit(barrier).await.is_ok() && place(broker).is_none() {
                    return None;
                }
            }
            Some(Some(leader)) if leader != broker.node_id() => {
                // Every release responds to any request with its end offset; this request is the cheapest.
                let reply = forward::ask(broker, leader, &Request::Contexts, Traffic::SchemaCatchUp, RESPONSE_WAIT_MAX);
                if let Ok(Reply::Answered(answered)) = reply.await {
                    return Some((answered.topic, answered.end));
                }
            }
            Some(_) => {
                if let Some(end) = change::high_watermark(broker) {
                    return Some(end);
                }
            }
        }
        sleep(RETRY_BACKOFF).await;
    }
}
