//! Takes operations to their share coordinators, with one call for each broker, and retries during a failover.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use stream_rpc::{Backoff, Lane, NodeRequest, Route, json_content, leader_of};
use stream_types::share::{ShareKey, StateOperation, StateResult};
use stream_types::{ErrorCode, NodeId, TopicPartition};
use stream_wire::node_message::MessageKind;
use tokio::time::Instant;

use super::ShareState;
use crate::coordinators::shards::SHARE_STATE_TOPIC;

/// Bounds what one caller puts into a coordinator's mailbox.
pub(super) const OPERATIONS_MAX: usize = 1_000;
/// Responses on a connection are ordered. After this wait a slow shard's operations move to the lane of retries.
const FIRST_WAIT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(200);
const UNAVAILABLE: StateResult = Err(ErrorCode::CoordinatorNotAvailable);

type Operation = (ShareKey, StateOperation);

/// Operations for the share coordinators on one broker.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct StateRequest {
    operations: Vec<Operation>,
    /// How long the response waits for commits.
    wait: Duration,
}

json_content!(StateRequest);

impl NodeRequest for StateRequest {
    const KIND: MessageKind = MessageKind::ShareState;
    /// In the order of the request.
    type Response = Vec<StateResult>;
}

/// One broker's part of an attempt.
#[derive(Default)]
struct Call {
    /// Of each operation among the caller's.
    indexes: Vec<usize>,
    shards: Vec<TopicPartition>,
    request: StateRequest,
}

impl ShareState {
    /// Serves another broker's request. The operations are submitted at the call.
    pub(crate) fn serve(
        &self,
        request: StateRequest,
    ) -> impl Future<Output = Result<Vec<StateResult>, ErrorCode>> + use<> {
        let results = (request.operations.len() <= OPERATIONS_MAX).then(|| {
            self.coordinator.operate(request.operations, self.context.clock.deadline(request.wait.min(self.timeout())))
        });
        async move { Ok(results.ok_or(ErrorCode::InvalidRequest)?.await) }
    }

    /// One result for each operation, in their order: COORDINATOR_NOT_AVAILABLE if it has none within `timeout`.
    pub(super) async fn execute(&self, operations: &[Operation], timeout: Duration) -> Vec<StateResult> {
        let deadline = self.context.clock.deadline(timeout);
        let mut results = vec![UNAVAILABLE; operations.len()];
        let (mut backoff, mut is_retry) = (self.backoff(deadline), false);
        loop {
            for (operations, results) in operations.chunks(OPERATIONS_MAX).zip(results.chunks_mut(OPERATIONS_MAX)) {
                let calls = self.plan(operations, results).into_iter();
                let calls: Vec<_> = calls.map(|(node, call)| self.call(node, call, deadline, is_retry)).collect();
                for (index, result) in join_all(calls).await.into_iter().flatten() {
                    results[index] = result.map_err(unify);
                }
            }
            if !results.contains(&UNAVAILABLE) || !backoff.wait().await {
                return results;
            }
            is_retry = true;
        }
    }

    pub(super) fn backoff(&self, deadline: Instant) -> Backoff {
        Backoff::new(PAUSE).doubling_up_to(PAUSE_MAX).until(deadline).unless(&self.context.stopping)
    }

    /// The calls for the operations that have no result yet.
    fn plan(&self, operations: &[Operation], results: &mut [StateResult]) -> BTreeMap<NodeId, Call> {
        let (image, mut calls) = (self.context.image(), BTreeMap::<NodeId, Call>::new());
        for (index, (key, operation)) in operations.iter().enumerate() {
            if results[index] != UNAVAILABLE {
                continue;
            }
            let Some(shard) = self.coordinator.partition_of(&key.to_string()) else {
                let is_read = matches!(operation, StateOperation::Read { .. } | StateOperation::Describe);
                if is_read && image.topic(SHARE_STATE_TOPIC).is_none() {
                    results[index] = Ok(None);
                }
                continue;
            };
            let shard = TopicPartition::new(SHARE_STATE_TOPIC, shard);
            let Ok(leader) = leader_of(&image, &shard) else { continue };
            let call = calls.entry(leader).or_default();
            call.indexes.push(index);
            call.shards.push(shard);
            call.request.operations.push((key.clone(), operation.clone()));
        }
        calls
    }

    async fn call(&self, node: NodeId, mut call: Call, deadline: Instant, is_retry: bool) -> Vec<(usize, StateResult)> {
        let results = if node == self.context.node_id() {
            self.coordinator.operate(call.request.operations, deadline).await
        } else {
            // A long list of states for a scrape must not delay acknowledgements.
            let only_describes =
                call.request.operations.iter().all(|(_, operation)| *operation == StateOperation::Describe);
            let timeout = deadline.saturating_duration_since(self.context.clock.deadline(Duration::ZERO));
            let lane = match (is_retry, only_describes) {
                (true, _) => Lane::ShareStateRetry,
                (false, true) => Lane::ShareLag,
                (false, false) => Lane::ShareState,
            };
            call.request.wait = if is_retry { timeout } else { FIRST_WAIT };
            let route = Route { lane, timeout };
            self.context.router.call_while_leader(node, &call.shards, route, &call.request).await.unwrap_or_default()
        };
        call.indexes.into_iter().zip(results).collect()
    }
}

/// One code for all errors after which the coordinator is looked up again.
pub(super) fn unify(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress => ErrorCode::CoordinatorNotAvailable,
        other => other,
    }
}
