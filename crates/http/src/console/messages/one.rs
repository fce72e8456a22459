//! One record.

use maud::{Markup, html};

use crate::console::address::{Address, path};
use crate::console::parts::figure::{many, size};
use crate::console::parts::text::{foreign, inert};
use crate::console::parts::time::time;
use crate::console::record::{Message, Payload, Wanted};

/// Longest key that stands beside the offset (bytes).
const SHORT_KEY: usize = 80;

/// Exactly this record.
fn link(address: &Address, topic: &str, record: &Message) -> String {
    let query = format!("?partition={}&from={}&limit=1", record.partition, record.offset);
    let view = address.text("as").filter(|view| super::VIEWS.iter().any(|(known, _)| known == view));
    path(&["topics", topic, "messages"]) + &query + &view.map(|view| format!("&as={view}")).unwrap_or_default()
}

/// A key that fits beside the offset.
fn short(key: Option<&Payload>) -> Option<&str> {
    let text = key?.text.as_deref()?;
    (!text.is_empty() && text.len() <= SHORT_KEY && !text.contains('\n')).then_some(text)
}

pub(super) fn message(address: &Address, topic: &str, record: &Message, wanted: &Wanted) -> Markup {
    let Message { partition, offset, key, value, headers, .. } = record;
    let short_key = short(key.as_ref());
    let link = link(address, topic, record);
    let is_cut = value.as_ref().is_some_and(|value| value.is_cut);
    html! {
        article.record {
            header {
                a href=(link) title="Exactly this record" { "partition " (partition) " offset " (offset) }
                (time(record.timestamp))
                @if let Some(key) = short_key { span { "key " code { (foreign(key)) } } }
                @if let Some(state) = record.transaction {
                    span.state.warning title="read_committed consumers do not get this record" { (state) " transaction" }
                }
                @if value.is_some() { button.copy-value type="button" data-cut[is_cut] { "Copy" } }
            }
            dl {
                @if let (Some(_), None) = (key, short_key) { dt { "key" } dd { (payload(key.as_ref(), "none")) } }
                @for (name, value) in headers { dt { (foreign(name)) } dd { (payload(value.as_ref(), "null")) } }
                @if record.headers_left_out > 0 { dt { "…" } dd.note { (many(record.headers_left_out, "more header", "more headers")) } }
            }
            div.value { (payload(value.as_ref(), "null: the key is deleted")) }
            @if is_cut && !wanted.is_one() { a.note href=(link) { "Show all" } }
        }
    }
}

fn payload(payload: Option<&Payload>, without: &str) -> Markup {
    let Some(payload) = payload else { return html! { span.note { (without) } } };
    html! {
        @if let Some(text) = &payload.text { @if text.is_empty() { span.note { "empty" } } @else { pre.payload dir="ltr" { (inert(text)) } } }
        @if let Some(hex) = &payload.hex { pre.payload.hex { (spaced(hex)) } span.note { "as hex " } }
        @if let Some(format) = payload.written_in { span.note { (format) ", " } }
        @if let Some(id) = payload.schema_id { span.note { "schema " (id) " " } }
        @if let Some(problem) = &payload.problem { span.note { (inert(problem)) " " } }
        @if payload.is_cut { span.note { "the beginning of " (size(payload.bytes as u64)) } }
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
