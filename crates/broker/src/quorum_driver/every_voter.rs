//! Reaching the active controller while this node's own controller thread may be blocked, and its view of the quorum stale.

use std::time::Duration;

use bytes::Bytes;
use stream_metadata::Command;
use stream_types::NodeId;
use stream_wire::node_message::MessageKind;
use tokio::task::JoinSet;

use super::handle::ControllerHandle;
use super::mailbox::Decided;

const RESPONSE_WAIT: Duration = Duration::from_secs(2);

impl ControllerHandle {
    /// Sends an idempotent command to all voters at once. Returns the active controller's response, if there is one in time, and does
    /// not wait until this node has applied the change.
    pub(crate) async fn submit_to_every_voter(&self, command: &Command) -> Option<Decided> {
        let mut requests = JoinSet::new();
        for voter in self.voters().into_keys() {
            requests.spawn(tokio::time::timeout(RESPONSE_WAIT, self.clone().submit_to_voter(voter, command.clone())));
        }
        while let Some(response) = requests.join_next().await {
            if let Ok(Ok(Some(decided))) = response {
                return Some(decided);
            }
        }
        None
    }

    async fn submit_to_voter(self, voter: NodeId, command: Command) -> Option<Decided> {
        if voter == self.peers.node_id() {
            // A blocked thread would carry the command out after the disk has recovered, so it is the last resort.
            return if self.voters().len() == 1 { self.decide(command).await.ok() } else { None };
        }
        let content = Bytes::from(serde_json::to_vec(&command).ok()?);
        let response = self.peers.call(voter, MessageKind::Command, content, RESPONSE_WAIT).await.ok()?;
        serde_json::from_slice(&response).ok()
    }
}
