//! Key stores and trust stores whose files the broker has refused to reload. Its next start would use them.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    // Listeners and outgoing connections usually share their files, so one reason stands for all.
    let refused = broker.refused_reloads.all();
    let of_listener = refused.iter().find(|(user, _)| user.starts_with("listener "));
    let Some((user, reason)) = of_listener.or(refused.first_key_value()) else { return Vec::new() };

    let node = broker.node_id();
    let message = format!("broker {node} keeps its old certificate until it restarts ({user}): {reason}");
    vec![Finding::new(ProblemKind::CertificateNotReloaded, node.to_string(), message)]
}
