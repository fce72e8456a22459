//! An HTTP acquisition, on the broker that receives it.
//!
//! It waits at all leaders without acquiring, and acquires from one at a time. So every record that is locked reaches the worker.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::value::RawValue;
use stream_rpc::{Lane, Route};
use stream_types::panics::isolated;
use stream_types::{ErrorCode, NodeId};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::leader::{AcquireResponse, WATCH_WAIT};
use super::{AcquireRequest, Watch, WatchRequest};
use crate::clock;
use crate::features::share::Queues;
use crate::features::share::fetch::LOAD_WAIT_MAX;

const ROUTE: Route = Route { lane: Lane::QueueAcquire, timeout: Duration::from_secs(10) };
/// Before a leader that has failed is called again.
const BACKOFF: Duration = Duration::from_millis(200);

impl Queues {
    /// The records as JSON; none if there are none until `deadline`.
    ///
    /// # Errors
    /// If the group cannot be a share group, the topic is deleted, or no leader can serve the request.
    pub(crate) async fn acquire_anywhere(
        self: &Arc<Self>,
        request: &AcquireRequest,
        deadline: Instant,
    ) -> Result<Vec<Box<RawValue>>, ErrorCode> {
        let (clock, mut candidates) = (self.context.clock, self.leaders(request)?);
        let load_deadline = deadline.max(clock.deadline(LOAD_WAIT_MAX));
        let (mut loading, mut outcome) = (BTreeSet::new(), Err(ErrorCode::LeaderNotAvailable));
        loop {
            for node in candidates.drain(..) {
                match self.acquire_from(node, request).await {
                    Ok(response) if !response.records.is_empty() => return Ok(response.records),
                    Ok(response) if response.is_loading => _ = loading.insert(node),
                    result => outcome = outcome.or(result.map(|response| response.records)),
                }
            }
            let deadline = if loading.is_empty() { deadline } else { load_deadline };
            if clock.has_passed(deadline) {
                return outcome;
            }
            let watched = tokio::select! {
                watched = self.first_watch(request, &loading) => watched?,
                () = sleep_until(deadline) => return outcome,
                () = self.http.stopping.requested() => return Ok(Vec::new()),
            };
            let Some((node, result)) = watched else { continue };
            let was_loading = loading.remove(&node);
            match result {
                Ok(true) => candidates.push(node),
                Ok(false) => outcome = Ok(Vec::new()),
                Err(error @ (ErrorCode::GroupIdNotFound | ErrorCode::InvalidGroupId)) => return Err(error),
                Err(error) if was_loading => outcome = outcome.or(Err(error)),
                // A new partition gets its state from an acquisition.
                Err(_) => candidates.push(node),
            }
        }
    }

    /// From a random one on, so that no leader's records starve.
    fn leaders(&self, request: &AcquireRequest) -> Result<Vec<NodeId>, ErrorCode> {
        let image = self.context.image();
        let topic = image.topics().by_id(request.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let mut leaders =
            Vec::from_iter(topic.partitions.values().filter_map(|partition| partition.leader).collect::<BTreeSet<_>>());
        let first = clock::random_u64() as usize % leaders.len().max(1);
        leaders.rotate_left(first);
        Ok(leaders)
    }

    async fn acquire_from(
        self: &Arc<Self>,
        node: NodeId,
        request: &AcquireRequest,
    ) -> Result<AcquireResponse, ErrorCode> {
        if node == self.context.node_id() {
            return Arc::clone(self).serve_acquire(request.clone()).await;
        }
        self.context.router.call(node, ROUTE, request).await.map_err(|error| error.code())
    }

    /// Watches every leader, those in `loading` only until they have loaded. `None` if there is no leader.
    async fn first_watch(
        self: &Arc<Self>,
        request: &AcquireRequest,
        loading: &BTreeSet<NodeId>,
    ) -> Result<Option<(NodeId, Result<bool, ErrorCode>)>, ErrorCode> {
        let mut watches = JoinSet::new();
        for node in self.leaders(request)? {
            let watch = self.watch(node, request, !loading.contains(&node));
            watches.spawn(isolated(async move {
                let result = result_of(watch).await;
                if result.is_err() {
                    sleep(BACKOFF).await;
                }
                (node, result)
            }));
        }
        if watches.is_empty() {
            sleep(BACKOFF).await;
        }
        Ok(watches.join_next().await.and_then(Result::ok))
    }

    /// Joins the watch at `node`, or starts it. It outlives its workers, because abandoning a call would close its connection.
    fn watch(self: &Arc<Self>, node: NodeId, request: &AcquireRequest, waits: bool) -> Watch {
        let key = (node, WatchRequest { group_id: request.group_id.clone(), topic_id: request.topic_id, waits });
        let mut watches = self.http.watches.lock();
        let start = |key: &(NodeId, WatchRequest)| {
            let ((sender, receiver), queues, key) = (watch::channel(None), Arc::clone(self), key.clone());
            self.context.spawn("queue watch", async move {
                let router = &queues.context.router;
                let result = match node == queues.context.node_id() {
                    true => Arc::clone(&queues).serve_watch(key.1.clone()).await,
                    false => router.call_leased(node, 3 * WATCH_WAIT, &key.1).await.map_err(|error| error.code()),
                };
                queues.http.watches.lock().remove(&key);
                sender.send_replace(Some(result));
            });
            receiver
        };
        watches.entry(key).or_insert_with_key(start).clone()
    }
}

async fn result_of(mut watch: Watch) -> Result<bool, ErrorCode> {
    // The sender is dropped early only when the broker stops.
    watch.wait_for(Option::is_some).await.ok().and_then(|result| *result).unwrap_or(Err(ErrorCode::BrokerNotAvailable))
}
