//! `/groups` and `/groups/G`

use std::cmp::Ordering;

use maud::{Markup, html};

use super::address::{Address, path};
use super::course::Course;
use super::frame::Page;
use super::model::{self, Group, GroupRow, Member, Position};
use super::parts::command::{command, shown};
use super::parts::figure::{count, duration, figure, many};
use super::parts::table::{Column, Rows, choose, plain, table};
use super::parts::text::foreign;

/// Open transactions that a group's page names.
const TRANSACTIONS_MAX: usize = 5;

const COLUMNS: &[Column<GroupRow>] = &[
    Column {
        key: "group",
        title: "Group",
        is_number: false,
        order: |a, b| a.group.cmp(&b.group),
        cell: |row| html! { a href=(path(&["groups", &row.group])) { (foreign(&row.group)) } },
    },
    Column {
        key: "type",
        title: "Type",
        is_number: false,
        order: |a, b| a.group_type.cmp(&b.group_type),
        cell: |row| html! { (row.group_type) },
    },
    Column {
        key: "state",
        title: "State",
        is_number: false,
        order: |a, b| a.state.cmp(&b.state),
        cell: |row| state(&row.state),
    },
    Column {
        key: "lag",
        title: "Lag",
        is_number: true,
        order: |a, b| a.lag.cmp(&b.lag),
        cell: |row| html! { (total_lag(row.lag, row.unknown_partitions)) },
    },
    Column {
        key: "behind",
        title: "Behind",
        is_number: true,
        order: |a, b| order(a.age_seconds, b.age_seconds),
        cell: |row| html! { (age(row.lag, row.age_seconds)) @if let course @ (Course::CatchesUp(_) | Course::FallsBehind(_)) = Course::of(row) { div.note.course { (course.text()) } } },
    },
    Column {
        key: "lost",
        title: "Lost",
        is_number: true,
        order: |a, b| a.lost.cmp(&b.lost),
        cell: |row| lost(row.lost),
    },
    Column {
        key: "topics",
        title: "Topics",
        is_number: true,
        order: |a, b| a.topics.cmp(&b.topics),
        cell: |row| html! { (row.topics) },
    },
];

const POSITIONS: &[Column<Position>] = &[
    Column {
        key: "topic",
        title: "Topic",
        is_number: false,
        order: |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)),
        cell: |row| html! { a href=(path(&["topics", &row.topic])) { (row.topic) } },
    },
    Column {
        key: "partition",
        title: "Partition",
        is_number: true,
        order: |a, b| a.partition.cmp(&b.partition),
        cell: |row| html! { (row.partition) },
    },
    Column { key: "lag", title: "Lag", is_number: true, order: |a, b| a.lag.cmp(&b.lag), cell: lag },
    Column {
        key: "behind",
        title: "Behind",
        is_number: true,
        order: |a, b| order(a.age_seconds, b.age_seconds),
        cell: |row| age(row.lag.unwrap_or(0), row.age_seconds),
    },
    Column {
        key: "kept",
        title: "Deleted in",
        is_number: true,
        order: |a, b| order(a.kept_seconds, b.kept_seconds),
        cell: |row| kept(row.kept_seconds),
    },
    Column {
        key: "committed",
        title: "Committed",
        is_number: true,
        order: |a, b| a.committed.cmp(&b.committed),
        cell: committed,
    },
    Column {
        key: "end",
        title: "End",
        is_number: true,
        order: |a, b| a.end.cmp(&b.end),
        cell: |row| html! { @if let Some(end) = row.end { (end) } @else { "–" } },
    },
    Column {
        key: "lost",
        title: "Lost",
        is_number: true,
        order: |a, b| a.lost.cmp(&b.lost),
        cell: |row| row.lost.map_or_else(|| html! { "unknown" }, lost),
    },
];

const MEMBERS: &[Column<Member>] = &[
    Column {
        key: "client",
        title: "Client",
        is_number: false,
        order: |a, b| a.client_id.cmp(&b.client_id),
        cell: client,
    },
    Column {
        key: "host",
        title: "Host",
        is_number: false,
        order: |a, b| a.host.cmp(&b.host),
        cell: |row| foreign(&row.host),
    },
    Column { key: "reads", title: "Reads", is_number: false, order: |a, b| a.id.cmp(&b.id), cell: reads },
];

