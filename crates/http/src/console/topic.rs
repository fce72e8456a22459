//! `/topics/T`

use maud::{Markup, html};

use super::address::{Address, path};
use super::frame::Page;
use super::model::{self, Misfit, Partition, Reader, Setting, Topic};
use super::parts::command::{command, shown};
use super::parts::figure::{count, figure, meaning, per_second, size};
use super::parts::table::{Column, Rows, choose, plain, table};
use super::parts::text::foreign;
use super::parts::time::time;
use super::topics::state;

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
        title: "In sync",
        is_number: false,
        order: |a, b| in_sync(a).cmp(&in_sync(b)),
        cell: replicas,
    },
    Column {
        key: "size",
        title: "Size",
        is_number: true,
        order: |a, b| a.log.map(|log| log.bytes).cmp(&b.log.map(|log| log.bytes)),
        cell: |row| html! { @if let Some(log) = row.log { (size(log.bytes)) } @else { "elsewhere" } },
    },
    Column {
        key: "start",
        title: "Start",
        is_number: true,
        order: |a, b| start(a).cmp(&start(b)),
        cell: |row| offset(start(row)),
    },
    Column {
        key: "end",
        title: "End",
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

const MISFITS: &[Column<Misfit>] = &[
    Column { key: "at", title: "When", is_number: false, order: |a, b| a.at.cmp(&b.at), cell: |row| time(row.at) },
    Column {
        key: "what",
        title: "What is wrong",
        is_number: false,
        order: |a, b| a.message.cmp(&b.message),
        cell: |row| html! { code { (foreign(&row.path)) } " " (foreign(&row.message)) },
    },
    Column {
        key: "who",
        title: "Sent by",
        is_number: false,
        order: |a, b| a.user.cmp(&b.user),
        cell: |row| html! { (foreign(&row.user)) ", " (foreign(&row.client_id)) },
    },
    Column {
        key: "became",
        title: "Became",
        is_number: false,
        order: |a, b| a.is_moved.cmp(&b.is_moved),
        cell: |row| html! { @if row.is_moved { "a dead letter" } @else { "refused" } },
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
        title: "Set",
        is_number: false,
        order: |a, b| a.source.cmp(b.source),
        cell: |row| html! { (row.source) },
    },
];

fn leader(row: &Partition) -> Markup {
    html! { @if let Some(leader) = row.leader { (leader) } @else { span.state.outage { "none" } } }
}

fn in_sync(row: &Partition) -> usize {
    row.in_sync.len()
}

fn replicas(row: &Partition) -> Markup {
    let ids: Vec<String> = row.replicas.iter().map(i32::to_string).collect();
    let is_whole = row.in_sync.len() >= row.replicas.len();
    html! { span.state.(if is_whole { "well" } else { "warning" }) { (in_sync(row)) " of " (row.replicas.len()) } " " span.note { "(" (ids.join(", ")) ")" } }
}

fn start(row: &Partition) -> Option<i64> {
    row.log.map(|log| log.start)
}

fn end(row: &Partition) -> Option<i64> {
    row.log.map(|log| log.end)
}

fn offset(offset: Option<i64>) -> Markup {
    html! { @if let Some(offset) = offset { (offset) } @else { "–" } }
}

fn setting(row: &Setting) -> Markup {
    html! { @if let Some(value) = &row.value { @if value.is_empty() { span.note { "empty" } } @else { code { (foreign(value)) } @if let Some(meaning) = meaning(&row.name, value) { " " span.note { (meaning) } } } } @else { span.note { "none" } } }
}

pub(crate) fn partitions(address: &Address, topic: &Topic) -> Rows<Partition> {
    choose(address, PARTITIONS, topic.partition_list.clone(), None)
}

pub(crate) fn page(address: &Address, clients: &model::Address, topic: &Topic) -> Page {
    let row = &topic.row;
    let messages = path(&["topics", &row.name, "messages"]);
    let history = Address::parse("/history", "").with(&[("topic", &row.name)]);
    let rows = partitions(address, topic);
    let live = html! {
        p.trail { a href="/topics" { "Topics" } }
        h1 { (row.name) }
        p.actions {
            a.button href=(messages) { "Read records" }
            a.button.change href=(path(&["topics", &row.name, "send"])) { "Send a record" }
            a.button.change href=(path(&["topics", &row.name, "configuration"])) { "Configure" }
            a.button.change href=(path(&["topics", &row.name, "partitions"])) { "Add partitions" }
            a.button.change href=(path(&["topics", &row.name, "delete"])) { "Delete" }
        }
        dl.figures {
            (figure("Records", &count(row.records), &Markup::default()))
            (figure("Records in", &format!("{}/s", per_second(row.messages_in)), &html! { a href=(history) { "the last hours" } }))
            (figure("Size", &size(row.bytes), &html! { "on this broker" }))
            (figure("Partitions", &count(row.partitions as u64), &state(row)))
        }
        h2 { "Who reads it" }
        @if topic.readers.is_empty() {
            div.empty {
                p { "No group has committed offsets here. To read as one:" }
                (shown(&format!("{} --group my-service", command(clients, "consume", Some(&row.name)))))
            }
        } @else { (plain("Groups that read it", READERS, &topic.readers)) }
        @if topic.misfits > 0 {
            h2 { "Records that did not fit their schema" }
            p { (count(topic.misfits)) " since the broker's start; what was moved away is with the " a href="/dead-letters" { "dead letters" } ". The last ones:" }
            (plain("Records that did not fit", MISFITS, &topic.last_misfits))
        }
        h2 { "Partitions" }
        (table(address, "Partitions", PARTITIONS, &rows))
    };
    Page { title: row.name.clone(), live, still: configuration(clients, topic) }
}

fn configuration(clients: &model::Address, topic: &Topic) -> Markup {
    let (set, others): (Vec<Setting>, Vec<Setting>) =
        topic.configuration.iter().cloned().partition(|entry| entry.is_set);
    html! {
        h2 { "Configuration" }
        @if topic.configuration.is_empty() { p.empty { "You may not see it. Whoever manages ACLs can allow you DescribeConfigs." } }
        @else if set.is_empty() { p { "Nothing is set: every key has its default." } } @else { (plain("What is set", SETTINGS, &set)) }
        @if !others.is_empty() { details {
            summary { (others.len()) " keys with their defaults" }
            (plain("Defaults", SETTINGS, &others))
        } }
        p { a href=(path(&["topics", &topic.row.name, "configuration"])) { "Change a key" } ", or type:" }
        (shown(&format!("{} --set retention.ms=7d", command(clients, "configs alter --topic", Some(&topic.row.name)))))
    }
}
