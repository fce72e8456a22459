//! A broker that is cut off from the controller.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    if !broker.is_isolated() {
        return Vec::new();
    }

    let node = broker.node_id();
    let message = format!(
        "broker {node} is cut off from the controller, so its view of the cluster is stale: other brokers may lead \
         its partitions by now"
    );
    vec![Finding::new(ProblemKind::StaleMetadata, node.to_string(), message)]
}
