//! Deduplication and the holds on retention, on the pages of topics and groups.

use maud::{Html, html};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream_admin::holds::GroupHold;

use super::address::path;
use super::parts::figure::{count, duration, figure, size};
use super::parts::text::foreign;

/// Deduplication in a topic, as its current leaders have counted since they started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicDedup {
    /// Records that were acknowledged and not stored.
    pub repeats: u64,
    /// Records that were stored unchecked: without an id, or in a transaction.
    pub unchecked: u64,
    /// Ids that are remembered.
    pub ids: u64,
    /// The shortest window of a partition.
    pub window_ms: i64,
    /// Whether that is less than configured, for lack of memory.
    pub is_shortened: bool,
}

impl TopicDedup {
    /// Of the partitions of both.
    #[must_use]
    pub fn combine(self, other: TopicDedup) -> TopicDedup {
        TopicDedup {
            repeats: self.repeats + other.repeats,
            unchecked: self.unchecked + other.unchecked,
            ids: self.ids + other.ids,
            window_ms: self.window_ms.min(other.window_ms),
            is_shortened: self.is_shortened || other.is_shortened,
        }
    }
}

pub(super) fn dedup_figures(dedup: &TopicDedup) -> Html {
    let ids = html! { (count(dedup.ids)) " ids" @if dedup.is_shortened { "; shortened for lack of memory" } };
    html! {
        (figure("Repeats dropped", &count(dedup.repeats), &html! { (count(dedup.unchecked)) " records stored unchecked" }))
        (figure("Deduplication window", &duration(dedup.window_ms as f64 / 1e3), &ids))
    }
}

pub(super) fn holds_section(holds: &[GroupHold]) -> Html {
    html! {
        @if !holds.is_empty() { h2 { "Retention holds" } }
        @for hold in holds {
            p {
                "Group " a href=(path(&["groups", &hold.group])) { (foreign(&hold.group)) }
                " holds " (size(hold.held_bytes)) " (" (count(hold.held_records)) " records) of topic "
                a href=(path(&["topics", &hold.topic])) { (hold.topic) } " beyond its retention" (hold.caveats()) "."
            }
        }
    }
}
