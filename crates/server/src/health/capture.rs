//! Capture in this broker: a note that it runs, and a problem for each reason why it refuses events.

use stream_client::Finding;
use stream_metadata::MetadataImage;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let (Some(capture), Some(settings)) = (broker.capture.get(), &broker.config.capture) else { return Vec::new() };
    let (node, topic, stats) = (broker.node_id(), &settings.service.topic, capture.stats());
    let mut message = format!(
        "broker {node} captures events on {} into {topic}: {} stored and {} dead letters since its start",
        settings.endpoint, stats.stored_events, stats.dead_letters
    );
    if !capture.has_tokens() {
        message.push_str("; it responds with 401 until hanzo.capture.tokens is set");
    }
    let mut findings = vec![Finding::note("capture", node.to_string(), message)];
    if image.topic(topic).is_none() {
        let message = format!("capture responds with 503: topic {topic} does not exist; create it");
        findings.push(Finding::problem("capture-topic-missing", topic, message));
    } else if !stats.failures.is_empty() {
        let message = format!("broker {node}: capture responds with 503: {}", stats.failures.join("; "));
        findings.push(Finding::problem("capture-failing", node.to_string(), message));
    }
    findings
}
