//! The archive on a topic's page.

use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::address::path;
use super::parts::figure::{count, figure};
use super::parts::text::foreign;

/// The archive of a topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize)]
pub struct TopicArchive {
    /// The group whose offsets report its progress; none if the user may not describe it.
    pub group: Option<String>,
    /// The next offset to archive, for each partition in order.
    pub offsets: Vec<i64>,
    /// Offsets that are not archived yet; none if the leader of a partition did not respond.
    pub pending: Option<u64>,
}

pub(super) fn archive_figure(archive: &TopicArchive) -> Html {
    let note = html! {
        "retention waits for these records"
        @if let Some(group) = &archive.group { "; group " a href=(path(&["groups", group])) { (foreign(group)) } }
    };
    figure("Not archived yet", &archive.pending.map_or_else(|| "unknown".to_owned(), count), &note)
}
