//! Finding an active controller that this node's configuration does not list.
//!
//! Voter addresses are in the metadata log, but only the leader sends that log. A node that is new, or was down while a voter was added,
//! requests the addresses from the nodes that it knows.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_rpc::quorum::AddressMap;
use stream_wire::node_message::MessageKind;
use tokio::task::JoinSet;

use super::handle::ControllerHandle;

/// The pause between two rounds of requests, and the time limit of each request.
const INTERVAL: Duration = Duration::from_secs(1);

impl ControllerHandle {
    /// Requests the voters' addresses whenever this node has no leader, until the controller stops.
    pub(crate) async fn discover_voters(self, cluster_id: String) {
        let cluster_id = Bytes::from(cluster_id);
        while !self.is_stopped() {
            tokio::time::sleep(INTERVAL).await;
            if self.status().leader.is_some() {
                continue;
            }
            let mut requests = JoinSet::new();
            for node in self.peers.addresses().into_keys().filter(|node| *node != self.peers.node_id()) {
                let (peers, cluster_id) = (Arc::clone(&self.peers), cluster_id.clone());
                requests.spawn(async move { peers.call(node, MessageKind::Voters, cluster_id, INTERVAL).await });
            }
            while let Some(response) = requests.join_next().await {
                // Nodes of other clusters refuse the request.
                if let Ok(Ok(content)) = response
                    && let Ok(voters) = serde_json::from_slice::<Vec<_>>(&content)
                {
                    self.peers.discover(voters.into_iter().collect::<AddressMap>());
                }
            }
        }
    }

    /// The response to that request: JSON, a list of pairs of node id and address.
    pub(crate) fn voter_addresses(&self) -> Bytes {
        let voters: Vec<_> = self.voters().into_iter().filter_map(|(node, address)| Some((node, address?))).collect();
        serde_json::to_vec(&voters).map(Bytes::from).unwrap_or_default()
    }
}
