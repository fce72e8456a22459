//! `/topics/T`

use axum::response::Response;
use maud::{Html, html};

use super::address::{Address, path};
use super::frame::Page;
use super::guarantees::{dedup_figures, holds_section};
use super::model::{self, InvalidRecord, Partition, Reader, Setting, Topic};
use super::parts::command::{command, shown};
use super::parts::figure::{count, figure, meaning, per_second, size};
use super::parts::missing::banner;
use super::parts::table::{Column, choose, paged, plain, table};
use super::parts::text::foreign;
use super::parts::time::time;
use super::topic_archive::archive_figure;
use super::topic_mirror::mirror_figure;
use super::topics::{remote_size, retention_figure, state, total};
use super::{Action, Asked};

/// The page refreshes itself, so it shows the newest records only where that is cheap.
const NEWEST_PARTITIONS_MAX: usize = 64;

const PARTITIONS: &[Column<Partition>] = &[
    Column {
        key: "partition",
        title: "Partition",
        is_number: false,
        order: |a, b| a.partition.cmp(&b.partition),
        cell: |row| html! { (row.partition) },
    },
    Column { key: "leader", title: "Leader", is_number: false, order: |a, b| a.leader.cmp(&b.leader), cell: leader },
    Column {
        key: "replicas",
        title: "In-sync replicas",
        is_number: false,
        order: |a, b| in_sync(a).cmp(&in_sync(b)),
        cell: replicas,
    },
    Column {
        key: "size",
        title: "Size",
        is_number: true,
        order: |a, b| a.log.map(|log| log.bytes).cmp(&b.log.map(|log| log.bytes)),
        cell: |row| html! { @if let Some(log) = row.log { (size(log.bytes)) (remote_size(log.tiered.map_or(0, |tiered| tiered.remote_bytes))) } @else { "–" } },
    },
    Column {
        key: "start",
        title: "Start offset",
        is_number: true,
        order: |a, b| start(a).cmp(&start(b)),
        cell: |row| offset(start(row)),
    },
    Column {
        key: "end",
        title: "End offset",
        is_number: true,
        order: |a, b| end(a).cmp(&end(b)),
        cell: |row| offset(end(row)),
    },
];

const READERS: &[Column<Reader>] = &[
    Column {
        key: "group",
        title: "Group",
        is_number: false,
        order: |a, b| a.group.cmp(&b.group),
        cell: |row| html! { a href=(path(&["groups", &row.group])) { (foreign(&row.group)) } },
    },
    Column {
        key: "partitions",
        title: "Partitions",
        is_number: true,
        order: |a, b| a.partitions.cmp(&b.partitions),
        cell: |row| html! { (row.partitions) },
    },
    Column {
        key: "lag",
        title: "Lag",
        is_number: true,
        order: |a, b| a.lag.cmp(&b.lag),
        cell: |row| html! { (super::groups::total_lag(row.lag, row.unknown_partitions)) },
    },
];

const INVALID_RECORDS: &[Column<InvalidRecord>] = &[
    Column { key: "at", title: "Time", is_number: false, order: |a, b| a.at.cmp(&b.at), cell: |row| time(row.at) },
    Column {
        key: "what",
        title: "Error",
        is_number: false,
        order: |a, b| a.message.cmp(&b.message),
        cell: |row| html! { code { (foreign(&row.path)) } " " (foreign(&row.message)) },
    },
    Column {
        key: "who",
        title: "Producer",
        is_number: false,
        order: |a, b| a.user.cmp(&b.user),
        cell: |row| html! { (foreign(&row.user)) ", " (foreign(&row.client_id)) },
    },
    Column {
        key: "became",
        title: "Result",
        is_number: false,
        order: |a, b| a.is_moved.cmp(&b.is_moved),
        cell: |row| html! { @if row.is_moved { "dead letter" } @else { "rejected" } },
    },
];

const SETTINGS: &[Column<Setting>] = &[
    Column {
        key: "key",
        title: "Key",
        is_number: false,
        order: |a, b| a.name.cmp(&b.name),
        cell: |row| html! { code title=(row.doc) { (row.name) } },
    },
    Column { key: "value", title: "Value", is_number: false, order: |a, b| a.value.cmp(&b.value), cell: setting },
    Column {
        key: "source",
        title: "Source",
        is_number: false,
        order: |a, b| a.source.cmp(b.source),
        cell: |row| html! { span.note.nowrap { (row.source) } },
    },
];

fn leader(row: &Partition) -> Html {
    html! { @if let Some(leader) = row.leader { (leader) } @else { span.state.outage { "offline" } } }
}

/// The ISR of an offline partition keeps its last member, which serves nothing.
fn in_sync(row: &Partition) -> usize {
    if row.leader.is_some() { row.in_sync.len() } else { 0 }
}

fn replicas(row: &Partition) -> Html {
    let ids = |are_in_sync: bool| {
        let ids = row.replicas.iter().filter(|id| row.in_sync.contains(id) == are_in_sync);
        ids.map(i32::to_string).collect::<Vec<_>>().join(", ")
    };
    let (inside, outside) = (ids(true), ids(false));
    let class = match row.in_sync.len() < row.replicas.len() {
        _ if row.is_under_min_isr || row.leader.is_none() => "outage",
        true => "warning",
        false => "well",
    };
    html! {
        span.state.(class) { (in_sync(row)) " of " (row.replicas.len()) @if row.is_under_min_isr { ", under min ISR" } }
        span.note {
            @if row.leader.is_some() { " (" (inside) ")" } @else if !inside.is_empty() { "; last in sync: " (inside) }
            @if !outside.is_empty() { "; out of sync: " (outside) }
        }
    }
}

