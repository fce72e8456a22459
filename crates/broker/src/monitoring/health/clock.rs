//! A clock that is far ahead of the voters'. A note: nothing is lost or unavailable, but the disk fills.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_replication::ClockCheck;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let (node, ClockCheck::Ahead { lead_ms }) = (broker.node_id(), broker.clock_check()) else { return Vec::new() };
    let message = format!(
        "the clock of broker {node} is {} minutes ahead of most voters'; the partitions that it leads do not expire by time until it is corrected",
        lead_ms / 60_000
    );
    vec![Finding::new(ProblemKind::ClockAhead, node.to_string(), message)]
}
