//! `/dead-letters`, and `/dead-letters/TOPIC`: records that failed schema validation.

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::address::{Address, path};
use super::frame::Page;
use super::parts::figure::count;
use super::parts::missing::{Listing, Missing, Partial, banner};
use super::parts::table::{Column, plain, table};
use super::parts::text::{foreign, inert};
use super::parts::time::time;
use super::{Action, Asked};

/// The cluster's dead letters.
pub trait DeadLetters {
    /// Topics that hold them, by name.
    fn letter_topics(&self) -> Partial<LetterTopic>;

    /// Those of one topic by reason; `None` if there is no such topic.
    ///
    /// # Errors
    /// If they cannot be read.
    fn letters(&self, topic: &str) -> Result<Option<Letters>, String>;
}

/// A topic of dead letters.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct LetterTopic {
    /// Its name.
    pub topic: String,
    /// How many records it has.
    pub records: u64,
    /// Partitions that are missing from `records`, because no leader responded.
    pub unknown_partitions: usize,
    /// How many of its records no replay has handled yet; none if that is unknown, or the user may not describe the group of replays.
    pub pending: Option<u64>,
    /// Whether `pending` may include replayed records, because not all have been read yet or the user may not read them.
    pub is_pending_upper_bound: bool,
    /// The share groups that send their dead letters to it.
    pub groups: Vec<String>,
    /// The topics that send their invalid records to it.
    pub sources: Vec<String>,
}

/// What a topic of dead letters holds.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct Letters {
    /// Its name.
    pub topic: String,
    /// How many records it has.
    pub records: u64,
    /// How many of them were counted, the newest ones.
    pub looked_at: u64,
    /// Why they are there, the most frequent reason first.
    pub reasons: Vec<Reason>,
    /// What this result lacks; empty if it is complete.
    pub missing: Vec<Missing>,
}

/// Dead letters with one reason.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct Reason {
    /// The source topic.
    pub topic: String,
    /// What is wrong with them.
    pub reason: String,
    /// How many there are.
    pub letters: u64,
    /// When the first one came (milliseconds since 1970).
    pub first: i64,
    /// When the last one came (milliseconds since 1970).
    pub last: i64,
}

const TOPICS: &[Column<LetterTopic>] = &[
    Column {
        key: "topic",
        title: "Topic",
        is_number: false,
        order: |a, b| a.topic.cmp(&b.topic),
        cell: |row| html! { a href=(path(&["dead-letters", &row.topic])) { (foreign(&row.topic)) } },
    },
    Column {
        key: "records",
        title: "Dead letters",
        is_number: true,
        order: |a, b| a.records.cmp(&b.records),
        cell: |row| html! { @if row.unknown_partitions > 0 { "at least " } (count(row.records)) },
    },
    Column {
        key: "pending",
        title: "Pending",
        is_number: true,
        order: |a, b| a.pending.cmp(&b.pending),
        cell: pending,
    },
    Column {
        key: "sources",
        title: "Sources",
        is_number: false,
        order: |a, b| a.sources.cmp(&b.sources),
        cell: |row| html! { (sources(&row.sources)) @if !row.groups.is_empty() { div { "Share groups: " (super::parts::text::foreign(&row.groups.join(", "))) } } },
    },
];

/// Topics that are named in one cell.
const NAMED_MAX: usize = 5;

fn pending(row: &LetterTopic) -> Html {
    let Some(pending) = row.pending else { return html! { "unknown" } };
    html! { @if row.is_pending_upper_bound { "at most " } (count(pending)) }
}

fn sources(sources: &[String]) -> Html {
    html! {
        @for (index, source) in sources.iter().take(NAMED_MAX).enumerate() {
            @if index > 0 { ", " }
            a href=(path(&["topics", source])) { (foreign(source)) }
        }
        @if sources.len() > NAMED_MAX { " and " (sources.len() - NAMED_MAX) " more" }
    }
}

const REASONS: &[Column<Reason>] = &[
    Column {
        key: "letters",
        title: "Dead letters",
        is_number: true,
        order: |a, b| a.letters.cmp(&b.letters),
        cell: |row| html! { (count(row.letters)) },
    },
    Column {
        key: "reason",
        title: "Reason",
        is_number: false,
        order: |a, b| a.reason.cmp(&b.reason),
        cell: |row| html! { (inert(&row.reason)) },
    },
    Column {
        key: "topic",
        title: "Topic",
        is_number: false,
        order: |a, b| a.topic.cmp(&b.topic),
        cell: |row| html! { a href=(path(&["topics", &row.topic])) { (foreign(&row.topic)) } },
    },
    Column {
        key: "last",
        title: "Latest",
        is_number: false,
        order: |a, b| a.last.cmp(&b.last),
        cell: |row| html! { (time(row.last)) },
    },
];

/// Whether the page reads records, and so takes its turn with searches instead of other pages.
pub(super) fn is_scan(address: &Address) -> bool {
    let parts = address.parts();
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    matches!(parts.as_slice(), ["dead-letters", _] | ["api", "v1", "dead-letters", _])
}

pub(super) fn answer(asked: &Asked) -> Response {
    let address = &asked.address;
    let listing = Listing::new(address, TOPICS, asked.visit.console.letter_topics(), |row| &row.topic);
    asked.show(&listing, |Listing { rows, missing }| {
        let live = html! {
            h1 { "Dead letters" }
            (banner(missing))
            @if rows.total == 0 {
                section.empty {
                    p { "There are no dead-letter topics. A topic with " code { "hanzo.validation=dead_letter" } " sends records that fail schema validation to one." }
                }
            } @else { (table(address, "Dead-letter topics", TOPICS, rows)) }
        };
        Page { title: "Dead letters".to_owned(), live, still: Html::default() }
    })
}

pub(super) fn one(asked: &Asked, topic: &str) -> Response {
    match asked.visit.console.letters(topic) {
        Ok(Some(letters)) => asked.show(&letters, |letters| page(asked, letters)),
        Ok(None) => asked.missing("topic"),
        Err(why) => asked.told(StatusCode::SERVICE_UNAVAILABLE, &why),
    }
}

fn page(asked: &Asked, letters: &Letters) -> Page {
    let Letters { topic, records, looked_at, reasons, missing } = letters;
    let still = html! {
        p.trail { a href="/dead-letters" { "Dead letters" } }
        h1 { (foreign(topic)) }
        p.actions {
            @if !reasons.is_empty() { (asked.button(Action::Replay(topic), "Replay")) }
            (asked.button(Action::ReadRecords(topic), "Browse records"))
        }
        (banner(missing))
        @if looked_at < records { p { "The counts cover the newest " (count(*looked_at)) " of " (count(*records)) " records." } }
        p.note { "Dead letters stay in this topic after a replay." }
        @if !reasons.is_empty() { (plain("Reasons", REASONS, reasons)) }
        @else if *records > 0 { p { "Its " (count(*records)) " records are not in the broker's format for dead letters." } }
        @else if missing.is_empty() { section.empty { p { "This topic has no dead letters." } } }
    };
    Page { title: topic.clone(), live: Html::default(), still }
}
