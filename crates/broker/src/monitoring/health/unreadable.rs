//! Logs whose reads keep failing.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let node = broker.node_id();
    let mut findings = Vec::new();
    for ((topic_id, index), error) in broker.workers.unopened().unreadable.confirmed() {
        let Some(partition) = broker.partitions.get(topic_id, index) else { continue };
        let id = &partition.id;
        let message = format!("broker {node} cannot read its log of {id}: {error}; check the file's owner and mode");
        findings.push(Finding::new(ProblemKind::UnreadableLog, format!("{node}:{id}"), message));
    }
    findings
}
