//! The table of records. A row expands with a `details` element, so it needs no script.

use std::collections::{BTreeSet, VecDeque};

use maud::{Html, html};
use serde_json::Value;
use stream_schema::parse_json;

use super::highlight::{highlight, is_json};
use super::query::{COLUMNS_MAX, SINGLE_PAGE_BYTES_MAX};
use crate::actions::{Action, Actions};
use crate::address::{Address, path};
use crate::parts::figure::{many, size};
use crate::parts::text::{foreign, inert};
use crate::parts::time::time;
use crate::record::{Message, MessageQuery, Messages, Order, Payload, View};

/// Characters of a value in a collapsed row, and of a key.
const PREVIEW_CHARS_MAX: usize = 240;
const KEY_CHARS_MAX: usize = 40;
/// Columns that are suggested, and the records that they are taken from.
const SUGGESTIONS_MAX: usize = 12;
const SAMPLES_MAX: usize = 5;

pub(super) fn table(address: &Address, query: &MessageQuery, found: &Messages, actions: Actions<'_>) -> Html {
    let (sort, arrow, reverse) = match query.order {
        Order::NewestFirst => ("descending", " ↓", "oldest"),
        Order::OldestFirst => ("ascending", " ↑", ""),
    };
    let reversed = address.with(&[("order", reverse), ("cursor", ""), ("follow", "")]);
    html! {
        div.scroll.messages tabindex="0" role="region" aria-label="Records" {
            table {
                thead { tr {
                    @if query.is_one() { th scope="col" { "Time" } }
                    @else { th scope="col" aria-sort=(sort) { a href=(reversed) title="Reverse the order" { "Time" span aria-hidden="true" { (arrow) } } } }
                    th.number scope="col" { "Partition" }
                    th.number scope="col" { "Offset" }
                    th scope="col" { "Key" }
                    @for column in &query.columns { th scope="col" { (foreign(column)) " " (remove_column(address, query, column)) } }
                    th scope="col" { "Value" }
                    th scope="col" { span.offscreen { "Actions" } }
                } }
                tbody.records { @for record in &found.records { (row(address, &found.topic, query, record, actions)) } }
            }
        }
    }
}

/// Rows that do not expand, but link to their records.
pub(super) fn short(found: &Messages) -> Html {
    let cell = |payload: &Option<Payload>, chars_max| html! { @if let Some(it) = payload { (preview(it, chars_max)) } @else { span.note { "null" } } };
    html! {
        div.scroll.newest tabindex="0" role="region" aria-label="Newest records" {
            table {
                thead { tr { @for title in ["Time", "Partition:offset", "Key", "Value"] { th scope="col" { (title) } } } }
                tbody { @for Message { partition, offset, timestamp, key, value, .. } in &found.records { tr {
                    td.time { (time(*timestamp)) }
                    td { a href={ (path(&["topics", &found.topic, "messages"])) "?partition=" (partition) "&from=" (offset) "&limit=1" } { (partition) ":" (offset) } }
                    td { (cell(key, KEY_CHARS_MAX)) }
                    td.value { (cell(value, PREVIEW_CHARS_MAX)) }
                } } }
            }
        }
    }
}

/// Links that add fields of the first records as columns.
pub(super) fn suggested_columns(address: &Address, query: &MessageQuery, found: &Messages) -> Html {
    let payloads = found.records.iter().filter_map(|record| record.value.as_ref());
    let texts = payloads.filter_map(|payload| payload.paths_text.as_ref().or(payload.text.as_ref()));
    let values: Vec<Value> = texts.filter_map(|text| parse_json(text.as_bytes())).take(SAMPLES_MAX).collect();
    let mut seen: BTreeSet<String> = query.columns.iter().cloned().collect();
    let paths = values.iter().flat_map(scalar_paths).filter(|path| seen.insert(path.clone()));
    let paths: Vec<String> = paths.take(SUGGESTIONS_MAX).collect();
    let with = |path: &String| [query.columns.as_slice(), std::slice::from_ref(path)].concat().join(",");
    html! {
        @if !paths.is_empty() && query.columns.len() < COLUMNS_MAX {
            nav.views.suggestions aria-label="Add a column" {
                span.note { "Add column" }
                @for path in &paths { a href=(address.with(&[("columns", &with(path))])) { (foreign(path)) } }
            }
        }
    }
}

