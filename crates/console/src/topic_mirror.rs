//! The mirror on a topic's page.

use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::parts::figure::figure;
use super::parts::text::foreign;

/// The state of a mirrored, promoted or demoted topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct TopicMirror {
    /// Mirroring, Failed, Promoting, Promoted or Demoted.
    pub state: String,
    /// Whether it rejects producers.
    pub is_read_only: bool,
    /// Why it has failed; otherwise empty.
    pub reason: String,
}

pub(super) fn mirror_figure(mirror: &TopicMirror) -> Html {
    let note = html! {
        @if mirror.is_read_only { "read-only" } @else { "accepts writes" }
        @if !mirror.reason.is_empty() { "; " (foreign(&mirror.reason)) }
    };
    figure("Mirror", &mirror.state, &note)
}