/// What each state means, for those who meet it the first time.
fn state(state: &str) -> Markup {
    let (class, meaning) = match state {
        "Stable" => ("well", "members read"),
        "Empty" => ("note", "nobody reads"),
        "PreparingRebalance" | "CompletingRebalance" => ("warning", "members share partitions anew"),
        "Assigning" => ("warning", "the coordinator has yet to compute a new assignment"),
        "Reconciling" => ("warning", "members are moving to the new assignment"),
        _ => ("note", ""),
    };
    html! { span.state.(class) title=(meaning) { (state) } }
}

fn order(a: Option<f64>, b: Option<f64>) -> Ordering {
    a.unwrap_or(-1.0).total_cmp(&b.unwrap_or(-1.0))
}

/// How old the oldest record is that is not read.
fn age(lag: u64, seconds: Option<f64>) -> Markup {
    html! { @match seconds { _ if lag == 0 => "–", Some(seconds) => (duration(seconds)), None => span.note { "not known" } } }
}

/// How long retention leaves it.
fn kept(seconds: Option<f64>) -> Markup {
    html! {
        @match seconds {
            Some(seconds) if seconds <= 0.0 => span.state.warning { "any minute" },
            Some(seconds) => (duration(seconds)),
            None => "–",
        }
    }
}

fn lost(lost: u64) -> Markup {
    html! { @if lost > 0 { span.state.warning { (count(lost)) } } @else { "0" } }
}

/// To the first record that is not read.
fn committed(row: &Position) -> Markup {
    let Some(committed) = row.committed else { return html! { span.note { "nothing yet" } } };
    let query = format!("?partition={}&from={committed}&limit=1", row.partition);
    html! {
        @if row.lag.is_some_and(|lag| lag > 0) { a href=(path(&["topics", &row.topic, "messages"]) + &query) title="The first record that is not read" { (committed) } }
        @else { (committed) }
    }
}

fn lag(row: &Position) -> Markup {
    html! { @if row.committed.is_none() { "–" } @else if let Some(lag) = row.lag { (count(lag)) } @else { "unknown" } }
}

/// A sum of lags, which says so if partitions are missing from it.
pub(super) fn total_lag(lag: u64, unknown_partitions: usize) -> String {
    match (lag, unknown_partitions) {
        (_, 0) => count(lag),
        (0, _) => "unknown".to_owned(),
        _ => format!("at least {}", count(lag)),
    }
}

fn client(row: &Member) -> Markup {
    html! { span title=(row.id) { (foreign(&row.client_id)) } @if let Some(instance) = &row.instance_id { " " span.note { (foreign(instance)) } } }
}

fn reads(row: &Member) -> Markup {
    html! {
        (assignment(&row.assignment))
        @if let Some(target) = row.target_assignment.as_ref().filter(|target| **target != row.assignment) {
            div.note { "Target assignment: " (assignment(target)) }
        }
    }
}

fn assignment(topics: &[(String, Vec<i32>)]) -> Markup {
    html! {
        @if topics.is_empty() { span.note { "nothing" } }
        @for (topic, partitions) in topics {
            @let numbers = partitions.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
            div { (foreign(topic)) ": " (numbers) }
        }
    }
}

pub(crate) fn rows(address: &Address, groups: Vec<GroupRow>) -> Rows<GroupRow> {
    choose(address, COLUMNS, groups, Some(|group| &group.group))
}

pub(crate) fn page(address: &Address, clients: &model::Address, rows: &Rows<GroupRow>) -> Page {
    let live = html! {
        h1 { "Groups" }
        @if rows.total == 0 {
            section.empty {
                p { "No group reads yet. A consumer with a group id makes one:" }
                (shown(&format!("{} --group my-service --from-beginning", command(clients, "consume", Some("orders")))))
            }
        } @else { (table(address, "Groups", COLUMNS, rows)) }
        p.note { "Lag is the number of records that a group has not read, behind is the age of the oldest of them; lost are those that were deleted before. Groups of other brokers are on their own pages." }
    };
    Page { title: "Groups".to_owned(), live, still: Markup::default() }
}

