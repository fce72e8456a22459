//! Partitions whose retention is overdue. A note: nothing is lost or unavailable, but the disk fills.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

/// Partitions that one broker names.
const FINDINGS_MAX: usize = 20;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let (node, partitions) = (broker.node_id(), broker.partitions.all());
    let mut overdue: Vec<_> = partitions
        .iter()
        .filter_map(|partition| Some((&partition.id, partition.overdue_retention.lock().clone()?)))
        .collect();
    overdue.sort();
    let omitted = overdue.len().saturating_sub(FINDINGS_MAX);
    let note = |(id, reason)| {
        let message = format!("retention of {id} is overdue on broker {node}: {reason}");
        Finding::new(ProblemKind::RetentionOverdue, format!("{node}:{id}"), message)
    };
    let rest = (omitted > 0).then(|| {
        let message = format!("retention of {omitted} more partitions is overdue on broker {node}");
        Finding::new(ProblemKind::RetentionOverdue, node.to_string(), message)
    });
    overdue.into_iter().take(FINDINGS_MAX).map(note).chain(rest).collect()
}
