//! `/topics`

use axum::response::Response;
use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::address::path;
use super::frame::Page;
use super::model::TopicRow;
use super::parts::command::{command, shown};
use super::parts::figure::{count, duration, figure, meaning, per_second, size};
use super::parts::missing::{Listing, banner};
use super::parts::table::{Column, table};
use super::{Action, Asked};

/// What limits a topic's records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, JsonSchema, Serialize)]
pub struct Retention {
    /// `retention.ms`; none if records are not deleted by age.
    pub ms: Option<u64>,
    /// `retention.bytes`, for each partition; none if records are not deleted by size.
    pub bytes: Option<u64>,
    /// Whether the topic is compacted.
    pub is_compacted: bool,
}

const COLUMNS: &[Column<TopicRow>] = &[
    Column {
        key: "name",
        title: "Topic",
        is_number: false,
        order: |a, b| (is_listed_last(&a.name), &a.name).cmp(&(is_listed_last(&b.name), &b.name)),
        cell: name,
    },
    Column { key: "state", title: "State", is_number: false, order: |a, b| severity(b).cmp(&severity(a)), cell: state },
    Column {
        key: "records",
        title: "Records",
        is_number: true,
        order: |a, b| a.records.cmp(&b.records),
        cell: |row| html! { (records(row)) },
    },
    Column {
        key: "in",
        title: "Records/s",
        is_number: true,
        order: |a, b| a.messages_in.total_cmp(&b.messages_in),
        cell: |row| html! { (per_second(row.messages_in)) },
    },
    Column {
        key: "size",
        title: "Size",
        is_number: true,
        order: |a, b| a.bytes.cmp(&b.bytes),
        cell: |row| html! { (total(row, size(row.bytes))) (remote_size(row.remote_bytes)) },
    },
    Column {
        key: "groups",
        title: "Groups",
        is_number: true,
        order: |a, b| a.groups.cmp(&b.groups),
        cell: |row| html! { (count(row.groups as u64)) },
    },
    Column { key: "lag", title: "Max lag", is_number: true, order: |a, b| a.lag.cmp(&b.lag), cell: lag },
    Column {
        key: "retention",
        title: "Retention",
        is_number: true,
        order: |a, b| retained(a).cmp(&retained(b)),
        cell: retention,
    },
    Column {
        key: "partitions",
        title: "Partitions",
        is_number: true,
        order: |a, b| a.partitions.cmp(&b.partitions),
        cell: |row| html! { (count(row.partitions as u64)) },
    },
    Column {
        key: "replicas",
        title: "Replicas",
        is_number: true,
        order: |a, b| a.replicas.cmp(&b.replicas),
        cell: |row| html! { (row.replicas) },
    },
];

/// By convention, the topics of brokers and tools begin with an underscore, like `_schemas`.
pub(super) fn is_listed_last(topic: &str) -> bool {
    topic.starts_with('_')
}

fn lag(row: &TopicRow) -> Html {
    html! { @if row.groups == 0 { "–" } @else { (super::groups::total_lag(row.lag, usize::from(row.is_lag_partial))) } }
}

fn retained(row: &TopicRow) -> Option<[u64; 2]> {
    row.retention.map(|retention| [retention.ms, retention.bytes].map(|limit| limit.unwrap_or(u64::MAX)))
}

fn retention(row: &TopicRow) -> Html {
    let Some(limits) = row.retention.map(limits) else {
        return html! { span title="Needs the DescribeConfigs permission" { "–" } };
    };
    html! { @if limits.is_empty() { "unlimited" } @else { (limits.join(", ")) } }
}

fn limits(Retention { ms, bytes, is_compacted }: Retention) -> Vec<String> {
    let limits =
        [is_compacted.then(|| "compacted".to_owned()), ms.map(age), bytes.map(|bytes| size(bytes) + "/partition")];
    limits.into_iter().flatten().collect()
}

fn age(ms: u64) -> String {
    meaning("retention.ms", &ms.to_string()).unwrap_or_else(|| duration(ms as f64 / 1000.0))
}

