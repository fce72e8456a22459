//! `/topics/T/messages`: the message browser. Each request scans one piece of the topic. The page links to the next piece, and the
//! script follows that link during a search.

mod cursor;
mod download;
mod form;
mod highlight;
mod progress;
mod query;
mod table;
mod transactions;

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};

use super::actions::{Action, Actions};
use super::address::{Address, path};
use super::frame::Page;
use super::model;
use super::parts::command::{command, shown};
use super::parts::missing::banner;
use super::parts::text::inert;
use super::record::{MessageQuery, Messages, Order};
use super::{Asked, json_answer};

pub use cursor::{Cursor, CursorPosition};
pub(crate) use download::FILES_MAX;

/// Concurrent searches. Further searches wait for them; other pages never do.
pub(crate) const SCANS_MAX: usize = 2;

/// The parameters, for the JSON API.
pub(super) const PARAMETERS: &[(&str, &str, &str)] = &[
    ("partition", "integer", "Only this partition."),
    ("order", "string", "`newest` (the default) or `oldest` first."),
    ("from", "integer", "The offset to start at: the newest, or with `order=oldest` the oldest."),
    ("since", "string", "The earliest time: 2026-01-31T09:00:00Z, milliseconds since 1970, or 2h for two hours ago."),
    ("before", "string", "The first time that is left out, in the same formats."),
    ("until", "string", "The latest time that is included. A date without a time is refused."),
    ("scan_to_end", "boolean", "Read past the end of the time range, to find late records. A download always does."),
    ("key", "string", "The whole key."),
    ("header", "string", "A header's name, or `name=value`."),
    ("text", "string", "Text that the value contains, also where JSON has escaped it."),
    (
        "where",
        "string",
        "A JSON path into the value, or a comparison such as `path=value`. If repeated, all must match.",
    ),
    (
        "columns",
        "string",
        "JSON paths, separated by commas, whose values are returned as `fields` of each record, or end each row of a CSV file.",
    ),
    ("uncommitted", "boolean", "Include the records of aborted and open transactions, marked with `transaction`."),
    ("limit", "integer", "The most records: 50 by default, up to 500. A download has no limit by default."),
    ("cursor", "string", "The `cursor` of the previous response. A response may have a cursor but no records."),
    ("after", "string", "Only records appended since the response that had this `after`."),
    (
        "as",
        "string",
        "`json` indents values, `text` and `hex` show their bytes. By default they are decoded by schema.",
    ),
    ("decimals", "boolean", "Return Avro decimals as exact numbers instead of base64. The default for CSV."),
    ("file", "string", "`jsonl` or `csv`: download all matching records."),
    ("partial", "boolean", "Download even if partitions are unavailable."),
];

/// The values of the parameter `as`, and their labels.
const VIEWS: &[(&str, &str)] = &[("", "Compact"), ("json", "Expanded"), ("text", "Text"), ("hex", "Hex")];

/// Whether a request is a search or a download.
pub(crate) fn is_scan(address: &Address) -> bool {
    let parts = address.parts();
    let is_here = matches!(parts.as_slice(), [.., topics, _, messages] if topics == "topics" && messages == "messages");
    let is_more = || {
        let (query, _) = query::parse(address);
        !query.search.is_empty() || query.file.is_some()
    };
    is_here && is_more()
}

pub(crate) fn answer(asked: &Asked, topic: &str) -> Response {
    let (address, console) = (&asked.address, &asked.visit.console);
    let (query, faults) = query::parse(address);
    let Some(mut found) = console.messages(topic, &query) else { return asked.missing("topic") };
    found.faults.extend(faults);
    if found.faults.is_empty() {
        console.audit_messages(topic, &query);
    }

    match query.file {
        Some(format) if found.faults.is_empty() => download::respond(asked, query, format, found),
        // An HTML page must not be saved as the file.
        Some(_) if !asked.is_json() => {
            asked.page(StatusCode::BAD_REQUEST, &page(address, &console.address(), asked.actions(), &query, &found))
        }
        _ if asked.is_json() && !found.faults.is_empty() => json_answer(StatusCode::BAD_REQUEST, &found),
        _ => asked.show(&found, |found| page(address, &console.address(), asked.actions(), &query, found)),
    }
}

/// For the topic's page.
pub(super) fn newest(asked: &Asked, topic: &str) -> Html {
    let (query, _) = query::parse(&Address::parse("/", "limit=5"));
    let found = asked.may(Action::ReadRecords(topic)).then(|| asked.visit.console.messages(topic, &query)).flatten();
    let link = format!("{}?uncommitted=true", path(&["topics", topic, "messages"]));
    html! {
        @if let Some(found) = found.filter(|found| !found.records.is_empty() || !found.open_transactions.is_empty()) {
            h2 { "Newest records" }
            (transactions::note(&found, &link))
            @if !found.records.is_empty() { (table::short(&found)) }
        }
    }
}