fn start(row: &Partition) -> Option<i64> {
    row.log.map(|log| log.start)
}

fn end(row: &Partition) -> Option<i64> {
    row.log.map(|log| log.end)
}

fn offset(offset: Option<i64>) -> Html {
    html! { @if let Some(offset) = offset { (offset) } @else { "–" } }
}

fn setting(row: &Setting) -> Html {
    html! { @if let Some(value) = &row.value { @if value.is_empty() { span.note { "empty" } } @else { code { (foreign(value)) } @if let Some(meaning) = meaning(&row.name, value) { " " span.note { (meaning) } } } } @else { span.note { @if row.is_sensitive && row.is_set { "hidden" } @else { "none" } } } }
}

pub(super) fn answer(asked: &Asked, name: &str) -> Response {
    match asked.visit.console.topic(name) {
        Some(topic) => asked.show(&topic, |topic| page(asked, topic)),
        None => asked.missing("topic"),
    }
}

fn page(asked: &Asked, topic: &Topic) -> Page {
    let (address, clients, row) = (&asked.address, asked.visit.console.address(), &topic.row);
    let name = row.name.as_str();
    let history = Address::parse("/history", "").with(&[("topic", name)]);
    let rows = choose(address, PARTITIONS, topic.partition_list.clone(), None);
    let live = html! {
        p.trail { a href="/topics" { "Topics" } }
        h1 { (name) }
        p.actions {
            (asked.button(Action::ReadRecords(name), "Browse records"))
            @if row.read_only.is_none() { (asked.button(Action::Produce(name), "Produce a record")) }
            (asked.button(Action::AlterConfigs(name), "Configure"))
            @if row.read_only.is_none() { (asked.button(Action::AddPartitions(name), "Add partitions")) }
            (asked.button(Action::ChangeReplication(name), "Replication factor"))
            @if row.read_only.is_none() { (asked.button(Action::Purge(name), "Purge")) }
            (asked.button(Action::DeleteTopic(name), "Delete"))
        }
        (banner(&topic.missing))
        dl.figures {
            (figure("Records", &super::topics::records(row), &html! { "counted by offsets" }))
            (figure("Records in", &format!("{}/s", per_second(row.messages_in)), &html! { a href=(history) { "History" } }))
            (figure("Size", &total(row, size(row.bytes)), &html! { "per replica; replication factor\u{a0}" (row.replicas) }))
            @if row.remote_bytes > 0 {
                (figure("Remote size", &total(row, size(row.remote_bytes)), &html! { "in the object store" }))
            }
            (figure("Partitions", &count(row.partitions as u64), &state(row)))
            (retention_figure(row.retention, !topic.retention_holds.is_empty()))
            @if let Some(dedup) = &topic.dedup { (dedup_figures(dedup)) }
            @if topic.is_deletion_protected { (figure("Deletion", "Protected", &html! { "by hanzo.deletion.protection" })) }
            @if let Some(archive) = &topic.archive { (archive_figure(archive)) }
            @if let Some(mirror) = &topic.mirror { (mirror_figure(mirror)) }
        }
        @for (label, subject) in [("Key schema: ", &topic.key_subject), ("Value schema: ", &topic.value_subject)] {
            @if let Some(subject) = subject { p { (label) a href=(path(&["schemas", subject])) { (foreign(subject)) } } }
        }
        @if row.records > 0 && row.partitions <= NEWEST_PARTITIONS_MAX && topic.missing.is_empty() { (super::messages::newest(asked, name)) }
        h2 { "Consumer groups" }
        @if topic.readers.is_empty() {
            div.empty {
                p { "No group with a subscription or committed offsets was found. To consume in a group:" }
                (shown(&format!("{} --group my-service", command(&clients, "consume", Some(name)))))
            }
        } @else { (paged(address, ("Consumer groups", "groups_page"), READERS, &topic.readers)) }
        (holds_section(&topic.retention_holds))
        @if topic.invalid_records > 0 {
            h2 { "Invalid records" }
            p { (count(topic.invalid_records)) " failed schema validation since the brokers started; see also the " a href="/dead-letters" { "dead letters" } ". The latest:" }
            (plain("Invalid records", INVALID_RECORDS, &topic.last_invalid_records))
        }
        h2 { "Partitions" }
        (table(address, "Partitions", PARTITIONS, &rows))
    };
    Page { title: row.name.clone(), live, still: configuration(asked, &clients, topic) }
}

fn configuration(asked: &Asked, clients: &model::Address, topic: &Topic) -> Html {
    let name = topic.row.name.as_str();
    html! {
        (settings(&topic.configuration, "topic"))
        @if asked.may(Action::AlterConfigs(name)) {
            // No example value: pasted as it is, it could delete records.
            p { a href=(path(&["topics", name, "configuration"])) { "Change a key" } ", or list the keys with the CLI:" }
            (shown(&command(clients, "configs describe --topic", Some(name))))
        }
    }
}

/// The configuration of a topic or a broker. It is empty without DescribeConfigs on `resource`.
pub(super) fn settings(configuration: &[Setting], resource: &str) -> Html {
    let (set, others): (Vec<Setting>, Vec<Setting>) = configuration.iter().cloned().partition(|entry| entry.is_set);
    html! {
        h2 { "Configuration" }
        @if configuration.is_empty() { p.empty { "Showing it needs the DescribeConfigs permission on the " (resource) "." } }
        @else if set.is_empty() { p { "Every key has its default." } } @else { (plain("Overrides", SETTINGS, &set)) }
        @if !others.is_empty() { details {
            summary { (others.len()) " keys with their defaults" }
            (plain("Defaults", SETTINGS, &others))
        } }
    }
}
