//! Adds and removes voters of the metadata quorum (KIP-853).

use std::time::Duration;

use bytes::Bytes;
use stream_metadata::commands::ApiError;
use stream_quorum::{MemberChange, ProposeError, QuorumStatus, Replica, ReplicaStatus};
use stream_types::{ErrorCode, Monotonic, NodeId, Uuid};
use stream_wire::node_message::MessageKind;

use super::handle::ControllerHandle;

/// The longest wait for a change, whatever the client's timeout: a new voter first replicates the metadata log.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// A voter that has not fetched for this long counts as down.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// Between two checks of the quorum.
const PAUSE: Duration = Duration::from_millis(50);

/// What is left to do for a change, as far as the quorum's leader knows.
enum Left {
    Nothing,
    /// To be proposed; again, if it does not show in time.
    Propose(MemberChange),
    /// Something else has to happen first.
    Wait(String),
}

/// How a change of the members has ended.
#[derive(Debug)]
pub(crate) struct MemberOutcome {
    pub(crate) result: Result<(), ApiError>,
    /// Whether a leader may have accepted the change. It can then be committed even after an error.
    pub(crate) is_proposed: bool,
}

impl ControllerHandle {
    /// Adds a voter, once it has caught up with the metadata log. A zero directory id matches any.
    ///
    /// It fails with DUPLICATE_VOTER if it votes already, and with REQUEST_TIMED_OUT if it did not come in time.
    pub(crate) async fn add_voter(&self, node: NodeId, directory: Uuid, wait: Duration) -> MemberOutcome {
        self.change_members(wait, |status, is_proposed| {
            if find(&status.voters, node, directory).is_some() {
                let message = format!("node {node} is a voter already");
                return if is_proposed {
                    Ok(Left::Nothing)
                } else {
                    Err(ApiError::new(ErrorCode::DuplicateVoter, message))
                };
            }
            let Some(observer) = find(&status.observers, node, directory) else {
                let reason =
                    format!("node {node} is not part of the cluster: start it first, with the voters' addresses");
                return Ok(Left::Wait(reason));
            };
            if observer.log_end_offset < status.high_watermark {
                return Ok(Left::Wait(format!("node {node} is still catching up with the metadata log")));
            }
            Ok(Left::Propose(MemberChange::Promote(observer.replica)))
        })
        .await
    }

    /// Removes a voter. It keeps following the metadata log as an observer.
    ///
    /// It fails with VOTER_NOT_FOUND if it is not a voter, and with INVALID_REQUEST if it is the last, or if too many
    /// of the others do not respond.
    pub(crate) async fn remove_voter(&self, node: NodeId, directory: Uuid, wait: Duration) -> MemberOutcome {
        let patience = self.clock.deadline(SILENCE_MAX);
        // A voter that has just died has fetched recently, so only fetches from now on count.
        let mut begun: Option<(Option<NodeId>, Monotonic)> = None;
        self.change_members(wait, |status, is_proposed| {
            let Some(voter) = find(&status.voters, node, directory) else {
                let with_directory = if directory.is_zero() { "" } else { " with this directory id" };
                let message = format!("node {node} is not a voter{with_directory}");
                return if is_proposed {
                    Ok(Left::Nothing)
                } else {
                    Err(ApiError::new(ErrorCode::VoterNotFound, message))
                };
            };
            let now =
                status.voters.iter().filter_map(|voter| Some(voter.last_fetch?.monotonic)).max().unwrap_or_default();
            // Each leader has a clock of its own.
            let since = begun.filter(|(leader, _)| *leader == status.leader).map_or(now, |(_, since)| since);
            begun = Some((status.leader, since));
            if let Some(silent) = lost_majority(&status.voters, voter.replica, since) {
                let message = format!(
                    "without node {node} the voters would have no majority, because {silent} not respond; start the \
                     stopped voters, or remove them first"
                );
                return match self.clock.has_passed(patience) {
                    true => Err(ApiError::new(ErrorCode::InvalidRequest, message)),
                    false => Ok(Left::Wait(message)),
                };
            }
            Ok(Left::Propose(MemberChange::RemoveVoter(voter.replica)))
        })
        .await
    }