fn page(
    address: &Address,
    clients: &model::Address,
    actions: Actions<'_>,
    query: &MessageQuery,
    found: &Messages,
) -> Page {
    let topic = &found.topic;
    let title = format!("{topic} messages");
    let with_uncommitted = address.with(&[("uncommitted", "true"), ("cursor", ""), ("after", ""), ("part", "")]);
    let to_end = address.with(&[("scan_to_end", "true"), ("cursor", ""), ("after", ""), ("part", "")]);
    let results = html! {
        div #open-transactions { (transactions::note(found, &with_uncommitted)) }
        div.notes {
            (banner(&found.missing))
            @for note in &found.notes { p.warning role="status" { (inert(note)) } }
            @if found.stopped_at_time { p { a #scan-to-end href=(to_end) { "Search to the end of the log" } } }
        }
        (table::table(address, query, found, actions))
        (progress::progress(address, query, found))
    };
    // The script requests the results alone.
    if address.text("part").is_some() {
        return Page { title, live: results, still: Html::default() };
    }
    let is_one = query.is_one();
    let is_complete = found.faults.is_empty()
        && found.missing.is_empty()
        && found.open_transactions.is_empty()
        && found.cursor.is_none();
    let still = html! {
        p.trail {
            a href="/topics" { "Topics" } " / " a href=(path(&["topics", topic])) { (topic) }
            @if is_one { " / " a href=(path(&["topics", topic, "messages"])) { "Messages" } }
        }
        div.tools { h1 { @if is_one { "Message" } @else { "Messages" } } (actions.button(Action::Produce(topic), "Produce a record")) }
        @if !is_one { (form::form(address, query, found)) }
        div.tools {
            (views(address, is_one))
            span.note #zone { "Times are in UTC." }
            @if !is_one { (downloads(address, found)) (follow(query)) }
        }
        @if !is_one { (table::suggested_columns(address, query, found)) }
        @if let (true, Some(from), Some(record)) = (is_one, query.from, found.records.first()) {
            @if record.offset != from {
                p.warning role="status" {
                    @if query.reads_uncommitted { "There is no record at offset " } @else { "There is no committed record at offset " }
                    (from) ". Showing offset " (record.offset) "."
                    @if !query.reads_uncommitted { " " (transactions::link(&with_uncommitted)) }
                }
            }
        }
        @if found.records.is_empty() && query.search.is_empty() && is_complete { (empty(clients, query, found, &with_uncommitted)) }
        div #found { (results) }
        div #searching { span role="status" {} button #stop type="button" hidden { "Stop" } }
    };
    Page { title, live: Html::default(), still }
}

fn views(address: &Address, is_one: bool) -> Html {
    // A single record is always expanded.
    let views = VIEWS.get(usize::from(is_one)..).unwrap_or_default();
    let current = address.text("as").unwrap_or_default();
    let current = views.iter().position(|(view, _)| *view == current).unwrap_or_default();
    html! {
        nav.views aria-label="Value format" {
            span.note { "Values " kbd title="The key v switches the format" { "v" } }
            @for (index, (view, label)) in views.iter().enumerate() {
                a href=(address.with(&[("as", view)])) aria-current=[(index == current).then_some("true")] { (label) }
            }
        }
    }
}

fn downloads(address: &Address, found: &Messages) -> Html {
    let is_partial = !found.missing.is_empty();
    let partial = if is_partial { "true" } else { "" };
    let link = |file| address.with(&[("file", file), ("limit", ""), ("cursor", ""), ("partial", partial)]);
    html! {
        nav #downloads.views aria-label="Download all matching records" {
            span.note { "Download" @if is_partial { " (partial)" } }
            a href=(link("jsonl")) { "JSON lines" }
            a href=(link("csv")) { "CSV" }
        }
    }
}

/// Needs the script, and a page that begins at the end of the log.
fn follow(query: &MessageQuery) -> Html {
    let has_last_time = !query.search.until.is_empty() || !query.search.before.is_empty();
    let is_at_end = query.from.is_none() && query.cursor.is_none() && !has_last_time;
    html! {
        @if is_at_end && query.order == Order::NewestFirst {
            div.follow {
                span #followed.note role="status" {}
                button #follow type="button" aria-pressed="false" aria-keyshortcuts="f" title="Show new records as they arrive (key f)" { "Follow" }
            }
        }
    }
}

fn empty(clients: &model::Address, query: &MessageQuery, found: &Messages, with_uncommitted: &str) -> Html {
    let topic = &found.topic;
    let side = if query.order == Order::NewestFirst { "before" } else { "after" };
    html! {
        section.empty {
            @if query.cursor.is_some() { p { "There are no more records." } }
            @else if found.looked > 0 && !query.reads_uncommitted { p { "There are no committed records. " (transactions::link(with_uncommitted)) } }
            @else if query.from.is_some() { p { "There are no records at or " (side) " this offset." } }
            @else { p { "There are no records yet. Produce one:" } (shown(&format!("echo hello | {}", command(clients, "produce", Some(topic))))) }
        }
    }
}

#[cfg(test)]
mod tests;
