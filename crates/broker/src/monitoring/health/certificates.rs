//! Key stores and trust stores whose files the broker has refused to reload. Its next start would use them.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    // Listeners usually share their files, so one reason stands for all. They sort behind outgoing connections.
    let refused = broker.refused_reloads.all();
    let Some((user, reason)) = refused.last_key_value() else { return Vec::new() };

    let node = broker.node_id();
    let others = if refused.len() > 1 { format!(" and {} more", refused.len() - 1) } else { String::new() };
    let message = format!("broker {node} keeps its old certificate for {user}{others}, until it restarts: {reason}");
    vec![Finding::new(ProblemKind::CertificateNotReloaded, node.to_string(), message)]
}
