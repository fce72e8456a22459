//! The old node of a growing cluster restarts last. It waits for the new voters, so that a rollout ends only when they have joined.

use std::time::Duration;

use stream_rpc::CallError;
use stream_types::{NodeId, Offset};

use super::known_nodes::{ask_controller_listener, is_voter};
use crate::broker::Broker;

/// Longer than DNS caches a pod's previous address. A node that cannot join must not keep this one out of service.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(90);
/// A new member that has not registered as a broker after this time is a dedicated controller.
const REGISTRATION_MAX: Duration = Duration::from_secs(5);
const REPLAY_POLL_INTERVAL: Duration = Duration::from_millis(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns when each configured voter that this node's metadata log lacked has joined, or is not running.
pub(super) async fn wait_for_new_voters(broker: &Broker) {
    if broker.controller.status().log_end_offset <= Offset::ZERO {
        return;
    }
    let joined = async {
        while broker.controller.status().voters.is_empty() && broker.stopping.sleep(REPLAY_POLL_INTERVAL).await {}
        let at_start = broker.controller.status();
        if is_voter(&at_start, broker.node_id()) {
            for voter in broker.config.quorum_voters.iter().filter(|voter| !is_voter(&at_start, voter.node_id)) {
                wait_for(broker, voter.node_id).await;
            }
        }
    };
    if tokio::time::timeout(WAIT_MAX, joined).await.is_err() {
        tracing::info!("readiness no longer waits for the new voters to join");
    }
}

/// Returns when the node has joined, or is not running.
pub(super) async fn wait_for(broker: &Broker, node: NodeId) {
    let mut deadline = None;
    loop {
        let status = broker.controller.status();
        let is_member = status.voters.iter().chain(&status.observers).any(|member| member.replica.node == node);
        let has_joined = match broker.image().broker(node) {
            Some(registered) => registered.is_active(),
            None => {
                is_member && broker.clock.has_passed(*deadline.get_or_insert(broker.clock.deadline(REGISTRATION_MAX)))
            }
        };
        if has_joined || !is_running(broker, node).await || !broker.stopping.sleep(POLL_INTERVAL).await {
            return;
        }
    }
}

async fn is_running(broker: &Broker, node: NodeId) -> bool {
    // Only voters have an address before they register.
    let Some(voter) = broker.config.quorum_voters.iter().find(|voter| voter.node_id == node) else { return true };
    matches!(ask_controller_listener(broker, voter).await, Ok(_) | Err(CallError::TimedOut))
}
