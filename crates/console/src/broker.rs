//! `/cluster/brokers/N`

use axum::response::Response;
use maud::{Html, html};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::address::path;
use super::frame::Page;
use super::model::{BrokerRow, LogDir, Setting};
use super::parts::figure::{count, figure, size};
use super::parts::missing::{Missing, banner};
use super::parts::table::{Column, Rows, choose, plain, table};
use super::parts::text::inert;
use super::parts::time::time;
use super::{Action, Asked, PastOf, cluster, history, problems, topic, topics};

/// One broker.
#[derive(Debug, JsonSchema, Serialize)]
pub struct BrokerDetails {
    /// As in the cluster's list.
    #[serde(flatten)]
    pub row: BrokerRow,
    /// Its release; none if it did not report.
    pub version: Option<String>,
    /// When it started (milliseconds since 1970).
    pub started: Option<i64>,
    /// Its notes, as in `cluster status`.
    pub notes: Vec<String>,
    /// Its log directories.
    pub log_dirs: Vec<LogDir>,
    /// Empty without DescribeConfigs on the cluster.
    pub configuration: Vec<Setting>,
    /// What this result lacks; empty if it is complete.
    pub missing: Vec<Missing>,
}

/// A broker's replica of a partition.
#[derive(Debug, JsonSchema, Serialize)]
pub struct BrokerPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The partition's leader; none if it is offline.
    pub leader: Option<i32>,
    /// The replica's state in the metadata.
    pub state: ReplicaState,
    /// None if the broker did not report it.
    pub log: Option<ReplicaLog>,
}

/// The state of a replica, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, JsonSchema, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    /// Its broker is fenced, or its log directory has failed.
    Offline,
    /// A follower outside the ISR.
    OutOfSync,
    /// A follower in the ISR.
    InSync,
    /// The leader.
    Leader,
}

/// A replica on its disk.
#[derive(Clone, Debug, JsonSchema, Serialize, Deserialize)]
pub struct ReplicaLog {
    /// Its size.
    pub bytes: u64,
    /// Its log end offset.
    pub end: i64,
    /// The log directory that holds it.
    pub log_dir: String,
}

/// A broker with one page of its partitions.
#[derive(Debug, JsonSchema, Serialize)]
pub(super) struct BrokerPage {
    #[serde(flatten)]
    details: BrokerDetails,
    /// Of the topics that the user may describe.
    partitions: Rows<BrokerPartition>,
}

/// The last is shown only for a broker with several log directories.
const PARTITIONS: &[Column<BrokerPartition>] = &[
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
        is_number: true,
        order: |a, b| a.partition.cmp(&b.partition),
        cell: |row| html! { (row.partition) },
    },
    Column {
        key: "state",
        title: "Replica",
        is_number: false,
        order: |a, b| a.state.cmp(&b.state),
        cell: replica_state,
    },
    Column {
        key: "leader",
        title: "Leader",
        is_number: false,
        order: |a, b| a.leader.cmp(&b.leader),
        cell: |row| html! { @if let Some(leader) = row.leader { (link(leader, "")) } @else { span.state.outage { "none" } } },
    },
    Column {
        key: "size",
        title: "Size",
        is_number: true,
        order: |a, b| a.log.as_ref().map(|log| log.bytes).cmp(&b.log.as_ref().map(|log| log.bytes)),
        cell: |row| html! { @if let Some(log) = &row.log { (size(log.bytes)) } @else { "–" } },
    },
    Column {
        key: "end",
        title: "Log end offset",
        is_number: true,
        order: |a, b| a.log.as_ref().map(|log| log.end).cmp(&b.log.as_ref().map(|log| log.end)),
        cell: |row| html! { @if let Some(log) = &row.log { (log.end) } @else { "–" } },
    },
    Column {
        key: "directory",
        title: "Directory",
        is_number: false,
        order: |a, b| a.log.as_ref().map(|log| &log.log_dir).cmp(&b.log.as_ref().map(|log| &log.log_dir)),
        cell: |row| html! { @if let Some(log) = &row.log { code { (log.log_dir) } } @else { "–" } },
    },
];

pub(super) fn answer(asked: &Asked, id: &str) -> Response {
    let Some((details, mut partitions)) = id.parse().ok().and_then(|id| asked.visit.console.broker(id)) else {
        return asked.missing("broker");
    };
    partitions.sort_by_key(|row| (row.leader.is_some(), topics::is_listed_last(&row.topic)));
    let partitions = choose(&asked.address, PARTITIONS, partitions, Some(|row| &row.topic));
    asked.show(&BrokerPage { details, partitions }, |broker| page(asked, broker))
}

/// A link to a broker's page: `label` and the id.
pub(super) fn link(id: i32, label: &str) -> Html {
    html! { a.nowrap href={ "/cluster/brokers/" (id) } { (label) (id) } }
}

pub(super) fn state(row: &BrokerRow) -> Html {
    html! { @if row.is_up { span.state.well { "up" } } @else { span.state.outage { @if row.is_fenced { "fenced" } @else { "unreachable" } } } }
}

fn page(asked: &Asked, BrokerPage { details, partitions }: &BrokerPage) -> Page {
    let (row, has_reported) = (&details.row, details.missing.is_empty());
    let title = format!("Broker {}", row.id);
    let columns = &PARTITIONS[..PARTITIONS.len() - usize::from(details.log_dirs.len() < 2)];
    let live = html! {
        p.trail { a href="/cluster" { "Cluster" } }
        h1 { (title) }
        p {
            (state(row))
            @if let Some(rack) = &row.rack { " · rack " (rack) }
            @for (name, address) in &row.listeners { " · " span.address { (address) " " span.note { (name) } } }
        }
        p.actions { (asked.button(Action::Drain(&row.id.to_string()), "Drain")) }
        (banner(&details.missing))
        (figures(details))
        @for note in &details.notes { p.note { (inert(&problems::sentence(note))) } }
        @if !details.log_dirs.is_empty() {
            h2 { "Log directories" }
            (plain("Log directories", &cluster::DIRS[1..], &details.log_dirs))
        }
        @if has_reported { (history::of_brokers(asked, PastOf::Broker(row.id))) }
        h2 { "Partitions" }
        @if partitions.total == 0 { p.empty { "It has no replica of a topic that you may describe." } }
        @else { (table(&asked.address, "Partitions", columns, partitions)) }
    };
    Page { title, live, still: html! { @if has_reported { (topic::settings(&details.configuration, "cluster")) } } }
}

fn figures(details: &BrokerDetails) -> Html {
    let used = details.log_dirs.iter().map(|dir| dir.used_bytes).sum();
    html! {
        dl.figures {
            (figure("Leaders", &count(details.row.leads as u64), &html! { "partitions that it leads" }))
            (figure("Replicas", &count(details.row.replicas as u64), &html! { "including internal topics" }))
            @if !details.log_dirs.is_empty() { (figure("Log size", &size(used), &html! { "on its disks" })) }
            @if let (Some(version), Some(started)) = (&details.version, details.started) {
                (figure("Version", version, &html! { "started " (time(started)) }))
            }
        }
    }
}

fn replica_state(row: &BrokerPartition) -> Html {
    let (class, word) = match row.state {
        ReplicaState::Offline => ("outage", "offline"),
        ReplicaState::OutOfSync => ("warning", "out of sync"),
        ReplicaState::InSync => ("well", "in sync"),
        ReplicaState::Leader => ("well", "leader"),
    };
    html! { span.state.(class) { (word) } }
}
