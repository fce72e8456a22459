//! Damaged logs, open or not, and checkpoint files that were damaged at startup.

use stream_client::Finding;
use stream_log::LogError;
use stream_metadata::MetadataImage;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let node = broker.node_id();
    let mut findings = Vec::new();
    for partition in broker.partitions.all().iter() {
        let Some(reason) = partition.damage() else { continue };
        let id = &partition.id;
        let assigned = image.topics().by_id(partition.topic_id).and_then(|topic| topic.partition(id.partition));
        let remedy = match assigned.is_some_and(|assigned| assigned.replicas.len() > 1) {
            true => "it is replicated again once another replica is in sync".to_owned(),
            false => {
                format!(
                    "with no other replica, stop the broker and run 'hanzo-stream repair-log {id} --config FILE --dry-run'"
                )
            }
        };
        let message = format!("broker {node} has a damaged log of {id}: {reason}; {remedy}");
        findings.push(Finding::problem("damaged-log", format!("{node}:{id}"), message));
    }
    let note = |(index, error): (usize, &LogError)| {
        let message = format!("broker {node} ignored a damaged checkpoint file at startup: {error}; check its disk");
        Finding::note("checkpoint-damaged", format!("{node}:{index}"), message)
    };
    findings.extend(broker.log_dirs.damaged_checkpoints().iter().enumerate().map(note));
    findings
}
