//! Whether a cluster counts on a node id: a node that starts with an empty disk asks the voters.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_quorum::QuorumStatus;
use stream_rpc::{CallError, ClientId, Content, Peer};
use stream_types::NodeId;
use stream_wire::node_message::MessageKind;
use tokio::task::JoinSet;

use crate::broker::Broker;
use crate::config::ServerConfig;

const WAIT_MAX: Duration = Duration::from_secs(3);

/// What a voter says. Of several responses the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Known {
    No,
    /// It accepts connections and does not respond: it is starting, or overloaded.
    Undecided,
    Yes,
}

/// The response to `node`: whether it has a vote or a replica. It needs no active controller.
pub(crate) fn respond(broker: &Broker, node: NodeId) -> bool {
    let image = broker.image();
    let mut partitions = image.topics().iter().flat_map(|topic| topic.partitions.values());
    is_voter(&broker.controller.status(), node)
        || (image.broker(node).is_some() && partitions.any(|partition| partition.replicas.contains(&node)))
}

/// Asks all other voters of the configuration at once.
pub(super) async fn ask_voters(broker: &Arc<Broker>) -> Known {
    let mut requests = JoinSet::new();
    for voter in broker.config.quorum_voters.iter().filter(|voter| voter.node_id != broker.node_id()) {
        let (broker, address) = (Arc::clone(broker), voter.endpoint.to_string());
        requests.spawn(async move {
            match ask(broker.node_id(), &broker.config, &address).await {
                Ok(true) => Known::Yes,
                Err(CallError::TimedOut) => Known::Undecided,
                // It has not been started, or lets this node in only after its own restart.
                Ok(false) | Err(_) => Known::No,
            }
        });
    }
    requests.join_all().await.into_iter().max().unwrap_or(Known::No)
}

/// Whether the voter at `address` knows `node`.
pub(crate) async fn ask(node: NodeId, config: &ServerConfig, address: &str) -> Result<bool, CallError> {
    let connection =
        stream_rpc::connect(address, ClientId::Node, &config.cluster.controller_security, WAIT_MAX).await?;
    let peer = Peer { connection: &connection, sender: node, timeout: WAIT_MAX };
    match peer.node_message(MessageKind::KnownNode, Bytes::new()).await {
        // An older release describes the quorum if it leads it.
        Err(CallError::Unsupported) => {
            let status = peer.node_message(MessageKind::QuorumStatus, Bytes::new()).await?;
            Ok(serde_json::from_slice::<QuorumStatus>(&status).is_ok_and(|status| is_voter(&status, node)))
        }
        response => Ok(bool::decode(response?) == Some(true)),
    }
}

fn is_voter(status: &QuorumStatus, node: NodeId) -> bool {
    status.voters.iter().any(|voter| voter.replica.node == node)
}
