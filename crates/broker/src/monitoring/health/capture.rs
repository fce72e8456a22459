//! Capture in this broker: a problem if the cluster refuses its events. The port is public, so whatever a request alone can cause is a note.

use stream_capture::{CaptureConfig, RejectionCount, RejectionReason, Stats};
use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

/// The end of the note of a broker that can accept no event.
pub(crate) const NO_TOKENS: &str = "; it responds with 401 until hanzo.capture.tokens is set";

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let (Some(capture), Some(settings)) = (broker.capture.get(), &broker.config.capture) else { return Vec::new() };
    let (node, topic, stats) = (broker.node_id(), &settings.service.topic, capture.stats());
    let mut message = format!(
        "broker {node} captures events on {} into {topic}: {} stored and {} dead letters since its start",
        settings.endpoint, stats.stored_events, stats.dead_letters
    );
    if !capture.has_tokens() {
        message.push_str(NO_TOKENS);
    }
    let mut findings = vec![Finding::new(ProblemKind::Capture, node.to_string(), message)];
    if image.topic(topic).is_none() {
        let message = format!("capture responds with 503: topic {topic} does not exist; create it");
        findings.push(Finding::new(ProblemKind::CaptureTopicMissing, topic, message));
    } else if let Some(failure) = &stats.write_failure {
        let message = format!("broker {node}: capture responds with 503: {failure}");
        findings.push(Finding::new(ProblemKind::CaptureFailing, node.to_string(), message));
    }
    for (kind, message) in request_notes(&settings.service, &stats) {
        findings.push(Finding::new(kind, node.to_string(), format!("broker {node}: {message}")));
    }
    findings
}

/// Kinds and messages.
fn request_notes(config: &CaptureConfig, stats: &Stats) -> Vec<(ProblemKind, String)> {
    let mut notes = Vec::new();
    if !stats.other_failures.is_empty() {
        let causes = stats.other_failures.join("; ");
        notes.push((
            ProblemKind::CaptureUnavailable,
            format!("capture responded with 503 in the last minute: {causes}"),
        ));
    }
    let recent = || stats.rejections.iter().filter(|count| count.is_recent());
    let reasons: Vec<String> = recent().map(describe).collect();
    if !reasons.is_empty() {
        let (accepted, reasons) = (stats.accepted_requests, reasons.join(", "));
        notes.push((
            ProblemKind::CaptureRejections,
            format!("capture rejects requests; since its start: {accepted} accepted, {reasons}"),
        ));
    }
    if let Some(count) = recent().find(|count| count.reason == RejectionReason::MissingStaticFile) {
        let advice = match config.static_source {
            Some(_) => "the directory of hanzo.capture.static has no such readable file",
            None => {
                "pages with PostHog's HTML snippet send no events until hanzo.capture.static names a directory or URL with its scripts"
            }
        };
        notes.push((ProblemKind::CaptureStatic, format!("capture responds to {} with 404: {advice}", count.last_path)));
    }
    if stats.replaced_timestamps > 0 {
        let message = format!(
            "captured events with an unreadable or future timestamp: {}; they have their arrival time, and data.original_timestamp",
            stats.replaced_timestamps
        );
        notes.push((ProblemKind::CaptureTimestamps, message));
    }
    notes
}

fn describe(count: &RejectionCount) -> String {
    let detail = match count.reason {
        RejectionReason::UnknownToken => "not in hanzo.capture.tokens".to_owned(),
        _ => format!("last: {}", count.last_path),
    };
    format!("{} {} ({detail})", count.requests, count.reason.label().replace('_', " "))
}
