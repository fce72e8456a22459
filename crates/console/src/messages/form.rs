//! The search form, with each error beside its field.

use maud::{Html, html};

use super::query::LIMIT;
use crate::address::Address;
use crate::parts::text::inert;
use crate::record::{MessageQuery, Messages, Order};

/// With more partitions the list becomes a text field.
const LISTED_PARTITIONS_MAX: usize = 200;
const LIMITS: &[usize] = &[10, 50, 200, 500];

pub(super) fn form(address: &Address, query: &MessageQuery, found: &Messages) -> Html {
    let search = &query.search;
    let is_asked = !search.is_empty()
        || query.partition.is_some()
        || query.from.is_some()
        || query.cursor.is_some()
        || query.reads_uncommitted;
    let wheres = if search.wheres.is_empty() { &[String::new()][..] } else { &search.wheres };
    let chosen = address.number("limit").filter(|limit| LIMITS.contains(limit)).unwrap_or(LIMIT);
    let clean =
        address.with(&address.others(&["as", "columns", "order"]).map(|(name, _)| (name, "")).collect::<Vec<_>>());
    html! {
        form.search role="search" aria-label="Search these messages" {
            @if let Some(view) = address.text("as") { input type="hidden" name="as" value=(view); }
            div.conditions {
                @for filter in wheres { (text(found, "where", "JSON filter", filter, "data.model == 'zen-7b'")) }
                (text(found, "text", "Value contains", &search.text, "exact text"))
                (text(found, "key", "Key", &search.key, "whole key"))
                (text(found, "header", "Header", &search.header, "name or name=value"))
                (text(found, "since", "Since", &search.since, "15m, 2026-03-01"))
                (text(found, "before", "Before", &search.before, "2h, 2026-03-02"))
                @if !search.until.is_empty() { (text(found, "until", "Until", &search.until, "")) }
                (text(found, "columns", "Columns", address.text("columns").unwrap_or_default(), "data.model, team_id"))
                (partition(address, query, found))
                (text(found, "from", "From offset", address.text("from").unwrap_or_default(), "any"))
                (field(found, "order", "Order", &html! {
                    select name="order" { option value="" { "Newest first" } option value="oldest" selected[query.order == Order::OldestFirst] { "Oldest first" } }
                }))
                (field(found, "uncommitted", "Transactions", &html! {
                    select name="uncommitted" { option value="" { "Committed" } option value="true" selected[query.reads_uncommitted] { "Also aborted, open" } }
                }))
                (field(found, "limit", "Rows", &html! {
                    select name="limit" { @for limit in LIMITS { option value=(limit) selected[*limit == chosen] { (limit) } } }
                }))
                div.buttons {
                    button type="submit" { "Search" }
                    @if is_asked { a href=(clean) { "Clear" } }
                }
            }
            @for fault in found.faults.iter().filter(|fault| matches!(fault.field, "cursor" | "after" | "file" | "partial" | "scan_to_end")) {
                p.fault role="alert" { (inert(&fault.reason)) }
            }
        }
    }
}

fn partition(address: &Address, query: &MessageQuery, found: &Messages) -> Html {
    let typed = address.text("partition").unwrap_or_default();
    let is_listed = query.partition.is_some_and(|partition| found.partitions.contains(&partition));
    if found.partitions.len() > LISTED_PARTITIONS_MAX || !(typed.is_empty() || is_listed) {
        return text(found, "partition", "Partition", typed, "all");
    }
    let select = html! {
        select name="partition" {
            option value="" selected[query.partition.is_none()] { "all" }
            @for partition in &found.partitions {
                option value=(partition) selected[query.partition == Some(*partition)] { (partition) }
            }
        }
    };
    field(found, "partition", "Partition", &select)
}

fn text(found: &Messages, name: &'static str, label: &str, value: &str, example: &str) -> Html {
    let is_wrong = found.faults.iter().any(|fault| fault.field == name);
    let keyboard = matches!(name, "partition" | "from").then_some("numeric");
    let is_time = matches!(name, "since" | "before" | "until").then_some("");
    let input = html! {
        input type="text" data-zone=[is_time] inputmode=[keyboard] name=(name) value=(value) placeholder=(example) aria-invalid=[is_wrong.then_some("true")] aria-describedby=(format!("fault-{name}")) autocomplete="off" autocapitalize="off" spellcheck="false";
    };
    field(found, name, label, &input)
}

/// A field with its label above it and its errors below.
fn field(found: &Messages, name: &'static str, label: &str, input: &Html) -> Html {
    html! {
        div.field data-field=(name) {
            label { span { (label) } (input) }
            @for fault in found.faults.iter().filter(|fault| fault.field == name) {
                p.fault id=(format!("fault-{name}")) role="alert" { (inert(&fault.reason)) }
            }
        }
    }
}
