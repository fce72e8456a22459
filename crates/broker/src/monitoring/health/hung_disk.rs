//! Log directories whose disk does not respond.

use std::path::Path;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let id = broker.node_id();
    let finding = |path: &Path| {
        let path = path.display();
        let message =
            format!("log directory {path} of broker {id} hangs: check the disk; the broker resumes when it responds");
        Finding::new(ProblemKind::HungLogDirectory, format!("{id}:{path}"), message)
    };
    broker.disk_watch.dirs().filter(|(_, is_hung)| *is_hung).map(|(path, _)| finding(path)).collect()
}
