//! A cluster that was upgraded and has not enabled the new features yet.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_metadata::features::{
    self, GROUP_VERSION, HANZO_VERSION, SHARE_VERSION, STREAMS_VERSION, TRANSACTION_VERSION,
};
use stream_types::ProblemKind;

use crate::broker::Broker;

/// A note, not a problem: a rolling upgrade waits for a healthy cluster after each node.
pub(super) fn findings(_: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let disabled = features::disabled(image);
    let Some(first) = disabled.first() else { return Vec::new() };
    let named: Vec<String> = disabled.iter().map(|name| format!("{} ({name})", title(image, name))).collect();
    let message = format!(
        "not enabled yet: {}; when every node is upgraded and no rollback is needed, run: hanzo-stream cluster upgrade",
        named.join(", ")
    );
    vec![Finding::new(ProblemKind::UpgradePending, *first, message)]
}

fn title<'a>(image: &MetadataImage, feature: &'a str) -> &'a str {
    match feature {
        HANZO_VERSION if features::has_version_5(image) => {
            "a limit of replicas, and producers that continue on new replicas after a restore"
        }
        HANZO_VERSION if features::has_version_4(image) => {
            "ACLs that allow a subnet, a faster backup, and acks=all while replicas are added"
        }
        HANZO_VERSION if features::has_version_3(image) => "checks before replicas give up records",
        HANZO_VERSION if features::are_identity_checks_enabled(image) => "topics restore",
        HANZO_VERSION if features::is_recovery_enabled(image) => "checks against cloned nodes",
        HANZO_VERSION => "safe recovery",
        TRANSACTION_VERSION => "transactions",
        GROUP_VERSION => "group.protocol=consumer",
        SHARE_VERSION => "share groups",
        STREAMS_VERSION => "group.protocol=streams",
        other => other,
    }
}
