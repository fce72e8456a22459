//! A cluster that was upgraded and has not enabled the new features yet.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_metadata::features::{HANZO_VERSION, HANZO_VERSION_LATEST};

use crate::broker::Broker;

/// A note, not a problem: a rolling upgrade waits for a healthy cluster after each node.
pub(super) fn findings(_: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let level = image.features().get(HANZO_VERSION).copied().unwrap_or(0);
    if level >= HANZO_VERSION_LATEST {
        return Vec::new();
    }
    let message = format!(
        "{HANZO_VERSION} is {level}, and this release supports {HANZO_VERSION_LATEST}; when every node is upgraded and no rollback is \
         needed, run: hanzo-stream cluster upgrade"
    );
    vec![Finding::note("upgrade-pending", HANZO_VERSION, message)]
}
