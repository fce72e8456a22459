//! Log directories whose disk stalls, but for too short a time to count as hung.

use std::path::Path;

use stream_client::Finding;
use stream_metadata::MetadataImage;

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
        Finding { is_problem, ..Finding::note("slow-log-directory", format!("{id}:{path}"), message) }
    };
    broker.disk_watch.slow_dirs().map(finding).collect()
}
