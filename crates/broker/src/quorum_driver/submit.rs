//! Sends commands to the active controller, on this node or another.
//!
//! A command is retried across elections. Its reply names a Raft index, and the caller gets the reply only when this broker has applied
//! that entry. So a client reads its own change from the broker that it sent the change to.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_metadata::{Command, Reply};
use stream_quorum::QuorumStatus;
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::MessageKind;

use super::handle::ControllerHandle;
use super::mailbox::Decided;

/// How long a change may wait for a controller, as Kafka's brokers wait for theirs.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a client's change waits while the quorum has no leader: longer than an election, and shorter than a client's timeout.
pub(crate) const LEADERLESS_MAX: Duration = Duration::from_millis(2_500);
/// How long the leader of the quorum may take to describe it.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long another voter may take to respond to a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a replaced controller may still respond: repeating a change that it has committed could fail, as TOPIC_ALREADY_EXISTS.
const REPLACED_LEADER_GRACE: Duration = Duration::from_secs(1);
/// How often a pending request checks that its controller is still the active one.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The backoff after the controller was unavailable.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// What became of a command.
#[derive(Debug)]
pub(crate) struct Submission {
    decided: Result<Decided, ErrorCode>,
    /// Whether an attempt may have reached a controller, and got no reply. That attempt may have been committed.
    pub(crate) has_lost_reply: bool,
    deadline: tokio::time::Instant,
}

impl Submission {
    /// The reply to the last attempt, if that was committed.
    pub(crate) fn reply(&self) -> Option<&Reply> {
        self.decided.as_ref().ok().map(|decided| &decided.reply)
    }
}

impl ControllerHandle {
    /// Submits `command`, and waits until it is committed and this broker has applied it.
    ///
    /// # Errors
    /// REQUEST_TIMED_OUT while there is no controller that a majority of the quorum follows; NOT_CONTROLLER when this broker stops.
    pub(crate) async fn submit(&self, command: Command) -> Result<Reply, ErrorCode> {
        self.submit_within(command, REQUEST_TIMEOUT).await
    }

    /// As [`ControllerHandle::submit`], with another limit for the wait while the quorum has no leader.
    ///
    /// # Errors
    /// As [`ControllerHandle::submit`].
    pub(crate) async fn submit_within(&self, command: Command, leaderless_max: Duration) -> Result<Reply, ErrorCode> {
        let submission = self.commit(&command, leaderless_max).await;
        self.wait_until_applied(submission).await
    }

    /// The first half of [`ControllerHandle::submit_within`]: returns at the commit, or when it gives up.
    pub(crate) async fn commit(&self, command: &Command, leaderless_max: Duration) -> Submission {
        let deadline = self.clock.deadline(REQUEST_TIMEOUT);
        let mut has_lost_reply = false;

        let decided = loop {
            let leader = self.status().leader;
            let outcome = if self.is_alone() || leader == Some(self.peers.node_id()) {
                // A single node that is not elected yet queues the command until it is.
                Some(self.decide(command.clone()).await)
            } else if let Some(leader) = leader {
                Some(self.forward(leader, command).await)
            } else if self.leaderless_for() < leaderless_max {
                None
            } else {
                // A caller that retries in a loop must not spin.
                tokio::time::sleep(RETRY_BACKOFF).await;
                break Err(ErrorCode::RequestTimedOut);
            };

            let error = match outcome {
                Some(Ok(decided)) => break Ok(decided),
                Some(Err(error)) => {
                    // The retry is then validated against an image that has this attempt's records.
                    has_lost_reply = true;
                    error
                }
                None => ErrorCode::NotController,
            };

            let is_retriable = matches!(error, ErrorCode::NotController | ErrorCode::NetworkException);
            if !is_retriable || self.is_stopped() || self.is_alone() {
                break Err(error);
            }
            if self.clock.has_passed(deadline) {
                break Err(ErrorCode::RequestTimedOut);
            }

            tokio::time::sleep(RETRY_BACKOFF).await;
        };
        Submission { decided, has_lost_reply, deadline }
    }

