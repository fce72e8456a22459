//! Log directories whose disk stalls, but for too short a time to count as hung.

use std::path::Path;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;
use crate::storage::disk_watch::Stalls;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let id = broker.node_id();
    let finding = |(path, stalls): (&Path, Stalls)| {
        let path = path.display();
        let message = format!(
            "log directory {path} of broker {id} is slow: a disk operation has taken {} s or more, and acks=all waits for it; \
             check the disk",
            stalls.longest.as_secs()
        );
        let is_problem = stalls.count > 1 || stalls.since_last.is_zero();
        Finding::new(ProblemKind::SlowLogDirectory, format!("{id}:{path}"), message).problem_if(is_problem)
    };
    broker.disk_watch.slow_dirs().map(finding).collect()
}
