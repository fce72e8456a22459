//! Whether a cluster counts on a node id: a node that starts with an empty disk asks the voters.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_client::ClientError;
use stream_config::{ServerConfig, Voter};
use stream_quorum::QuorumStatus;
use stream_rpc::{CallError, ClientId, Content, NodeIdentity, Peer, join_address};
use stream_types::NodeId;
use stream_wire::node_message::MessageKind;
use tokio::task::JoinSet;

use crate::broker::Broker;

const WAIT_MAX: Duration = Duration::from_secs(3);

/// What a voter says. Of several responses the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Known {
    /// It is not running, or has no cluster yet.
    NoCluster,
    /// The node at its address has another cluster id or node id.
    Mismatch,
    /// It has this node's cluster, so a mismatch elsewhere is not this node's fault.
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
        let (broker, voter) = (Arc::clone(broker), voter.clone());
        requests.spawn(async move {
            let response = match ask_controller_listener(&broker, &voter).await {
                Err(CallError::Unreachable(ClientError::Connect { .. })) => ask_broker_listener(&broker, &voter).await,
                response => response,
            };
            response.unwrap_or_else(|error| match error {
                CallError::TimedOut => Known::Undecided,
                CallError::Unreachable(ClientError::WrongNode { .. }) => Known::Mismatch,
                // It has not been started, or lets this node in only after its own restart.
                _ => Known::NoCluster,
            })
        });
    }
    requests.join_all().await.into_iter().max().unwrap_or(Known::NoCluster)
}

pub(super) async fn ask_controller_listener(broker: &Broker, voter: &Voter) -> Result<Known, CallError> {
    let (expected, security) = (identity(broker, voter), &broker.config.cluster.controller_security);
    let connection =
        stream_rpc::connect(&voter.endpoint.to_string(), &expected, ClientId::Node, security, WAIT_MAX).await?;
    let peer = Peer { connection: &connection, sender: broker.node_id(), timeout: WAIT_MAX };
    if knows_sender(peer).await? {
        return Ok(Known::Yes);
    }
    let voters = peer.node_message(MessageKind::Voters, expected.cluster_id.to_string().into()).await?;
    let has_cluster = Vec::<(NodeId, String)>::decode(voters).is_some_and(|voters| !voters.is_empty());
    Ok(if has_cluster { Known::No } else { Known::NoCluster })
}

/// A single broker may keep its controller listener on loopback. If all voters use one port, as the pods of a StatefulSet do, it can
/// confirm the cluster id on this node's inter-broker port instead. No credentials are sent.
async fn ask_broker_listener(broker: &Broker, voter: &Voter) -> Result<Known, CallError> {
    let config = &broker.config;
    let has_same_ports =
        config.roles.controller && config.quorum_voters.iter().all(|other| other.endpoint.port == voter.endpoint.port);
    let listener = config.listeners.iter().find(|listener| listener.name == config.inter_broker_listener_name);
    let Some(listener) = listener.filter(|_| has_same_ports) else { return Ok(Known::NoCluster) };
    let address = join_address(&voter.endpoint.host, listener.endpoint.port);
    let security = config.cluster.broker_security.clone().without_sasl();
    stream_rpc::connect(&address, &identity(broker, voter), ClientId::Broker, &security, WAIT_MAX).await?;
    Ok(Known::No)
}

fn identity(broker: &Broker, voter: &Voter) -> NodeIdentity {
    NodeIdentity { cluster_id: broker.image().cluster_id().into(), node_id: voter.node_id }
}

/// Whether `voter`, at `address`, knows `node`.
pub async fn ask(node: NodeId, config: &ServerConfig, address: &str, voter: &NodeIdentity) -> Result<bool, CallError> {
    let connection =
        stream_rpc::connect(address, voter, ClientId::Node, &config.cluster.controller_security, WAIT_MAX).await?;
    knows_sender(Peer { connection: &connection, sender: node, timeout: WAIT_MAX }).await
}

async fn knows_sender(peer: Peer<'_>) -> Result<bool, CallError> {
    let response = peer.node_message(MessageKind::KnownNode, Bytes::new()).await?;
    Ok(bool::decode(response) == Some(true))
}

pub(super) fn is_voter(status: &QuorumStatus, node: NodeId) -> bool {
    status.voters.iter().any(|voter| voter.replica.node == node)
}
