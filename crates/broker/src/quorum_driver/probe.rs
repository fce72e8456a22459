//! Tests new connections to the voters' controller listeners, for `cluster check`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_rpc::{CallError, from_json};
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::MessageKind;

use super::handle::ControllerHandle;

const PROBE_WAIT: Duration = Duration::from_secs(2);
/// Longer than the other node's probes, and shorter than the wait for this broker's report.
const REQUEST_WAIT: Duration = Duration::from_secs(3);

/// A voter that would not serve a node. It travels as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct UnreachableVoter {
    pub(crate) voter: NodeId,
    pub(crate) reason: String,
}

impl ControllerHandle {
    /// Probes all other voters at once.
    pub(crate) async fn unreachable_voters(&self) -> Vec<UnreachableVoter> {
        let mut probes = Vec::new();
        for (voter, address) in self.voters() {
            if voter != self.peers.node_id() {
                // Only controller listeners serve this kind, and it needs the same ACL as a heartbeat.
                let probe = self.peers.probe(voter, MessageKind::Clock, PROBE_WAIT);
                probes.push((voter, address.unwrap_or_default(), probe));
            }
        }

        let mut unreachable = Vec::new();
        for (voter, address, probe) in probes {
            let reason = match probe.await {
                Ok(_) => continue,
                Err(CallError::TimedOut) => format!("{address} does not respond"),
                Err(CallError::Unsupported) => format!("{address} is not a controller listener"),
                Err(CallError::Rejected(code, _)) => format!("{address} responds with {code}"),
                Err(error) => error.to_string(),
            };
            unreachable.push(UnreachableVoter { voter, reason });
        }
        unreachable
    }

    /// [`ControllerHandle::unreachable_voters`] of another controller. The request starts at once.
    pub(crate) fn request_unreachable_voters(
        &self,
        node: NodeId,
    ) -> impl Future<Output = Result<Vec<UnreachableVoter>, CallError>> + use<> {
        // On the shared connection, heartbeats would wait behind the slow response.
        let response = self.peers.probe(node, MessageKind::UnreachableVoters, REQUEST_WAIT);
        async move {
            let content = response.await?;
            from_json(&content).ok_or_else(|| CallError::rejected(ErrorCode::UnknownServerError))
        }
    }
}