/// `history` is the plot of its lag.
pub(crate) fn one(address: &Address, clients: &model::Address, group: &Group, history: &Markup) -> Page {
    let row = &group.row;
    let positions = choose(address, POSITIONS, group.positions.clone(), Some(|position| &position.topic));
    let live = html! {
        p.trail { a href="/groups" { "Groups" } }
        h1 { (foreign(&row.group)) }
        @if group.may_reset || group.may_delete {
            p.actions {
                @if group.may_reset { a.button.change href=(path(&["groups", &row.group, "offsets"])) { "Reset offsets" } }
                @if group.may_delete { a.button.change href=(path(&["groups", &row.group, "delete"])) { "Delete" } }
            }
        }
        dl.figures {
            (figure("Lag", &total_lag(row.lag, row.unknown_partitions), &html! { "records to read" }))
            @if row.lag > 0 { (figure("Behind", &row.age_seconds.map_or_else(|| "–".to_owned(), duration), &html! { "the age of the oldest" })) }
            (figure("Members", &count(group.members.len() as u64), &state(&row.state)))
            (figure("Reads", &many(row.topics, "topic", "topics"), &html! { @if !group.assignor.is_empty() { "shared by " (foreign(&group.assignor)) } }))
            @if row.lost > 0 { (figure("Lost", &count(row.lost), &html! { "deleted before they were read" })) }
        }
        p { "This group " (Course::of(row).text()) "." @if let Some(seconds) = row.kept_seconds { " " (until_lost(seconds)) } }
        @for row in group.positions.iter().filter(|row| row.open_transaction.is_some()).take(TRANSACTIONS_MAX) { (open_transaction(clients, row)) }
        (history)
        h2 { "Members" }
        @if group.members.is_empty() { p.empty { "Nobody reads for this group now. Its offsets are kept, and a consumer that comes back goes on from there." } }
        @else { (plain("Members", MEMBERS, &group.members)) }
        h2 { "How far it has come" }
        @if group.positions.is_empty() { p.empty { "It has committed nothing." } }
        @else { (table(address, "Topics", POSITIONS, &positions)) }
    };
    let still = html! {
        h2 { "Read again, or skip" }
        p { "Stop its consumers first. This shows what would change; " code { "--execute" } " does it:" }
        (shown(&format!("{} --all-topics --to-earliest", command(clients, "groups reset-offsets", Some(&row.group)))))
    };
    Page { title: row.group.clone(), live, still }
}

fn open_transaction(clients: &model::Address, row: &Position) -> Markup {
    let Some(open) = &row.open_transaction else { return Markup::default() };
    let (topic, partition, start) = (&row.topic, row.partition, open.start_offset);
    let abort = format!("cluster transactions abort --topic {topic} --partition {partition} --start-offset {start}");
    html! {
        p.warning role="status" {
            "A transaction of producer " (open.producer_id) " has been open for " (duration(open.age_seconds)) ". Consumers of "
            (topic) "-" (partition) " with read_committed stop at offset " (start) ". To abort it:"
        }
        (shown(&command(clients, &abort, None)))
    }
}

/// What becomes of the records that it does not read.
fn until_lost(seconds: f64) -> String {
    if seconds <= 0.0 {
        return "Retention may delete records that it has not read at any minute.".to_owned();
    }
    format!("Retention deletes the first records that it has not read in {}.", duration(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_shown_with_its_lag_and_members() {
        let row = GroupRow {
            group: "<b>".into(),
            group_type: "consumer".into(),
            state: "Stable".into(),
            topics: 1,
            lag: 1200,
            unknown_partitions: 0,
            lost: 3,
            age_seconds: Some(1380.0),
            kept_seconds: Some(9.0),
            growth: Some(2.0),
        };
        let member = Member {
            client_id: "c\u{202e}".into(),
            assignment: vec![("orders".into(), vec![0, 2])],
            target_assignment: Some(vec![("orders".into(), vec![2])]),
            ..Member::default()
        };
        let position = Position {
            topic: "orders".into(),
            committed: Some(5),
            end: Some(1205),
            lag: Some(1200),
            age_seconds: Some(1380.0),
            kept_seconds: Some(-5.0),
            open_transaction: Some(model::OpenTransaction { producer_id: 7, start_offset: 9, age_seconds: 60.0 }),
            ..Position::default()
        };
        let group = Group { row, members: vec![member], positions: vec![position], ..Group::default() };
        let page = one(&Address::parse("/groups/x", ""), &model::Address::default(), &group, &Markup::default())
            .live
            .into_string();
        assert!(page.contains("1,200") && page.contains("orders</bdi>: 0, 2") && page.contains("U+202E"), "{page}");
        assert!(
            page.contains("This group falls behind by 120 records a minute. Retention deletes the first"),
            "{page}"
        );
        assert!(page.contains("cluster transactions abort --topic orders --partition 0 --start-offset 9"), "{page}");
        assert!(page.contains("Target assignment: ") && page.contains("orders</bdi>: 2<"), "{page}");
        assert!(page.contains("23 min") && page.contains("any minute"), "{page}");
        assert!(!page.contains("<b>") && page.contains("from=5&amp;limit=1"), "{page}");
    }
}
