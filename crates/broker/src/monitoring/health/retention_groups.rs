//! Groups whose hold on retention is about to give way, or just has.

use stream_admin::figure::size;
use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;
use crate::features::retention_groups::Risk;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let mut findings = Vec::new();
    for ((topic, group), status) in broker.retention_groups.status() {
        if let Some(cause) = status.recent_loss {
            let message = format!(
                "retention of topic {topic} deleted {} records on broker {} that group {group} had not read, because {cause}; \
                 this is reported for an hour after the last deletion",
                status.deleted_unread,
                broker.node_id()
            );
            findings.push(Finding::new(ProblemKind::RetentionHoldDeletedRecords, format!("{topic}:{group}"), message));
        }
        let reason = match status.risk {
            None => continue,
            Some(Risk::Limit { held_bytes, bytes_max }) => format!(
                "it holds {} of a partition, and hanzo.retention.groups.max.bytes is {}; let it catch up, or raise the limit",
                size(held_bytes),
                size(bytes_max)
            ),
            Some(Risk::Disk { dir, free_bytes }) => format!(
                "log directory {dir} of broker {} has only {} free; let the group catch up, or add space",
                broker.node_id(),
                size(free_bytes)
            ),
        };
        let message = format!("retention of topic {topic} will soon stop waiting for group {group}: {reason}");
        findings.push(Finding::new(ProblemKind::RetentionHoldAtRisk, format!("{topic}:{group}"), message));
    }
    findings
}
