//! A cluster that was upgraded and has not enabled the new features yet.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_metadata::features::{TRANSACTION_VERSION, are_transactions_enabled};
use stream_types::ProblemKind;

use crate::broker::Broker;

/// A note, not a problem: a rolling upgrade waits for a healthy cluster after each node.
pub(super) fn findings(_: &Broker, image: &MetadataImage) -> Vec<Finding> {
    if are_transactions_enabled(image) {
        return Vec::new();
    }

    let message = format!(
        "not enabled yet: transactions ({TRANSACTION_VERSION}); when every node is upgraded and no rollback is needed, \
         run: hanzo-stream cluster upgrade"
    );
    vec![Finding::new(ProblemKind::UpgradePending, TRANSACTION_VERSION, message)]
}
