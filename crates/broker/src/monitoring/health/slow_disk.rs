//! Log directories whose syncs stay behind, or whose disk stalls for too short a time to count as hung.

use std::path::Path;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;
use crate::storage::disk_watch::Slowness;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let id = broker.node_id();
    let finding = |(path, Slowness { are_syncs_behind, stalls }): (&Path, Slowness)| {
        let cause = match stalls.filter(|_| !are_syncs_behind) {
            Some(stalls) => {
                format!("a disk operation has taken {} s or more, and acks=all waits for it", stalls.longest.as_secs())
            }
            None => {
                "its syncs stay seconds behind, so its replicas leave the ISR where enough others are fast".to_owned()
            }
        };
        // One stall that has ended is only a note.
        let is_problem = stalls.is_none_or(|stalls| stalls.count > 1 || stalls.since_last.is_zero());

        let path = path.display();
        let message = format!("log directory {path} of broker {id} is slow: {cause}; check the disk");
        Finding::new(ProblemKind::SlowLogDirectory, format!("{id}:{path}"), message).problem_if(is_problem)
    };
    broker.disk_watch.slow_dirs().map(finding).collect()
}
