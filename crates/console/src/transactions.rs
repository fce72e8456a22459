//! `/transactions`: the open transactions of the whole cluster.

use axum::response::Response;
use maud::{Html, html};
use stream_admin::text::abort_by_offset;

use super::Asked;
use super::address::path;
use super::frame::Page;
use super::model::Transaction;
use super::parts::command::{command, shown};
use super::parts::figure::duration;
use super::parts::missing::{Listing, banner};
use super::parts::table::{Column, table};
use super::parts::text::foreign;

/// Partitions that a row names; JSON has all.
const NAMED_MAX: usize = 3;
/// Hanging transactions whose abort command is shown.
const COMMANDS_MAX: usize = 10;

const COLUMNS: &[Column<Transaction>] = &[
    Column {
        key: "id",
        title: "Transactional id",
        is_number: false,
        order: |a, b| a.transactional_id.cmp(&b.transactional_id),
        cell: |row| html! { @if let Some(id) = &row.transactional_id { (foreign(id)) } @else { span.note { "unknown" } } },
    },
    Column { key: "state", title: "State", is_number: false, order: |a, b| a.state.cmp(&b.state), cell: state },
    Column {
        key: "age",
        title: "Open for",
        is_number: true,
        order: |a, b| a.age_seconds.total_cmp(&b.age_seconds),
        cell: |row| html! { (duration(row.age_seconds)) },
    },
    Column {
        key: "timeout",
        title: "Timeout",
        is_number: true,
        order: |a, b| a.timeout_ms.cmp(&b.timeout_ms),
        cell: |row| html! { @if let Some(millis) = row.timeout_ms { (duration(f64::from(millis) / 1e3)) } @else { "–" } },
    },
    Column {
        key: "producer",
        title: "Producer id",
        is_number: true,
        order: |a, b| a.producer_id.cmp(&b.producer_id),
        cell: |row| html! { (row.producer_id) },
    },
    Column {
        key: "coordinator",
        title: "Coordinator",
        is_number: true,
        order: |a, b| a.coordinator.cmp(&b.coordinator),
        cell: |row| html! { @if let Some(broker) = row.coordinator { (broker) } @else { "–" } },
    },
    Column {
        key: "partitions",
        title: "Partitions",
        is_number: false,
        order: |a, b| a.partitions.cmp(&b.partitions),
        cell: partitions,
    },
];

fn state(row: &Transaction) -> Html {
    match &row.state {
        Some(state) => html! { (state) },
        None if row.may_be_hanging => html! { span.state.warning { "may be hanging" } },
        None => html! { "open" },
    }
}

/// For one whose id is unknown, which a partition's leader has reported.
fn abort_in_partition(row: &Transaction) -> Option<String> {
    let (topic, partition) = row.partitions.first()?;
    Some(abort_by_offset(topic, *partition, row.start_offset?, true))
}

fn partitions(row: &Transaction) -> Html {
    html! {
        @for (index, (topic, partition)) in row.partitions.iter().take(NAMED_MAX).enumerate() {
            @if index > 0 { ", " }
            a href=(path(&["topics", topic])) { (topic) "-" (partition) }
        }
        @if row.partitions.len() > NAMED_MAX { " and " (row.partitions.len() - NAMED_MAX) " more" }
        @if let Some(offset) = row.start_offset { " from offset " (offset) }
    }
}

pub(super) fn answer(asked: &Asked) -> Response {
    let (address, console) = (&asked.address, &asked.visit.console);
    let id: fn(&Transaction) -> &str = |row| row.transactional_id.as_deref().unwrap_or_default();
    asked.show(&Listing::new(address, COLUMNS, console.transactions(), id), |Listing { rows, missing }| {
        let live = html! {
            h1 { "Open transactions" }
            (banner(missing))
            @if rows.total > 0 { (table(address, "Transactions", COLUMNS, rows)) }
            @else if missing.is_empty() { p.empty { "No transaction is open." } }
            @for abort in rows.rows.iter().filter(|row| row.may_be_hanging).filter_map(abort_in_partition).take(COMMANDS_MAX) {
                p { "No coordinator will end this transaction. To abort it:" }
                (shown(&command(&console.address(), &abort, None)))
            }
        };
        let still = html! {
            p.note {
                "Consumers with read_committed stop at the first record of an open transaction. The id is unknown if the transaction is "
                "hanging, if its coordinator is unavailable, or if you lack Describe on the id."
            }
            p { "To abort a transaction and fence its producer:" }
            (shown(&command(&console.address(), "cluster transactions abort", Some("TRANSACTIONAL_ID"))))
        };
        Page { title: "Transactions".to_owned(), live, still }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_whose_id_is_hidden_is_not_called_hanging() {
        let hidden = Transaction { partitions: vec![("t".into(), 1)], start_offset: Some(4), ..Transaction::default() };
        assert_eq!(state(&hidden).into_string(), "open");

        let hanging = Transaction { may_be_hanging: true, ..hidden };
        assert!(state(&hanging).into_string().contains("may be hanging"));
        assert!(abort_in_partition(&hanging).is_some_and(|command| command.ends_with("--start-offset 4 --hanging")));
    }
}
