//! Catching up with the leader of `_schemas`. A follower learns of a commit only with its next fetch, so a schema can be registered
//! and in use before this broker has replayed it.
//!
//! One round runs at a time, and serves all callers that arrived before it began.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_rpc::{Lane, Route};
use stream_schema::registry::Request;
use stream_types::{Monotonic, NodeId, Offset, Uuid};
use tokio::time::{sleep, timeout};

use super::forward::LeaderCall;
use super::{Schemas, SchemasPartition};

/// How long a round waits for the leader's end offset, and then for the replay.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// Shorter, so that a dead connection is noticed and replaced.
const ROUTE: Route = Route { lane: Lane::SchemaCatchUp, timeout: Duration::from_millis(2_500) };
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// How long after a failed round the callers that can do without one do not wait for another.
const FAILURE_BACKOFF: Duration = Duration::from_secs(10);

/// How this broker's replay compares with the leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    Current,
    Behind,
    /// The leader did not respond.
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct CatchUpState {
    /// Held during a round.
    turn: tokio::sync::Mutex<()>,
    begun: AtomicU64,
    last: Mutex<Option<CatchUpRound>>,
}

/// A finished round.
#[derive(Debug, Clone, Copy)]
struct CatchUpRound {
    number: u64,
    leader: Option<NodeId>,
    freshness: Freshness,
    ended: Monotonic,
}

impl Schemas {
    /// Waits until this broker has replayed every change that was acknowledged before the call. `is_required` says that the caller
    /// cannot go on with local state.
    pub(crate) async fn catch_up(&self, is_required: bool) -> Freshness {
        let state = &self.catch_up;
        let begun_before = state.begun.load(Ordering::SeqCst);
        let usable_result = || {
            let last = (*state.last.lock())?;
            let backs_off = !is_required
                && last.freshness == Freshness::Unknown
                && last.leader == SchemasPartition::find(&self.context).and_then(|found| found.leader)
                && self.context.clock.monotonic().since(last.ended) < FAILURE_BACKOFF;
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
        let leader = SchemasPartition::find(&self.context).and_then(|found| found.leader);
        let freshness = match timeout(WAIT_MAX, Box::pin(self.committed_end())).await {
            Ok(Some((topic, end))) if !self.wait_for(topic, end, WAIT_MAX).await => Freshness::Behind,
            Ok(_) => Freshness::Current,
            Err(_) => Freshness::Unknown,
        };
        *state.last.lock() = Some(CatchUpRound { number, leader, freshness, ended: self.context.clock.monotonic() });
        freshness
    }

    /// The topic and its leader's high watermark; none if the cluster has no such topic. Retries until it knows.
    async fn committed_end(&self) -> Option<(Uuid, Offset)> {
        loop {
            if SchemasPartition::find(&self.context).is_none() {
                if self.context.metadata.catch_up().await.is_ok() && SchemasPartition::find(&self.context).is_none() {
                    return None;
                }
            // Every release responds to any request with its end offset; this request is the cheapest.
            } else if let Ok(Ok(served)) = self.route(&LeaderCall::new(Request::Contexts), ROUTE, None).await {
                return Some((served.topic, served.end));
            }
            sleep(RETRY_BACKOFF).await;
        }
    }
}
