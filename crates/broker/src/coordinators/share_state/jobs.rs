//! Carries out the initializations, resets and deletions of share groups. The group's machine decides about retries.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_coordinator::GroupCommand;
use stream_coordinator::share::{JobOutcome, ShareCommand, StateJob};
use stream_metadata::MetadataImage;
use stream_rpc::{Lane, NodeRequest, Route, json_content, leader_of};
use stream_types::share::{ShareKey, StateOperation};
use stream_types::{ErrorCode, PartitionIndex, TopicPartition};
use stream_wire::node_message::MessageKind;
use tokio::time::timeout;

use super::ShareState;
use super::route::OPERATIONS_MAX;
use crate::coordinators::internal_topics::InternalTopic;
use crate::coordinators::shards::OFFSETS_TOPIC;

/// Operations that all jobs together have in flight. Each takes about a kilobyte, and a load can resume a job for every group.
/// The share coordinator's mailbox has room for them and as many acknowledgements.
pub(super) const JOB_PERMITS: usize = 2 * OPERATIONS_MAX;
/// Together with [`JOB_TIMEOUT`], less than a client's request timeout.
const PERMITS_WAIT_MAX: Duration = Duration::from_secs(10);
/// Enough for the partitions of a new `__share_group_state` to open.
const JOB_TIMEOUT: Duration = Duration::from_secs(15);
pub(super) const NOTICE_ROUTE: Route = Route { lane: Lane::ShareState, timeout: Duration::from_secs(5) };

/// Share partitions whose state was reset or deleted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ResetNotice(Vec<ShareKey>);

json_content!(ResetNotice);

impl NodeRequest for ResetNotice {
    const KIND: MessageKind = MessageKind::ShareStateReset;
    type Response = ();
}

pub(super) fn start(state: &Arc<ShareState>) {
    let weak = Arc::downgrade(state);
    state.groups.on_request(move |outgoing| {
        let Some(state) = weak.upgrade() else { return };
        Arc::clone(&state.context).spawn("share state job", async move {
            let group_id = outgoing.request.group_id.clone();
            let outcome = tokio::select! {
                biased;
                () = state.group_has_moved(&group_id) => JobOutcome::Failed(ErrorCode::NotCoordinator),
                outcome = state.run(&outgoing.request) => outcome,
            };
            outgoing.respond(GroupCommand::Share(group_id, Box::new(ShareCommand::JobEnded(outcome))));
        });
    });
}

impl ShareState {
    /// Tells this broker's leaders.
    pub(crate) fn serve_reset(&self, notice: &ResetNotice) {
        if let Some(forget) = self.reset_listener.get() {
            notice.0.iter().for_each(forget);
        }
    }

    /// A former coordinator must stop retrying: its deletion could hit a later group of the same id.
    async fn group_has_moved(&self, group_id: &str) {
        let is_here = |image: &MetadataImage| {
            let shard = self.groups.partition_of(group_id).map(|shard| TopicPartition::new(OFFSETS_TOPIC, shard));
            shard.is_none_or(|shard| leader_of(image, &shard) == Ok(self.context.node_id()))
        };
        drop(self.context.metadata.changes().wait_for(|image| !is_here(image)).await);
    }

    async fn run(&self, job: &StateJob) -> JobOutcome {
        // A larger job sends this many at a time.
        let in_flight = job.operations().take(OPERATIONS_MAX).count();
        if in_flight == 0 {
            return JobOutcome::Committed;
        }
        InternalTopic::ShareState.ensure_or_warn(&self.context).await;

        // Before the operations are listed, so that a job that waits takes no memory for them.
        let Ok(Ok(_permits)) = timeout(PERMITS_WAIT_MAX, self.job_permits.acquire_many(in_flight as u32)).await else {
            return JobOutcome::Failed(ErrorCode::CoordinatorNotAvailable);
        };

        let (mut operations, mut replaced) = (Vec::new(), Vec::new());
        for ((topic_id, partition), operation) in job.operations() {
            let key = ShareKey { group_id: job.group_id.to_string(), topic_id, partition: PartitionIndex(partition) };
            if !matches!(operation, StateOperation::Initialize { is_reset: false, .. }) {
                replaced.push(key.clone());
            }
            operations.push((key, operation.clone()));
        }
        let error = self.execute(&operations, JOB_TIMEOUT).await.into_iter().find_map(Result::err);
        self.announce_reset(&replaced).await;
        if error == Some(ErrorCode::PolicyViolation) {
            tracing::warn!(group = %job.group_id, "the share coordinator has no room for more partitions: delete unused share groups");
        }
        match error {
            None => JobOutcome::Committed,
            Some(ErrorCode::FencedStateEpoch) => {
                let states = self.describe(replaced, self.timeout()).await.into_iter().flatten().flatten();
                JobOutcome::Fenced(states.map(|state| state.state_epoch).max().unwrap_or(0))
            }
            Some(error) => JobOutcome::Failed(error),
        }
    }

    /// A leader at the end of its log writes nothing, so no fenced write would tell it. Any broker may just have become the leader.
    async fn announce_reset(&self, keys: &[ShareKey]) {
        let (image, mut calls) = (self.context.image(), Vec::new());
        for keys in keys.chunks(OPERATIONS_MAX) {
            let notice = ResetNotice(keys.to_vec());
            self.serve_reset(&notice);
            let others = image.brokers().filter(|broker| !broker.fenced && broker.id != self.context.node_id());
            calls.extend(others.map(|broker| (broker.id, notice.clone())));
        }
        self.context.router.call_all(NOTICE_ROUTE, calls).await;
    }
}
