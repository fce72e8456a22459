//! A new cluster serves from its first broker on. Until the others have registered, a topic cannot get its replicas.

use std::collections::BTreeSet;
use std::sync::Arc;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::{NodeId, ProblemKind};

use super::growth::{WAIT_MAX, wait_for};
use crate::broker::Broker;

/// At a broker's first start, before it serves: follows each configured voter and each observer until it has joined, or is not running.
pub(crate) fn watch(broker: &Arc<Broker>) {
    let mut nodes: BTreeSet<NodeId> = broker.config.quorum_voters.iter().map(|voter| voter.node_id).collect();
    nodes.extend(broker.controller.status().observers.iter().map(|observer| observer.replica.node));
    nodes.remove(&broker.node_id());

    // A registered broker that is not active is a problem of its own.
    let image = broker.image();
    for node in nodes.into_iter().filter(|node| image.broker(*node).is_none()) {
        broker.joining_nodes.lock().insert(node);
        let watching = Arc::clone(broker);
        broker.spawn("joining node", async move {
            let _ = tokio::time::timeout(WAIT_MAX, Box::pin(wait_for(&watching, node))).await;
            watching.joining_nodes.lock().remove(&node);
        });
    }
}

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let note = |node: &NodeId| {
        let message = format!(
            "node {node} has not registered as a broker yet; unless it is a dedicated controller, it is still joining"
        );
        Finding::new(ProblemKind::JoiningNode, node.to_string(), message)
    };
    broker.joining_nodes.lock().iter().filter(|node| image.broker(**node).is_none()).map(note).collect()
}