/// For a topic's page. `is_held` says that retention waits for groups.
pub(super) fn retention_figure(retention: Option<Retention>, is_held: bool) -> Html {
    let Some(Retention { ms, bytes, is_compacted }) = retention else {
        return figure("Retention", "–", &html! { "needs DescribeConfigs" });
    };
    let (value, note) = match (ms.map(age), bytes.map(size)) {
        (Some(age), Some(size)) => (age, format!("or {size} per partition")),
        (Some(age), None) => (age, "no size limit".to_owned()),
        (None, Some(size)) => (size, "per partition".to_owned()),
        (None, None) if is_compacted => {
            return figure("Retention", "Compacted", &html! { "the newest record of each key" });
        }
        (None, None) => return figure("Retention", "Unlimited", &Html::default()),
    };
    figure(
        "Retention",
        &value,
        &html! { (note) @if is_compacted { "; compacted" } @if is_held { "; waits for groups" } },
    )
}

fn severity(row: &TopicRow) -> [usize; 4] {
    [row.offline, row.under_min_isr, row.unknown_partitions, row.under_replicated]
}

fn name(row: &TopicRow) -> Html {
    html! { a href=(path(&["topics", &row.name])) { (row.name) } }
}

/// The worst state of the topic's partitions.
pub(crate) fn state(row: &TopicRow) -> Html {
    html! {
        @if row.offline > 0 { span.state.outage { (row.offline) " offline" } }
        @else if row.under_min_isr > 0 { span.state.outage { (row.under_min_isr) " under min ISR" } }
        @else if row.read_only.as_deref() == Some("failed") { span.state.outage { "mirror failed" } }
        @else if row.unknown_partitions > 0 { span.state.warning { (row.unknown_partitions) " unknown" } }
        @else if row.under_replicated > 0 { span.state.warning { (row.under_replicated) " under-replicated" } }
        @else if let Some(state) = &row.read_only { span.state.well { (state) } }
        @else { span.state.well { "healthy" } }
    }
}

/// A sum over the topic's partitions, which says so if some are missing from it.
pub(super) fn total(row: &TopicRow, sum: String) -> String {
    match row.unknown_partitions {
        0 => sum,
        unknown if unknown == row.partitions => "unknown".to_owned(),
        _ => format!("at least {sum}"),
    }
}

/// A topic's records are counted by offsets, and markers, aborted records and compaction leave offsets without one.
pub(super) fn records(row: &TopicRow) -> String {
    match (row.unknown_partitions, row.records) {
        (0, 0) => "0".to_owned(),
        (0, offsets) => format!("up to {}", count(offsets)),
        (_, offsets) => total(row, format!("{} offsets", count(offsets))),
    }
}

/// Follows a local size.
pub(super) fn remote_size(bytes: u64) -> Html {
    html! { @if bytes > 0 { " " span.note { "local, " (size(bytes)) " remote" } } }
}

pub(super) fn answer(asked: &Asked) -> Response {
    let (address, console) = (&asked.address, &asked.visit.console);
    let with_internal = address.text("internal").is_some();
    let mut topics = console.topics(with_internal);
    topics.rows.sort_by_key(|topic| is_listed_last(&topic.name));
    let listing = Listing::new(address, COLUMNS, topics, |topic| &topic.name);
    asked.show(&listing, |Listing { rows, missing }| {
        let live = html! {
            h1 { "Topics" }
            p.actions { (asked.button(Action::CreateTopic, "Create a topic")) }
            (banner(missing))
            (asked.actions().limited_view())
            @if rows.total == 0 && !asked.may(Action::SeeEverything) { p.empty { "There are no topics that you may see." } }
            @else if rows.total == 0 {
                section.empty {
                    p { "There are no topics yet. To create one with the CLI:" }
                    (shown(&command(&console.address(), "topics create orders --partitions 4", None)))
                }
            } @else { (table(address, "Topics", COLUMNS, rows)) }
            p.note {
                @if with_internal { a href=(address.with(&[("internal", ""), ("page", "")])) { "Hide internal topics" } }
                @else { a href=(address.with(&[("internal", "yes"), ("page", "")])) { "Show internal topics" } }
            }
        };
        Page { title: "Topics".to_owned(), live, still: Html::default() }
    })
}
