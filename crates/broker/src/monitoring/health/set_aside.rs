//! Records that were set aside. A note and no problem: the partitions work, and `cluster status --wait` has to end after a repair.

use std::path::Path;

use stream_client::Finding;
use stream_log::set_aside;
use stream_metadata::MetadataImage;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let node = broker.node_id();
    let note = |(log_dir, bytes): (&Path, u64)| {
        let message = format!(
            "broker {node} has set {bytes} bytes of records aside in {}; read its .log files with `hanzo-stream dump --records`, then remove them",
            log_dir.join(set_aside::DIR).display()
        );
        Finding::note("records-set-aside", format!("{node}:{}", log_dir.display()), message)
    };
    broker.disk_space.set_aside().filter(|(_, bytes)| *bytes > 0).map(note).collect()
}
