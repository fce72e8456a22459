//! `/cluster/reassignments`: the partitions that are moving, and how much of them is copied.

use axum::response::Response;
use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;
use stream_admin::text::list;

use super::address::path;
use super::frame::Page;
use super::parts::figure::{count, figure, size};
use super::parts::missing::{Missing, banner};
use super::parts::table::{Column, paged, plain};
use super::{Action, Asked};

pub(super) const PATH: &str = "/cluster/reassignments";
/// Rows on a preview page; its JSON has all.
const PREVIEW_ROWS_MAX: usize = 100;

/// The reassignments in progress.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct Reassignments {
    /// Of the topics that the user may describe.
    pub partitions: Vec<ReplicaMove>,
    /// How many partitions of other topics are moving.
    pub hidden_partitions: usize,
    /// Whether `cluster reassign` or the console has set a throttle that is not removed yet.
    pub is_throttled: bool,
    /// Brokers that are drained, or being drained.
    pub drained: Vec<DrainedBroker>,
    /// What this result lacks; empty if it is complete.
    pub missing: Vec<Missing>,
}

/// A broker in `hanzo.drained.brokers`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
pub struct DrainedBroker {
    /// Its id.
    pub broker: i32,
    /// How many replicas it still has.
    pub replicas: usize,
}

/// A partition that gets other replicas.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct ReplicaMove {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// Its replicas before.
    pub from: Vec<i32>,
    /// Its replicas afterwards, the preferred leader first.
    pub to: Vec<i32>,
    /// What its new replicas have to copy together; none if no current replica responded.
    pub total_bytes: Option<u64>,
    /// What they have copied.
    pub copied_bytes: u64,
}

/// What a reassignment does to one broker. It counts only the topics that the user may describe.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
pub struct BrokerLoadChange {
    /// Its id.
    pub broker: i32,
    /// Its rack.
    pub rack: Option<String>,
    /// What it holds once the reassignments in progress have completed.
    pub before: BrokerLoad,
    /// What it holds after this one.
    pub after: BrokerLoad,
}

/// What a broker holds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
pub struct BrokerLoad {
    /// The number of its replicas.
    pub replicas: usize,
    /// The number of partitions whose preferred leader it is.
    pub leaders: usize,
    /// The size of its replicas on disk.
    pub size_bytes: u64,
}

const LOAD_COLUMNS: &[Column<BrokerLoadChange>] = &[
    Column {
        key: "broker",
        title: "Broker",
        is_number: false,
        order: |a, b| a.broker.cmp(&b.broker),
        cell: |row| html! { (row.broker) @if let Some(rack) = &row.rack { " " span.note { "rack " (rack) } } },
    },
    Column {
        key: "replicas",
        title: "Replicas",
        is_number: true,
        order: |a, b| a.after.replicas.cmp(&b.after.replicas),
        cell: |row| html! { (count(row.before.replicas as u64)) " to " (count(row.after.replicas as u64)) },
    },
    Column {
        key: "leaders",
        title: "Leaders",
        is_number: true,
        order: |a, b| a.after.leaders.cmp(&b.after.leaders),
        cell: |row| html! { (count(row.before.leaders as u64)) " to " (count(row.after.leaders as u64)) },
    },
    Column {
        key: "size",
        title: "Size",
        is_number: true,
        order: |a, b| a.after.size_bytes.cmp(&b.after.size_bytes),
        cell: |row| html! { (size(row.before.size_bytes)) " to " (size(row.after.size_bytes)) },
    },
];

const COLUMNS: &[Column<ReplicaMove>] = &[
    Column {
        key: "topic",
        title: "Topic",
        is_number: false,
        order: |a, b| a.topic.cmp(&b.topic),
        cell: |row| html! { a href=(path(&["topics", &row.topic])) { (row.topic) } },
    },
    Column {
        key: "partition",
        title: "Partition",
        is_number: false,
        order: |a, b| a.partition.cmp(&b.partition),
        cell: |row| html! { (row.partition) },
    },
    Column {
        key: "from",
        title: "Replicas",
        is_number: false,
        order: |a, b| a.from.cmp(&b.from),
        cell: |row| html! { (list(&row.from)) },
    },
    Column {
        key: "to",
        title: "Target replicas",
        is_number: false,
        order: |a, b| a.to.cmp(&b.to),
        cell: |row| html! { (list(&row.to)) },
    },
    Column {
        key: "total",
        title: "To copy",
        is_number: true,
        order: |a, b| a.total_bytes.cmp(&b.total_bytes),
        cell: total,
    },
    Column {
        key: "copied",
        title: "Copied",
        is_number: true,
        order: |a, b| a.copied_bytes.cmp(&b.copied_bytes),
        cell: copied,
    },
];

fn total(row: &ReplicaMove) -> Html {
    html! { @if let Some(total) = row.total_bytes { (size(total)) } @else { span.note { "unknown" } } }
}

fn copied(row: &ReplicaMove) -> Html {
    let total = row.total_bytes.filter(|total| *total > 0);
    html! { (size(row.copied_bytes)) @if let Some(total) = total { " " progress aria-label="Copied" value=(row.copied_bytes) max=(total) {} } }
}

/// The brokers of a preview.
pub(super) fn loads(brokers: &[BrokerLoadChange]) -> Html {
    plain("Brokers before and after", LOAD_COLUMNS, brokers)
}

/// The partitions of a preview.
pub(super) fn planned(moves: &[ReplicaMove]) -> Html {
    let (shown, others) = moves.split_at(moves.len().min(PREVIEW_ROWS_MAX));
    html! {
        (plain("Partitions", &COLUMNS[..COLUMNS.len() - 1], shown))
        @if !others.is_empty() { p.note { "And " (others.len()) " more." } }
    }
}

pub(super) fn answer(asked: &Asked) -> Response {
    asked.show(&asked.visit.console.reassignments(), |model| page(asked, model))
}

fn page(asked: &Asked, model: &Reassignments) -> Page {
    let moving = model.partitions.len() + model.hidden_partitions;
    let left = model.partitions.iter().map(|row| row.total_bytes.unwrap_or(0).saturating_sub(row.copied_bytes)).sum();
    let live = html! {
        p.trail { a href="/cluster" { "Cluster" } }
        h1 { "Reassignments" }
        (banner(&model.missing))
        @for DrainedBroker { broker, replicas } in &model.drained {
            p {
                a href={ "/cluster/brokers/" (broker) } { "Broker " (broker) }
                @if *replicas == 0 { " is drained: it has no replicas." } @else { " is not drained yet. Replicas left: " (replicas) "." }
            }
        }
        @if moving > 0 {
            p.actions { (asked.button(Action::Throttle, "Set the throttle")) (asked.button(Action::CancelReassignments, "Cancel reassignments")) }
            dl.figures {
                (figure("Partitions left", &count(moving as u64), &html! { @if model.hidden_partitions > 0 { (model.hidden_partitions) " of topics that you may not describe" } }))
                (figure("Left to copy", &size(left), &html! { @if model.is_throttled { "throttled" } }))
            }
            (paged(&asked.address, ("Partitions", "page"), COLUMNS, &model.partitions))
        } @else {
            p.empty { "No reassignment is in progress. Change the replication factor on a topic's page, or drain a broker on its page." }
            @if model.is_throttled {
                p.warning { "The throttle of an earlier reassignment is still set. It slows replicas that catch up after a failure." }
                p.actions { (asked.button(Action::CancelReassignments, "Remove the throttle")) }
            }
        }
    };
    Page { title: "Reassignments".to_owned(), live, still: Html::default() }
}
