//! `/cluster`

use maud::{Html, html};

use super::broker;
use super::frame::Page;
use super::model::{BrokerRow, Cluster, DirState, LogDir, QuorumMember};
use super::parts::figure::{count, size};
use super::parts::missing::banner;
use super::parts::table::{Column, plain};

const BROKERS: &[Column<BrokerRow>] = &[
    Column {
        key: "id",
        title: "Broker",
        is_number: false,
        order: |a, b| a.id.cmp(&b.id),
        cell: |row| broker::link(row.id, "Broker "),
    },
    Column { key: "state", title: "State", is_number: false, order: |a, b| a.is_up.cmp(&b.is_up), cell: broker::state },
    Column {
        key: "address",
        title: "Listeners",
        is_number: false,
        order: |a, b| a.listeners.cmp(&b.listeners),
        cell: |row| html! { @for (name, address) in &row.listeners { div { (address) " " span.note { (name) } } } },
    },
    Column {
        key: "rack",
        title: "Rack",
        is_number: false,
        order: |a, b| a.rack.cmp(&b.rack),
        cell: |row| html! { (row.rack.as_deref().unwrap_or("–")) },
    },
    Column {
        key: "leads",
        title: "Leaders",
        is_number: true,
        order: |a, b| a.leads.cmp(&b.leads),
        cell: |row| html! { (count(row.leads as u64)) },
    },
    Column {
        key: "replicas",
        title: "Replicas",
        is_number: true,
        order: |a, b| a.replicas.cmp(&b.replicas),
        cell: |row| html! { (count(row.replicas as u64)) },
    },
];

const MEMBERS: &[Column<QuorumMember>] = &[
    Column {
        key: "id",
        title: "Node",
        is_number: false,
        order: |a, b| a.id.cmp(&b.id),
        cell: |row| html! { (row.id) },
    },
    Column {
        key: "role",
        title: "Role",
        is_number: false,
        order: |a, b| a.votes.cmp(&b.votes),
        cell: |row| html! { @if row.votes { "voter" } @else { "observer" } },
    },
    Column {
        key: "lag",
        title: "Lag",
        is_number: true,
        order: |a, b| a.lag.cmp(&b.lag),
        cell: |row| html! { @if let Some(lag) = row.lag { (count(lag)) } @else { span.note { "unknown" } } },
    },
];

pub(super) const DIRS: &[Column<LogDir>] = &[
    Column {
        key: "broker",
        title: "Broker",
        is_number: false,
        order: |a, b| a.broker.cmp(&b.broker),
        cell: |row| broker::link(row.broker, ""),
    },
    Column {
        key: "path",
        title: "Directory",
        is_number: false,
        order: |a, b| a.path.cmp(&b.path),
        cell: |row| html! { code { (row.path) } },
    },
    Column { key: "state", title: "State", is_number: false, order: |a, b| a.path.cmp(&b.path), cell: dir_state },
    Column {
        key: "partitions",
        title: "Partitions",
        is_number: true,
        order: |a, b| a.partitions.cmp(&b.partitions),
        cell: |row| html! { (count(row.partitions as u64)) },
    },
    Column {
        key: "used",
        title: "Log size",
        is_number: true,
        order: |a, b| a.used_bytes.cmp(&b.used_bytes),
        cell: |row| html! { (size(row.used_bytes)) },
    },
    Column { key: "free", title: "Free", is_number: true, order: |a, b| a.free_bytes.cmp(&b.free_bytes), cell: free },
];

fn dir_state(row: &LogDir) -> Html {
    let (class, word) = match row.state {
        DirState::Online => ("well", "online"),
        DirState::Full => ("outage", "full"),
        DirState::Offline => ("outage", "failed"),
    };
    html! { span.state.(class) { (word) } }
}

fn free(row: &LogDir) -> Html {
    html! { @if row.total_bytes == 0 { "–" } @else { (size(row.free_bytes)) " " span.note { "of " (size(row.total_bytes)) } } }
}

pub(crate) fn page(cluster: &Cluster) -> Page {
    let quorum = &cluster.quorum;
    let live = html! {
        h1 { "Cluster" }
        p.note { "Cluster " code { (cluster.cluster_id) } ", served by broker " (cluster.node_id) }
        (banner(&cluster.missing))
        h2 { "Brokers" }
        (plain("Brokers", BROKERS, &cluster.brokers))
        p { a href=(super::reassignments::PATH) { "Reassignments in progress" } }
        p { a href=(super::backups::PATH) { "Backups, and changes that can be undone" } }
        p { a href=(super::checklist::PATH) { "Production checklist" } }
        h2 { "Metadata quorum" }
        p {
            @if let Some(leader) = quorum.leader { "Active controller " (leader) } @else { span.state.outage { "No active controller" } }
            ", epoch " (quorum.epoch) ", high watermark " (quorum.high_watermark) "."
        }
        (plain("Metadata quorum", MEMBERS, &quorum.members))
        h2 { "Log directories" }
        (plain("Log directories", DIRS, &cluster.log_dirs))
    };
    Page { title: "Cluster".to_owned(), live, still: Html::default() }
}
