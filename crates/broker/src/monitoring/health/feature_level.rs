//! A cluster that was upgraded and has not enabled the new features yet.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_metadata::features::{HANZO_VERSION, TRANSACTION_VERSION, are_transactions_enabled, is_durable_by_default};
use stream_types::ProblemKind;

use crate::broker::Broker;

/// A note, not a problem: a rolling upgrade waits for a healthy cluster after each node.
pub(super) fn findings(_: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let mut pending = Vec::new();
    if !is_durable_by_default(image) {
        let protection =
            "replicated records that survive a power loss on all brokers, and replicas for new topics by default";
        pending.push((HANZO_VERSION, protection));
    }
    if !are_transactions_enabled(image) {
        pending.push((TRANSACTION_VERSION, "transactions"));
    }
    let Some((subject, _)) = pending.last() else { return Vec::new() };

    let features: Vec<String> = pending.iter().map(|(feature, effect)| format!("{effect} ({feature})")).collect();
    let message = format!(
        "not enabled yet: {}; when every node is upgraded and no rollback is needed, run: hanzo-stream cluster upgrade",
        features.join("; ")
    );
    vec![Finding::new(ProblemKind::UpgradePending, *subject, message)]
}
