//! Log directories that have failed, each with the system's error: DescribeLogDirs has only an error code.

use std::path::Path;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_partition::dirs::known;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let id = broker.node_id();
    let finding = |path: &Path, reason: &str, last_resort: &str| {
        let path = path.display();
        let message = format!(
            "log directory {path} of broker {id} failed: {reason}; repair the disk, and restart the broker; if it is beyond \
             repair, {last_resort}: hanzo-stream cluster log-dirs --forget {path} --broker {id}"
        );
        Finding::new(ProblemKind::FailedLogDirectory, path.to_string(), message)
    };

    let mut findings = Vec::new();
    for dir in broker.log_dirs.offline() {
        // Only a directory that the broker has started without can be given up.
        findings.push(finding(&known::one_line(&dir.path), &dir.reason, "restart without it, and give up its records"));
    }
    for path in broker.log_dirs.missing() {
        if let Some(reason) = broker.log_dirs.startup_failure(&path) {
            findings.push(finding(&path, reason, "give up its records"));
        }
    }
    findings
}