/// The paths of the fields that are neither objects nor arrays, outer ones first.
fn scalar_paths(value: &Value) -> Vec<String> {
    let (mut paths, mut objects) = (Vec::new(), VecDeque::from([(String::new(), value)]));
    while let Some((parent, object)) = objects.pop_front() {
        for (name, field) in object.as_object().into_iter().flatten() {
            let is_plain = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-$".contains(c));
            let path = match (is_plain && name != "$", parent.is_empty()) {
                (true, true) => name.clone(),
                (true, false) => format!("{parent}.{name}"),
                (false, _) => format!("{parent}[{}]", Value::from(name.as_str())),
            };
            match field {
                Value::Object(_) => objects.push_back((path, field)),
                Value::Array(_) => {}
                _ => paths.push(path),
            }
        }
    }
    paths
}

fn remove_column(address: &Address, query: &MessageQuery, column: &str) -> Html {
    let others: Vec<&str> = query.columns.iter().map(String::as_str).filter(|other| *other != column).collect();
    html! { a.remove href=(address.with(&[("columns", &others.join(","))])) aria-label="Remove this column" { "×" } }
}

fn row(address: &Address, topic: &str, query: &MessageQuery, record: &Message, actions: Actions<'_>) -> Html {
    let Message { partition, offset, key, value, .. } = record;
    let view = address.text("as").filter(|view| super::VIEWS.iter().any(|(known, _)| known == view));
    let view = view.map(|view| format!("&as={view}")).unwrap_or_default();
    let uncommitted = if query.reads_uncommitted { "&uncommitted=true" } else { "" };
    let link = format!(
        "{}?partition={partition}&from={offset}&limit=1{view}{uncommitted}",
        path(&["topics", topic, "messages"])
    );
    let resend = format!("{}?source={partition}:{offset}", path(&["topics", topic, "send"]));
    let may_produce = actions.may(Action::Produce(original_topic(record).unwrap_or(topic)));
    let is_expanded = query.is_one() || address.text("as") == Some("json");
    html! {
        tr.record {
            td.time { (time(record.timestamp)) }
            td.number { (partition) }
            th.number scope="row" { a.permalink href=(link) aria-label=(format!("partition {partition} offset {offset}")) { (offset) } }
            td { @if let Some(key) = key { (preview(key, KEY_CHARS_MAX)) } @else { span.note { "null" } } }
            @for field in &record.fields { td { @if let Some(field) = field { code.preview { (inert(field)) } } } }
            td.value {
                details open[is_expanded] {
                    summary {
                        (labels(record))
                        @if let Some(value) = value { (preview(value, PREVIEW_CHARS_MAX)) } @else { span.note { "null (tombstone)" } }
                    }
                    (expanded(query, record, &link))
                }
            }
            td.row-actions {
                @if value.is_some() { button.copy-value type="button" { "Copy" } }
                @if may_produce { a href=(resend) { "Edit and resend" } }
            }
        }
    }
}

/// Where a dead letter is resent to.
fn original_topic(record: &Message) -> Option<&str> {
    let (_, value) =
        record.headers.iter().rfind(|(name, _)| name == "dead_letter.topic" || name == "__dlq.errors.topic")?;
    value.as_ref()?.text.as_deref()
}

