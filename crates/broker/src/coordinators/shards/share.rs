//! The share coordinator, and the commands to share groups. `crate::coordinators::share_state` connects the two.

use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_coordinator::share::{ShareChange, ShareCommand, ShareReply};
use stream_coordinator::share_state::{ShareStates, StateCommand, StateReply};
use stream_coordinator::{AssignedTopic, GroupCommand, GroupReply, Rejection};
use stream_log::{MemoryBudget, Usage};
use stream_rpc::Backoff;
use stream_types::ErrorCode;
use stream_types::share::{ShareKey, StateOperation, StateResult};
use tokio::time::{Instant, timeout_at};

use super::{Coordinator, GroupCoordinator, GroupMetadata, Kind, ReplyTo, SHARE_STATE_TOPIC};
use crate::clock::Clock;

/// A change waits this often and this long for the one before it. After that its client retries.
const BUSY_RETRIES: u32 = 100;
const BUSY_PAUSE: Duration = Duration::from_millis(20);

/// How to reach the coordinators of this broker's share partitions.
pub(crate) type ShareCoordinator = Coordinator<ShareKind>;

/// Share partitions, in `__share_group_state`.
#[derive(Debug)]
pub(crate) struct ShareKind;

impl Kind for ShareKind {
    type Machine = ShareStates<ReplyTo<StateReply>>;
    type Command = StateCommand;
    type Reply = StateReply;
    type Request = std::convert::Infallible;

    const TOPIC: &str = SHARE_STATE_TOPIC;
    const NAME: &str = "share state";
    const USAGE: Usage = Usage::ShareState;
    const MEMORY_DIVISOR: usize = 8;

    fn weight(command: &StateCommand) -> usize {
        match command {
            StateCommand::Operate(_, StateOperation::Write(write)) => 1 + write.ranges.len(),
            StateCommand::Operate(..) => 1,
            StateCommand::LogsTruncated(_) | StateCommand::Snapshot(_) | StateCommand::ListArchiving => usize::MAX,
        }
    }
}

impl ShareCoordinator {
    /// Starts one owner, so that the writes of one request reach the log together.
    pub(crate) fn start(
        clock: Clock,
        budget: &Arc<MemoryBudget>,
        updates_per_snapshot: u32,
        metadata: Arc<GroupMetadata>,
    ) -> ShareCoordinator {
        let new_machine = move || ShareStates::new(updates_per_snapshot).with_metadata(metadata.clone());
        Coordinator::with_owners(clock, budget, 1, new_machine)
    }

    /// Submits all operations at the call. The future has their committed results, in their order: COORDINATOR_NOT_AVAILABLE for those
    /// that have none at the deadline.
    pub(crate) fn operate(
        &self,
        operations: Vec<(ShareKey, StateOperation)>,
        deadline: Instant,
    ) -> impl Future<Output = Vec<StateResult>> + use<> {
        let submit =
            |(key, operation): (ShareKey, _)| self.submit(&key.to_string(), StateCommand::Operate(key, operation));
        let replies: Vec<_> = operations.into_iter().map(submit).collect();
        async move {
            let mut results = Vec::with_capacity(replies.len());
            for reply in replies {
                let reply = timeout_at(deadline, reply.wait()).await.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable));
                results.push(reply.and_then(|reply| match reply {
                    StateReply::Result(result) => result,
                    _ => Err(ErrorCode::UnknownServerError),
                }));
            }
            results
        }
    }
}

impl GroupCoordinator {
    /// Submits a command to a share group at the call. An error of the coordinator itself has no message.
    pub(crate) fn share(
        &self,
        group_id: &Str,
        command: ShareCommand,
    ) -> impl Future<Output = Result<ShareReply, Rejection>> + use<> {
        let reply = self.submit(group_id, GroupCommand::Share(group_id.clone(), Box::new(command)));
        async move {
            match reply.wait().await {
                Ok(GroupReply::Share(reply)) => reply,
                other => Err(Rejection::new(other.err().unwrap_or(ErrorCode::UnknownServerError), "")),
            }
        }
    }

    /// The partitions in which a share group has state.
    pub(crate) fn share_topics(
        &self,
        group_id: &Str,
    ) -> impl Future<Output = Result<Vec<AssignedTopic>, Rejection>> + use<> {
        let reply = self.share(group_id, ShareCommand::ListTopics);
        async move { Ok(if let ShareReply::Topics(topics) = reply.await? { topics } else { Vec::new() }) }
    }

    /// Ready once the share coordinator has committed the change.
    pub(crate) async fn change_share_group(&self, group_id: &Str, change: ShareChange) -> Result<(), Rejection> {
        let mut backoff = Backoff::new(BUSY_PAUSE).retries(BUSY_RETRIES);
        loop {
            let result = self.share(group_id, ShareCommand::Change(change.clone())).await;
            let is_busy =
                result.as_ref().is_err_and(|rejection| rejection.error == ErrorCode::CoordinatorLoadInProgress);
            if !is_busy || !backoff.wait().await {
                return result.map(drop);
            }
        }
    }
}
