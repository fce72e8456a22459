//! `/groups` and `/groups/G`

use std::cmp::Ordering;
use std::collections::BTreeSet;

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};
use stream_admin::figure::duration_or_more;
use stream_admin::holds::GroupHold;
use stream_types::lag::{LagTrend, TotalLag};

use super::address::{Address, path};
use super::frame::Page;
use super::guarantees::holds_section;
use super::model::{self, Group, GroupRow, Member, Position};
use super::parts::command::{command, shown};
use super::parts::figure::{count, duration, figure, many};
use super::parts::missing::{Listing, banner};
use super::parts::table::{Column, choose, plain, table};
use super::parts::text::foreign;
use super::{Action, Actions, Asked, history, stuck};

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
        cell: |row| html! { (group_lag(row, 0)) },
    },
    Column {
        key: "behind",
        title: "Time lag",
        is_number: true,
        order: |a, b| order(a.age_seconds, b.age_seconds),
        cell: time_lag,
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

/// A position with its group, for the link that resets it.
struct OffsetRow {
    position: Position,
    group: String,
    /// Whether the user may read the topic, which a reset needs too.
    may_read: bool,
}

/// The last column is for users who may reset offsets.
const OFFSETS: &[Column<OffsetRow>] = &[
    Column {
        key: "topic",
        title: "Topic",
        is_number: false,
        order: |a, b| (&a.position.topic, a.position.partition).cmp(&(&b.position.topic, b.position.partition)),
        cell: |row| html! { a href=(path(&["topics", &row.position.topic])) { (row.position.topic) } },
    },
    Column {
        key: "partition",
        title: "Partition",
        is_number: true,
        order: |a, b| a.position.partition.cmp(&b.position.partition),
        cell: |row| html! { (row.position.partition) },
    },
    Column {
        key: "lag",
        title: "Lag",
        is_number: true,
        order: |a, b| a.position.lag.cmp(&b.position.lag),
        cell: |row| lag(&row.position),
    },
    Column {
        key: "behind",
        title: "Time lag",
        is_number: true,
        order: |a, b| order(a.position.age_seconds, b.position.age_seconds),
        cell: |row| age(row.position.lag.unwrap_or(0), row.position.age_seconds),
    },
    Column {
        key: "standstill",
        title: "Standstill",
        is_number: true,
        order: |a, b| order(a.position.standstill_seconds, b.position.standstill_seconds),
        cell: |row| standstill(&row.position),
    },
    Column {
        key: "kept",
        title: "Retention left",
        is_number: true,
        order: |a, b| order(a.position.kept_seconds, b.position.kept_seconds),
        cell: |row| kept(row.position.kept_seconds),
    },
    Column {
        key: "committed",
        title: "Committed",
        is_number: true,
        order: |a, b| a.position.committed.cmp(&b.position.committed),
        cell: committed,
    },
    Column {
        key: "end",
        title: "End offset",
        is_number: true,
        order: |a, b| a.position.end.cmp(&b.position.end),
        cell: |row| html! { @if let Some(end) = row.position.end { (end) } @else { "–" } },
    },
    Column {
        key: "lost",
        title: "Lost",
        is_number: true,
        order: |a, b| a.position.lost.cmp(&b.position.lost),
        cell: |row| row.position.lost.map_or_else(|| html! { "unknown" }, lost),
    },
    Column { key: "reset", title: "Action", is_number: false, order: |_, _| Ordering::Equal, cell: reset },
];

const MEMBERS: &[Column<Member>] = &[
    Column {
        key: "client",
        title: "Client id",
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
    Column { key: "reads", title: "Assignment", is_number: false, order: |a, b| a.id.cmp(&b.id), cell: reads },
];

/// What each state means, for those who meet it the first time.
fn state(state: &str) -> Html {
    let (class, meaning) = match state {
        "Stable" => ("well", "its members have their assignments"),
        "Empty" => ("note", "it has no members"),
        "PreparingRebalance" | "CompletingRebalance" => ("warning", "it is rebalancing"),
        "Assigning" => ("warning", "the coordinator has yet to compute a new assignment"),
        "Reconciling" => ("warning", "members are moving to the new assignment"),
        "NotReady" => ("warning", "its topics are missing or have the wrong partition counts"),
        _ => ("note", ""),
    };
    html! { span.state.(class) title=(meaning) { (state) } }
}

fn order(a: Option<f64>, b: Option<f64>) -> Ordering {
    a.unwrap_or(-1.0).total_cmp(&b.unwrap_or(-1.0))
}

/// How old the oldest record is that is not read.
fn age(lag: u64, seconds: Option<f64>) -> Html {
    html! { @match seconds { _ if lag == 0 => "–", Some(seconds) => (duration(seconds)), None => span.note { "unknown" } } }
}

/// With the trend, if that is worth a look.
fn time_lag(row: &GroupRow) -> Html {
    let has_trend = matches!(trend(row), LagTrend::CatchingUp(_) | LagTrend::FallingBehind(_));
    html! {
        (age(row.lag, row.age_seconds))
        @if row.stuck_partitions > 0 { div { span.state.warning { (trend_text(row)) } } }
        @else if has_trend || row.standstill_seconds.is_some() { div.note.course { (trend_text(row)) } }
    }
}

/// How long the committed offset has had its value.
fn standstill(position: &Position) -> Html {
    let Some(seconds) = position.standstill_seconds else { return html! { "–" } };
    let text = duration_or_more(seconds, position.is_standstill_lower_bound);
    html! { @if position.stuck.is_some() { span.state.warning { "stuck for " (text) } } @else { (text) } }
}

/// How long retention leaves it.
fn kept(seconds: Option<f64>) -> Html {
    html! {
        @match seconds {
            Some(seconds) if seconds <= 0.0 => span.state.warning { "any minute" },
            Some(seconds) => (duration(seconds)),
            None => "–",
        }
    }
}

fn lost(lost: u64) -> Html {
    html! { @if lost > 0 { span.state.warning { (count(lost)) } } @else { "0" } }
}

/// Links to the next record to consume.
fn committed(OffsetRow { position: row, may_read, .. }: &OffsetRow) -> Html {
    let Some(committed) = row.committed else { return html! { span.note { "none" } } };
    let query = format!("?partition={}&from={committed}&limit=1&uncommitted=true", row.partition);
    html! {
        @if *may_read && row.lag.is_some_and(|lag| lag > 0) { a href=(path(&["topics", &row.topic, "messages"]) + &query) title="The next record to consume" { (committed) } }
        @else { (committed) }
    }
}

fn reset(OffsetRow { position, group, may_read }: &OffsetRow) -> Html {
    let query = format!("?topic={}&partition={}", position.topic, position.partition);
    html! { @if *may_read { a href=(path(&["groups", group, "offsets"]) + &query) aria-label={ "Reset " (position.topic) "-" (position.partition) } { "Reset" } } }
}

fn lag(row: &Position) -> Html {
    html! { @if row.committed.is_none() { "–" } @else if let Some(lag) = row.lag { (count(lag)) } @else { "unknown" } }
}

/// A sum of lags, which says so if partitions are missing from it.
pub(super) fn total_lag(lag: u64, unknown_partitions: usize) -> String {
    TotalLag { known: lag, unknown_partitions }.text(count)
}

/// A group's lag, which leaves out `uncommitted` partitions that have records.
fn group_lag(row: &GroupRow, uncommitted: usize) -> String {
    total_lag(row.lag, row.unknown_partitions + uncommitted + usize::from(row.is_lag_unknown))
}

pub(super) fn trend(row: &GroupRow) -> LagTrend {
    TotalLag { known: row.lag, unknown_partitions: row.unknown_partitions }.trend(row.age_seconds, row.growth)
}

/// Continues "This group".
pub(super) fn trend_text(row: &GroupRow) -> String {
    if row.stuck_partitions > 0 {
        return format!("is stuck in {}", many(row.stuck_partitions, "partition", "partitions"));
    }
    let Some(seconds) = row.standstill_seconds else { return lag_trend_text(trend(row)) };

    // Without commits, no history is needed to know that the group does not catch up.
    let trend = match trend(row) {
        LagTrend::Unknown => LagTrend::Steady,
        trend => trend,
    };
    let standstill = duration_or_more(seconds, row.is_standstill_lower_bound);
    format!("{}: an offset has stood still for {standstill}", lag_trend_text(trend))
}

fn lag_trend_text(trend: LagTrend) -> String {
    match trend {
        LagTrend::CaughtUp => "is caught up".to_owned(),
        LagTrend::KeepingUp => "is keeping up".to_owned(),
        LagTrend::Unknown => "has no lag trend; that needs 30 seconds of history".to_owned(),
        LagTrend::Incomplete => "consumes partitions whose leader is unavailable".to_owned(),
        LagTrend::Steady => "is not catching up".to_owned(),
        LagTrend::CatchingUp(seconds) => format!("will catch up in {}", duration(seconds)),
        LagTrend::FallingBehind(growth) => {
            format!("is falling behind by {} records a minute", count((growth * 60.0).ceil() as u64))
        }
    }
}

fn client(row: &Member) -> Html {
    html! { span title=(row.id) { (foreign(&row.client_id)) } @if let Some(instance) = &row.instance_id { " " span.note { (foreign(instance)) } } }
}

fn reads(row: &Member) -> Html {
    html! {
        (assignment(&row.assignment))
        @if let Some(tasks) = &row.tasks {
            @if !tasks.active.is_empty() { div.note { "Active tasks: " (foreign(&tasks.active.join(", "))) } }
            @if !tasks.standby.is_empty() { div.note { "Standby tasks: " (foreign(&tasks.standby.join(", "))) } }
            div.note { "Process " (foreign(&tasks.process_id)) }
        }
        @if let Some(target) = row.target_assignment.as_ref().filter(|target| **target != row.assignment) {
            div.note { "Target assignment: " (assignment(target)) }
        }
    }
}

fn assignment(topics: &[(String, Vec<i32>)]) -> Html {
    html! {
        @if topics.is_empty() { span.note { "none" } }
        @for (topic, partitions) in topics {
            @let numbers = partitions.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
            div { (foreign(topic)) ": " (numbers) }
        }
    }
}

pub(super) fn answer(asked: &Asked) -> Response {
    let (address, console) = (&asked.address, &asked.visit.console);
    asked.show(&Listing::new(address, COLUMNS, console.groups(), |group| &group.group), |Listing { rows, missing }| {
        let live = html! {
            h1 { "Consumer groups" }
            (banner(missing))
            (asked.actions().limited_view())
            @if rows.total > 0 { (table(address, "Groups", COLUMNS, rows)) }
            @else if missing.is_empty() && !asked.may(Action::SeeEverything) { p.empty { "There are no groups that you may see." } }
            @else if missing.is_empty() {
                section.empty {
                    p { "There are no consumer groups yet. A consumer with a group id creates one:" }
                    (shown(&format!("{} --group my-service --from-beginning", command(&console.address(), "consume", Some("orders")))))
                }
            }
            p.note { "Lag counts the offsets that a group has not committed, and time lag is the age of the oldest record there. Lost records were deleted before the group consumed them." }
        };
        Page { title: "Groups".to_owned(), live, still: Html::default() }
    })
}

pub(super) fn one(asked: &Asked, id: &str) -> Response {
    let console = &asked.visit.console;
    match console.group(id) {
        Ok(Some(group)) => asked.show(&group, |group| {
            page(&asked.address, &console.address(), group, asked.actions(), &history::group(asked, id))
        }),
        Ok(None) => not_found(asked, &console.group_holds(id)),
        Err(why) => asked.told(StatusCode::SERVICE_UNAVAILABLE, &why),
    }
}

fn not_found(asked: &Asked, holds: &[GroupHold]) -> Response {
    if holds.is_empty() {
        return asked.missing("group");
    }
    let holds: Vec<String> = holds.iter().map(GroupHold::text).collect();
    asked.told(
        StatusCode::NOT_FOUND,
        &format!("There is no such group, but retention waits for it: {}.", holds.join("; ")),
    )
}

/// Continues "This group". A group that holds expired records is not keeping up, however young they are.
fn progress_text(group: &Group) -> String {
    let holds_records = group.retention_holds.iter().any(|hold| hold.held_records > 0);
    match trend(&group.row) {
        LagTrend::CaughtUp if !holds_records && group.row.topics == 0 => {
            "has no committed offsets to measure its lag from".to_owned()
        }
        _ if !holds_records && group.uncommitted_partitions > 0 => {
            let unknown = many(group.uncommitted_partitions, "partition", "partitions");
            let others = if group.row.lag == 0 && group.row.unknown_partitions == 0 {
                "has no lag".to_owned()
            } else {
                trend_text(&group.row)
            };
            format!(
                "has no committed offset in {unknown} of its topics, so its lag there is unknown. In the others it {others}"
            )
        }
        _ if !holds_records => trend_text(&group.row),
        LagTrend::CaughtUp | LagTrend::KeepingUp => "holds expired records that it has not read".to_owned(),
        _ => format!("holds expired records, and {}", trend_text(&group.row)),
    }
}

fn page(address: &Address, clients: &model::Address, group: &Group, actions: Actions<'_>, charts: &Html) -> Page {
    let (row, id) = (&group.row, group.row.group.as_str());
    let uncommitted = group.positions.iter().filter(|it| it.committed.is_none() && it.end > Some(0)).count();
    let may_reset = actions.may(Action::ResetOffsets(id));
    let mut readable: BTreeSet<&str> = group.positions.iter().map(|position| position.topic.as_str()).collect();
    readable.retain(|topic| actions.may(Action::ReadRecords(topic)));
    let offset_row = |position: &Position| OffsetRow {
        position: position.clone(),
        group: id.to_owned(),
        may_read: readable.contains(position.topic.as_str()),
    };
    let columns = if may_reset { OFFSETS } else { &OFFSETS[..OFFSETS.len() - 1] };
    let titled = |column: &Column<OffsetRow>| match (column.key, row.group_type.as_str()) {
        ("committed", "share") => Column { title: "Start offset", ..*column },
        _ => Column { ..*column },
    };
    let columns = &columns.iter().map(titled).collect::<Vec<_>>();
    let offsets =
        choose(address, columns, group.positions.iter().map(offset_row).collect(), Some(|row| &row.position.topic));
    let live = html! {
        p.trail { a href="/groups" { "Groups" } }
        h1 { (foreign(id)) }
        p.actions {
            (actions.button(Action::ResetOffsets(id), "Reset offsets"))
            (actions.button(Action::CopyOffsets(id), "Copy offsets"))
            (actions.button(Action::DeleteGroup(id), "Delete"))
        }
        (banner(&group.missing))
        @for status in &group.statuses { p.warning role="status" { (foreign(status)) } }
        dl.figures {
            (figure("Lag", &group_lag(row, uncommitted), &html! { @if row.lag == 1 { "offset" } @else { "offsets" } }))
            @if row.lag > 0 { (figure("Time lag", &row.age_seconds.map_or_else(|| "–".to_owned(), duration), &html! { "age of the oldest" })) }
            (figure("Members", &count(group.members.len() as u64), &html! { (state(&row.state)) ", " (row.group_type) " group" }))
            (figure("Topics", &count(row.topics as u64), &html! { @if !group.assignor.is_empty() { "assignor " (foreign(&group.assignor)) } }))
            @if row.lost > 0 { (figure("Lost", &count(row.lost), &html! { "deleted before they were consumed" })) }
        }
        p { "This group " (progress_text(group)) "." @if let Some(seconds) = row.kept_seconds { " " (until_lost(seconds)) } }
        (stuck::section(clients, group, actions))
        @for row in group.positions.iter().filter(|row| row.open_transaction.is_some()).take(TRANSACTIONS_MAX) { (open_transaction(clients, row)) }
        (charts)
        (holds_section(&group.retention_holds))
        h2 { "Members" }
        @if group.members.is_empty() { p.empty { "The group has no members. A consumer that joins resumes at the committed offsets." } }
        @else { (plain("Members", MEMBERS, &group.members)) }
        (super::queue::section(group))
        (super::in_flight::section(&group.in_flight))
        h2 { "Offsets" }
        @if group.positions.is_empty() { p.empty { "The group has no committed offsets." } }
        @else {
            (table(address, "Topics", columns, &offsets))
            p.actions { (actions.button(Action::DeleteOffsets(id), "Delete the offsets of a topic")) }
        }
        (super::rebalances::section(&group.last_rebalances))
    };
    let still = html! {
        @if may_reset {
            h2 { "CLI" }
            p { "Stop the group's consumers before a reset. This previews it; " code { "--execute" } " applies it:" }
            (shown(&format!("{} --all-topics --to-earliest", command(clients, "groups reset-offsets", Some(id)))))
        }
    };
    Page { title: row.group.clone(), live, still }
}

fn open_transaction(clients: &model::Address, row: &Position) -> Html {
    let Some(open) = &row.open_transaction else { return Html::default() };
    let (topic, partition, start) = (&row.topic, row.partition, open.start_offset);
    let abort = stream_admin::text::abort_by_offset(topic, partition, start, true);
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
        return "Retention may delete unread records at any minute.".to_owned();
    }
    format!("Retention deletes the oldest unread record in {}.", duration(seconds))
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
            ..GroupRow::default()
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
        let page =
            page(&Address::parse("/groups/x", ""), &model::Address::default(), &group, Actions::ALL, &Html::default())
                .live
                .into_string();
        assert!(page.contains("1,200") && page.contains("orders</bdi>: 0, 2") && page.contains("U+202E"), "{page}");
        assert!(
            page.contains("This group is falling behind by 120 records a minute. Retention deletes the oldest"),
            "{page}"
        );
        assert!(
            page.contains("cluster transactions abort --topic orders --partition 0 --start-offset 9 --hanging"),
            "{page}"
        );
        assert!(page.contains("Target assignment: ") && page.contains("orders</bdi>: 2<"), "{page}");
        assert!(page.contains("/offsets?topic=orders&amp;partition=0"), "{page}");
        assert!(page.contains("23 min") && page.contains("any minute"), "{page}");
        assert!(!page.contains("<b>") && page.contains("from=5&amp;limit=1"), "{page}");
    }
}
