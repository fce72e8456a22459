//! Deletion is suspended. A problem until the operator acknowledges it, because the disks fill meanwhile.

use stream_client::Finding;
use stream_metadata::{MetadataImage, suspended_deletion};
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    if !image.is_deletion_suspended() {
        return Vec::new();
    }
    let cause = broker.suspension_cause.as_deref().unwrap_or(
        "as after `recover-metadata` or an adoption: check the topics' configurations, and that revoked ACLs, users and tokens \
         have not returned",
    );
    let message = format!(
        "retention, compaction and deletion in the object store are suspended, {cause}; then acknowledge with `{}`",
        suspended_deletion::RESUME_COMMAND
    );
    vec![Finding::new(ProblemKind::DeletionSuspended, "", message)]
}