    /// The second half: returns the reply when this broker has applied the command.
    ///
    /// # Errors
    /// As [`ControllerHandle::submit`].
    pub(crate) async fn wait_until_applied(&self, submission: Submission) -> Result<Reply, ErrorCode> {
        let Decided { reply, index } = submission.decided?;

        let mut applied = self.applied.subscribe();
        let waiting = applied.wait_for(|applied| *applied >= index);
        match tokio::time::timeout_at(submission.deadline, waiting).await {
            Ok(Ok(_)) => Ok(reply),
            // The change is committed all the same: only this broker is behind.
            Ok(Err(_)) | Err(_) => Err(ErrorCode::RequestTimedOut),
        }
    }

    /// Submits `command` and waits only for its commit, because a stopping broker applies no more metadata. The caller sets the timeout.
    pub(crate) async fn submit_while_stopping(&self, command: Command) {
        loop {
            let is_done = match self.status().leader {
                // The publisher has ended, so this node's reply is dropped at the commit, which looks like NOT_CONTROLLER.
                Some(leader) if leader == self.peers.node_id() => {
                    self.decide(command.clone()).await.is_ok() || self.is_active()
                }
                Some(leader) => self.forward(leader, &command).await.is_ok(),
                None => false,
            };
            if is_done {
                return;
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// The quorum's status according to its leader. Only the leader knows the other replicas' offsets.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER while there is no leader, or it does not respond.
    pub(crate) async fn status_of_leader(&self) -> Result<Arc<QuorumStatus>, ErrorCode> {
        let own = self.status();
        if own.leader == Some(self.peers.node_id()) {
            return Ok(own);
        }

        let leader = own.leader.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let response = self.call_leader(leader, MessageKind::QuorumStatus, Bytes::new(), STATUS_TIMEOUT).await;
        let response = response.map_err(|_| ErrorCode::NotLeaderOrFollower)?;

        let status: QuorumStatus = serde_json::from_slice(&response).map_err(|error| {
            tracing::error!(
                "cannot decode the controller's quorum description: {error}; does node {leader} run another version?"
            );
            ErrorCode::UnknownServerError
        })?;
        Ok(Arc::new(status))
    }

    /// Sends a request to one node.
    ///
    /// # Errors
    /// As `Peers::call`.
    pub(crate) async fn call_node(
        &self,
        node: NodeId,
        kind: MessageKind,
        content: Bytes,
        wait: Duration,
    ) -> Result<Bytes, ErrorCode> {
        self.peers.call(node, kind, content, wait).await
    }

    /// The voters that respond to a probe, this node included.
    pub(crate) async fn responding_voters(&self) -> Vec<NodeId> {
        let status = self.status();
        let voters = status.voters.iter().map(|voter| voter.replica.node);
        let (own, others): (Vec<NodeId>, Vec<NodeId>) = voters.partition(|node| *node == self.peers.node_id());

        let mut responding = self.peers.responding(others.into_iter(), PROBE_TIMEOUT).await;
        responding.extend(own);
        responding.sort_unstable();
        responding
    }

    /// Sends a request to the active controller. A frozen one keeps its connections open, so only a new election shows that it is gone.
    ///
    /// # Errors
    /// NOT_CONTROLLER once it has been replaced; otherwise as `Peers::call`.
    pub(super) async fn call_leader(
        &self,
        leader: NodeId,
        kind: MessageKind,
        content: Bytes,
        wait: Duration,
    ) -> Result<Bytes, ErrorCode> {
        let replaced = async {
            while !self.is_replaced(leader) {
                tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
            }
            tokio::time::sleep(REPLACED_LEADER_GRACE).await;
        };

        tokio::select! {
            response = self.peers.call(leader, kind, content, wait) => response,
            () = replaced => Err(ErrorCode::NotController),
        }
    }

    /// Whether another node was elected, or the quorum has had no leader for longer than an election takes.
    fn is_replaced(&self, leader: NodeId) -> bool {
        match self.status().leader {
            Some(current) => current != leader,
            None => self.leaderless_for() >= LEADERLESS_MAX,
        }
    }

    async fn forward(&self, leader: NodeId, command: &Command) -> Result<Decided, ErrorCode> {
        let content = serde_json::to_vec(command).map_err(|error| {
            tracing::error!("cannot send a metadata change to the controller: {error}");
            ErrorCode::UnknownServerError
        })?;

        let response = self.call_leader(leader, MessageKind::Command, Bytes::from(content), REQUEST_TIMEOUT).await?;

        serde_json::from_slice(&response).map_err(|error| {
            tracing::error!(
                "cannot decode the controller's response: {error}; does node {leader} run another version?"
            );
            ErrorCode::UnknownServerError
        })
    }
}
