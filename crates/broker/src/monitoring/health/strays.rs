//! Partition directories that were renamed to `-stray` since the start. A note: after a restore they may be a topic's only copy.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let (node, strays) = (broker.node_id(), broker.log_dirs.strays());
    let Some(first) = strays.first() else { return Vec::new() };
    let message = format!(
        "broker {node} has kept {} stray partition directories, such as {}: old copies, or topics that the cluster does not know; \
         after a restore they may hold acknowledged records, which `hanzo-stream dump --records` reads",
        strays.len(),
        first.display()
    );
    vec![Finding::new(ProblemKind::StrayPartitions, node.to_string(), message)]
}