fn labels(record: &Message) -> Html {
    let value = record.value.as_ref();
    html! {
        @match record.transaction {
            Some("aborted") => span.label.aborted { "aborted transaction" },
            Some(_) => span.label.unstable { "held by an open transaction" },
            None => {},
        }
        @if let Some(format) = value.and_then(|value| value.written_in).filter(|format| *format != "JSON") { span.label { (format) } }
        @if value.is_some_and(|value| value.hex.is_some()) { span.label { "hex" } }
    }
}

/// The start of a payload on one line. `data-whole` tells the script that it can be copied from the page.
fn preview(payload: &Payload, chars_max: usize) -> Html {
    let text = payload.text.as_deref().or(payload.hex.as_deref()).unwrap_or_default();
    let start = text.char_indices().nth(chars_max).map_or(text, |(end, _)| &text[..end]);
    let is_whole = start.len() == text.len() && !payload.is_cut;
    html! {
        @if text.is_empty() { span.note { "empty" } }
        @else { code.preview dir="ltr" data-whole[is_whole] { (inert(start)) @if !is_whole { "…" } } }
    }
}

fn expanded(query: &MessageQuery, record: &Message, link: &str) -> Html {
    let Message { key, value, headers, .. } = record;
    let mut payloads = [key, value].into_iter().chain(headers.iter().map(|(_, value)| value)).flatten();
    let is_truncated = record.headers_left_out > 0 || payloads.any(|payload| payload.is_cut);
    html! {
        @match record.transaction {
            Some("aborted") => p.note { "The transaction was aborted: read_committed consumers never get this record." },
            Some(_) => p.note { "This transaction or an earlier one in the partition is open: read_committed consumers do not get this record yet." },
            None => {},
        }
        @if let Some(value) = value {
            div.whole { (payload(value, query.rendering.view == View::Decoded)) }
            @if value.is_cut && !query.is_one() {
                a.note href=(link) { @if value.bytes > SINGLE_PAGE_BYTES_MAX { "Show more" } @else { "Show all" } }
            }
        }
        @if is_truncated && query.is_one() { p.note { a href=(format!("{link}&file=jsonl")) { "Download the whole record" } } }
        @if key.is_some() || !headers.is_empty() {
            dl {
                @if let Some(key) = key { dt { "Key" } dd { (payload(key, false)) } }
                @for (name, value) in headers {
                    dt { "Header " code { (foreign(name)) } }
                    dd { @if let Some(value) = value { (payload(value, false)) } @else { span.note { "null" } } }
                }
                @if record.headers_left_out > 0 { dt { "…" } dd.note { (many(record.headers_left_out, "more header", "more headers")) } }
            }
        }
    }
}

fn payload(payload: &Payload, highlights: bool) -> Html {
    let facts = [
        payload.hex.as_ref().map(|_| "as hex".to_owned()),
        payload.written_in.map(str::to_owned),
        payload.schema_id.map(|id| format!("schema {id}")),
        payload.problem.clone(),
        payload.is_cut.then(|| format!("the beginning of {}", size(payload.bytes as u64))),
    ];
    let facts = facts.into_iter().flatten().collect::<Vec<_>>().join(", ");
    html! {
        @if let Some(text) = &payload.text {
            @if text.is_empty() { span.note { "empty" } }
            @else if highlights && is_json(text, payload.is_cut) { pre.payload dir="ltr" { (highlight(text)) } }
            @else { pre.payload dir="ltr" { (inert(text)) } }
        }
        @if let Some(hex) = &payload.hex { pre.payload.hex { (spaced(hex)) } }
        @if !facts.is_empty() { span.note { (inert(&facts)) } }
    }
}

/// Two digits for each byte, and a space after four bytes.
fn spaced(hex: &str) -> String {
    let mut spaced = String::with_capacity(hex.len() * 9 / 8);
    for (index, digit) in hex.chars().enumerate() {
        if index > 0 && index.is_multiple_of(8) {
            spaced.push(' ');
        }
        spaced.push(digit);
    }
    spaced
}