    /// Forgets a node that follows the metadata log without a vote, if there is one. If it still runs, it comes back.
    ///
    /// It fails with INVALID_REQUEST if the node has a vote.
    pub(crate) async fn forget_observer(&self, node: NodeId, wait: Duration) -> MemberOutcome {
        self.change_members(wait, |status, _| {
            if find(&status.voters, node, Uuid::ZERO).is_some() {
                let message = format!("node {node} is a voter in the metadata quorum: remove it from the voters first");
                return Err(ApiError::new(ErrorCode::InvalidRequest, message));
            }
            let Some(observer) = find(&status.observers, node, Uuid::ZERO) else { return Ok(Left::Nothing) };
            Ok(Left::Propose(MemberChange::Forget(observer.replica)))
        })
        .await
    }

    /// Checks the quorum and proposes the next step, until the change is complete. `left` is also told whether the
    /// change has been proposed.
    async fn change_members(
        &self,
        wait: Duration,
        mut left: impl FnMut(&QuorumStatus, bool) -> Result<Left, ApiError>,
    ) -> MemberOutcome {
        let deadline = self.clock.deadline(wait.min(WAIT_MAX));
        let mut reason = "the metadata quorum has no leader".to_owned();
        let mut is_proposed = false;

        let result = loop {
            if let Ok(status) = self.status_of_leader().await {
                match left(&status, is_proposed) {
                    Err(error) => break Err(error),
                    Ok(Left::Nothing) => break Ok(()),
                    Ok(Left::Wait(what)) => reason = what,
                    Ok(Left::Propose(change)) => {
                        "the metadata quorum did not commit the change in time".clone_into(&mut reason);
                        if let Err(error) = self.propose(status.leader, change).await {
                            break Err(error);
                        }
                        is_proposed = true;
                    }
                }
            }
            if self.clock.has_passed(deadline) || self.is_stopped() {
                break Err(ApiError::new(ErrorCode::RequestTimedOut, reason));
            }
            tokio::time::sleep(PAUSE).await;
        };
        MemberOutcome { result, is_proposed }
    }

    /// Has the leader propose a change; what may pass by itself is no error.
    async fn propose(&self, leader: Option<NodeId>, change: MemberChange) -> Result<(), ApiError> {
        let proposed = match leader {
            Some(leader) if leader != self.peers.node_id() => {
                let content = serde_json::to_vec(&change)
                    .map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))?;
                self.call_leader(leader, MessageKind::ChangeVoters, Bytes::from(content), WAIT_MAX).await.map(drop)
            }
            _ => self.propose_members(change).await,
        };
        match proposed {
            Err(ErrorCode::InvalidRequest) => {
                Err(ApiError::new(ErrorCode::InvalidRequest, "the last voter cannot be removed"))
            }
            Err(ErrorCode::InvalidVoterKey) => Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "the node has no controller listener: start it with the controller role, and with itself in controller.quorum.voters",
            )),
            _ => Ok(()),
        }
    }
}

/// The unresponsive voters, as `node 3 does`, if the others are no majority without this one.
fn lost_majority(voters: &[ReplicaStatus], without: Replica, since: Monotonic) -> Option<String> {
    let others: Vec<&ReplicaStatus> = voters.iter().filter(|voter| voter.replica != without).collect();
    let responds = |voter: &ReplicaStatus| voter.last_fetch.is_some_and(|heard| heard.monotonic > since);
    let silent: Vec<String> =
        others.iter().filter(|voter| !responds(voter)).map(|voter| voter.replica.node.to_string()).collect();
    let (noun, verb) = if silent.len() == 1 { ("node", "does") } else { ("nodes", "do") };
    (!others.is_empty() && (others.len() - silent.len()) * 2 <= others.len())
        .then(|| format!("{noun} {} {verb}", silent.join(" and ")))
}

/// Kafka's error for a change that is not begun; NOT_CONTROLLER for what another attempt may bring.
pub(super) fn refusal(error: &ProposeError) -> ErrorCode {
    if *error == ProposeError::LastVoter { ErrorCode::InvalidRequest } else { ErrorCode::NotController }
}

fn find(replicas: &[ReplicaStatus], node: NodeId, directory: Uuid) -> Option<&ReplicaStatus> {
    let is_meant = |replica: &Replica| replica.node == node && (directory.is_zero() || replica.directory == directory);
    replicas.iter().filter(|status| is_meant(&status.replica)).max_by_key(|status| status.log_end_offset)
}
