//! Logs of reassigned partitions that may have the only copy of some records. Notes: the partitions work without them.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_partition::{ReassignedLog, ReassignedState};
use stream_types::ProblemKind;

use crate::broker::Broker;

/// Logs that one broker names.
const FINDINGS_MAX: usize = 20;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let (node, mut logs) = (broker.node_id(), broker.log_dirs.reassigned());
    logs.retain(|log| log.state != ReassignedState::New);
    logs.sort_by_key(|log| (log.state != ReassignedState::LastCopy, log.dir.clone()));
    let note = |log: &ReassignedLog| {
        let why = match log.state {
            ReassignedState::LastCopy => {
                "its leader lacks some of the records; read them with `hanzo-stream dump --records`, then remove it"
            }
            _ => "it is deleted once a leader confirms that it holds the records",
        };
        let dir = log.dir.display();
        Finding::new(
            ProblemKind::ReplicaKept,
            format!("{node}:{dir}"),
            format!("broker {node} has kept {dir}, a partition that other brokers have now: {why}"),
        )
    };
    let rest = logs.len().checked_sub(FINDINGS_MAX).filter(|omitted| *omitted > 0).map(|omitted| {
        Finding::new(
            ProblemKind::ReplicaKept,
            node.to_string(),
            format!("broker {node} has kept {omitted} more such directories"),
        )
    });
    logs.iter().take(FINDINGS_MAX).map(note).chain(rest).collect()
}
