//! An HTTP acquisition, on the broker that receives it.
//!
//! It waits at all leaders without acquiring, and acquires from one at a time. Records that do not reach the worker, because it has
//! left or another leader was faster, are given back, and their delivery does not count.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use serde::Deserialize;
use serde_json::value::RawValue;
use stream_rpc::{Lane, Route};
use stream_types::panics::isolated;
use stream_types::{ErrorCode, NodeId};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::leader::WATCH_WAIT;
use super::{AcknowledgeRequest, AcquireRequest, Receipt, Watch, WatchRequest};
use crate::clock;
use crate::features::share::Queues;
use crate::features::share::fetch::LOAD_WAIT_MAX;
use crate::storage::partitions::error_map;

const ROUTE: Route = Route { lane: Lane::QueueAcquire, timeout: Duration::from_secs(10) };
/// Before a leader that has failed is called again.
const BACKOFF: Duration = Duration::from_millis(200);
/// How long a leader that is not known to have records may keep a worker from the others.
const PATIENCE: Duration = Duration::from_millis(500);

/// Records that are locked for a worker. Dropping it gives them back.
#[derive(Debug)]
pub(crate) struct Acquired {
    queues: Arc<Queues>,
    request: AcquireRequest,
    records: Vec<Box<RawValue>>,
    is_loading: bool,
}

impl Acquired {
    /// The records as JSON, for the response.
    pub(crate) fn send(mut self) -> Vec<Box<RawValue>> {
        std::mem::take(&mut self.records)
    }
}

impl Drop for Acquired {
    fn drop(&mut self) {
        #[derive(Deserialize)]
        struct Record {
            receipt: String,
        }
        let receipt = |json: &RawValue| Receipt::parse(&serde_json::from_str::<Record>(json.get()).ok()?.receipt);
        let receipts: Vec<Receipt> = self.records.iter().filter_map(|json| receipt(json)).collect();
        if !receipts.is_empty() {
            let AcquireRequest { group_id, topic_id, .. } = &self.request;
            let (queues, request) =
                (Arc::clone(&self.queues), AcknowledgeRequest::cancel(group_id, *topic_id, receipts));
            self.queues
                .context
                .spawn("queue cancellation", async move { _ = queues.acknowledge_anywhere(request).await });
        }
    }
}

impl Queues {
    /// `None` if there are no records until `deadline`.
    ///
    /// # Errors
    /// If the group cannot be a share group, the topic is deleted, or no leader can serve the request.
    pub(crate) async fn acquire_anywhere(
        self: &Arc<Self>,
        request: &AcquireRequest,
        deadline: Instant,
    ) -> Result<Option<Acquired>, ErrorCode> {
        let (clock, mut candidates, line) = (self.context.clock, self.leaders(request)?, self.line(request));
        let load_deadline = deadline.max(clock.deadline(LOAD_WAIT_MAX));
        let (mut loading, mut outcome) = (BTreeSet::new(), Err(ErrorCode::LeaderNotAvailable));
        let (has_others, mut announced, mut turn) = (candidates.len() > 1, None, None);
        loop {
            for node in candidates.drain(..) {
                let patience = if has_others && announced != Some(node) { PATIENCE } else { 2 * ROUTE.timeout };
                match timeout(patience, self.acquire_from(node, request)).await {
                    Ok(Ok(acquired)) if !acquired.records.is_empty() => return Ok(Some(acquired)),
                    Ok(Ok(acquired)) if acquired.is_loading => _ = loading.insert(node),
                    Ok(result) => outcome = outcome.or(result.map(|_| None)),
                    Err(_) => _ = loading.insert(node),
                }
            }
            let deadline = if loading.is_empty() { deadline } else { load_deadline };
            if clock.has_passed(deadline) {
                return outcome;
            }
            let watch = async {
                if turn.is_none() && loading.is_empty() {
                    turn = line.acquire().await.ok();
                }
                self.first_watch(request, &loading).await
            };
            let watched = tokio::select! {
                watched = watch => watched?,
                () = sleep_until(deadline) => return outcome,
                () = self.http.stopping.requested() => return Ok(None),
            };
            let Some((node, result)) = watched else { continue };
            let was_loading = loading.remove(&node);
            announced = (result == Ok(true)).then_some(node);
            match result {
                Ok(true) => candidates.push(node),
                Ok(false) => outcome = Ok(None),
                Err(error @ (ErrorCode::GroupIdNotFound | ErrorCode::InvalidGroupId)) => return Err(error),
                Err(error) if was_loading => outcome = outcome.or(Err(error)),
                // A new partition gets its state from an acquisition.
                Err(_) => candidates.push(node),
            }
        }
    }

    fn line(&self, request: &AcquireRequest) -> Arc<Semaphore> {
        let (key, mut lines) = ((request.group_id.clone(), request.topic_id), self.http.lines.lock());
        lines.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let line = Arc::new(Semaphore::new(1));
            lines.retain(|_, line| line.strong_count() > 0);
            lines.insert(key, Arc::downgrade(&line));
            line
        })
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

    /// The call goes on if the future is dropped, so that its records are given back.
    async fn acquire_from(self: &Arc<Self>, node: NodeId, request: &AcquireRequest) -> Result<Acquired, ErrorCode> {
        let (queues, request) = (Arc::clone(self), request.clone());
        let call = tokio::spawn(isolated(async move {
            let response = match node == queues.context.node_id() {
                true => Arc::clone(&queues).serve_acquire(request.clone()).await?,
                false => queues.context.router.call(node, ROUTE, &request).await.map_err(|error| error.code())?,
            };
            Ok(Acquired { queues, request, records: response.records, is_loading: response.is_loading })
        }));
        call.await.map_err(error_map::task_error)?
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
